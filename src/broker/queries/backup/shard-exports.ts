import { create } from '@bufbuild/protobuf';
import { z } from 'zod';
import type { History } from '../../../history/history.ts';
import type { Log } from '../../../log/log.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised, whenSettled } from '../../../std/done.ts';
import { ExportBackupResponseSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Codec } from '../../rpc/method.ts';
import { json, message, nothing } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardRpc } from '../../rpc/shard-rpc.ts';
import type { ShardPosition } from './position.ts';
import { SHARD_POSITION } from './position.ts';
import type { ShardPage } from './shard-scanner.ts';
import { ShardScanner } from './shard-scanner.ts';

const POSITION = json('position of a backup', SHARD_POSITION);
const RESPONSE = message(ExportBackupResponseSchema);
const SHARD_PAGE: Codec<ShardPage> = {
  write: ({ items, next }) =>
    RESPONSE.write(create(ExportBackupResponseSchema, { items, nextPageToken: JSON.stringify(next) })),
  read(bytes) {
    const { items, nextPageToken } = RESPONSE.read(bytes);
    return { items, next: POSITION.read(Buffer.from(nextPageToken)) };
  },
};

interface ExportsBroker {
  readonly router: Router;
  readonly log: Log;
  readonly history: History;
}

/** Reads shards for backups, whichever brokers own them. */
export class ShardExports {
  readonly #scan: ShardRpc<ShardPosition, ShardPage>;
  readonly #count: ShardRpc<undefined, number>;

  constructor(broker: ExportsBroker, clock: Clock) {
    const scanner = new ShardScanner(broker, clock);
    this.#scan = broker.router.defineShardRpc(
      { name: 'ExportShard', request: POSITION, response: SHARD_PAGE },
      true,
      (position, [owner], done) => whenSettled(scanner.page(owner, position), done),
    );
    this.#count = broker.router.defineShardRpc(
      { name: 'CountBackupTasks', request: nothing, response: json('number of tasks', z.int()) },
      true,
      (_request, owners, done) => {
        const count = owners.reduce((sum, { state }) => sum + state.tasks.count, 0);
        done(undefined, count);
      },
    );
  }

  /** See {@link ShardScanner.page}. */
  page(shard: number, position: ShardPosition): Promise<ShardPage> {
    return promised((done) => this.#scan.call(shard, position, done));
  }

  /** The number of tasks in all shards. */
  async countTasks(): Promise<number> {
    const counts = await promised<readonly number[]>((done) => this.#count.callAll(undefined, done));
    return counts.reduce((sum, count) => sum + count, 0);
  }
}

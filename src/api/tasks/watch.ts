import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { rpcMethodOf } from '../../broker/rpc/method.ts';
import type { ShardRpc } from '../../broker/rpc/router.ts';
import { parseMailbox } from '../../core/mailbox-name.ts';
import { bareName, checkQualified } from '../../core/namespace.ts';
import { promised } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type {
  TaskEvent,
  WatchTasksRequest,
  WatchTasksResponse,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  WatchTasksRequestSchema,
  WatchTasksResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { mayReadOutput } from './output-access.ts';

/** Reads the task events of a mailbox from the owners of its partitions. */
export class TaskWatch {
  private readonly broker: Broker;
  private readonly rpc: ShardRpc<WatchTasksRequest, WatchTasksResponse>;

  constructor(broker: Broker) {
    this.broker = broker;
    this.rpc = broker.router.defineShardRpc(
      rpcMethodOf(BrokerDescriptor.method.watchTasks),
      true,
      (request, [owner], done) => done(undefined, owner.watchBuffer.read(request)),
    );
  }

  /** Returns the events since the last call. @throws HubError `permission` if the caller may not read the mailbox. */
  async read(request: WatchTasksRequest, caller: Caller): Promise<WatchTasksResponse> {
    const { mailbox, after } = request;
    const { shardMap } = this.broker;
    checkQualified(mailbox, 'mailbox');
    const { kind } = parseMailbox(bareName(mailbox));
    if (kind !== 'agent' && kind !== 'capability')
      throw new HubError('invalid', `mailbox must be an agent or type:…, not ${mailbox}`, {
        field: 'mailbox',
      });
    caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
    // The cursor is a list of `shard:position`, one for each shard with a partition of the mailbox.
    const positions = new Map(after.split(',').map((part) => part.split(':') as [string, string]));
    const shards = new Set(shardMap.partitions(mailbox).map((partition) => shardMap.shardOf(partition)));
    const responses = await Promise.all(
      [...shards].map(async (shard) => {
        // A shard that is missing from the cursor has received a partition since the last call.
        const position = after === '' ? '' : (positions.get(String(shard)) ?? 'none');
        const shardRequest = create(WatchTasksRequestSchema, { ...request, after: position });
        const response = await promised<WatchTasksResponse>((done) =>
          this.rpc.call(shard, shardRequest, done),
        );
        return { ...response, next: `${shard}:${response.next}` };
      }),
    );
    const permissions = caller.currentPermissions();
    // Other watchers share the events of a local owner.
    const redact = (event: TaskEvent): TaskEvent =>
      mayReadOutput(permissions, mailbox, event.requester) ? event : { ...event, error: '' };
    return create(WatchTasksResponseSchema, {
      events: responses.flatMap(({ events }) => events.map(redact)).sort((a, b) => Number(a.atMs - b.atMs)),
      next: responses.map(({ next }) => next).join(),
      incomplete: responses.some(({ incomplete }) => incomplete),
    });
  }
}

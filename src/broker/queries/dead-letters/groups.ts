import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised } from '../../../std/done.ts';
import { runSliced } from '../../../std/slices.ts';
import type { Scoped } from '../../rpc/method.ts';
import { scoped, text } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { PartialResponses, ShardRpc } from '../../rpc/shard-rpc.ts';
import type { Migrations } from '../migrations.ts';
import type { GroupList } from './group-list.ts';
import { groupListCodec, mergeGroups } from './group-list.ts';
import { scanGroups } from './group-scan.ts';

interface GroupsBroker {
  readonly router: Router;
  readonly migrations: Migrations;
  readonly shardMap: ShardMap;
}

const MAX_GROUPS = 100;
/** What each broker reports if mailboxes may be partitioned: a group that is small there may be large in the cluster. */
const MAX_PARTIAL_GROUPS = 500;

/** The largest groups of the cluster. */
export interface ClusterGroupList extends GroupList {
  readonly missingPools: string[];
}

/** Lists the groups of dead letters of the whole cluster. */
export class DeadLetterGroups {
  private readonly broker: GroupsBroker;
  private readonly rpc: ShardRpc<Scoped<string>, GroupList>;

  constructor(broker: GroupsBroker, clock: Clock) {
    this.broker = broker;
    this.rpc = broker.router.defineShardRpc(
      { name: 'ListDeadLetterGroups', request: scoped(text), response: groupListCodec },
      true,
      (request, owners, done) => {
        const indexes = owners.map(({ tasks }) => tasks.deadLetterIndex);
        const size = broker.shardMap.neverHadRules ? MAX_GROUPS : MAX_PARTIAL_GROUPS;
        runSliced(clock, scanGroups(indexes, request, size), done);
      },
    );
  }

  /** The groups of a qualified mailbox, or of the whole namespace if the mailbox is ''. */
  async list(namespace: string, mailbox: string): Promise<ClusterGroupList> {
    const { responses, missingPools } = await promised<PartialResponses<GroupList>>((done) =>
      this.broker.migrations.callOwnersOf(mailbox, this.rpc, { namespace, request: mailbox }, done),
    );
    const merged = mergeGroups(responses.flatMap(({ groups }) => groups));
    const groups = merged.slice(0, MAX_GROUPS);
    return {
      groups,
      total: responses.reduce((sum, { total }) => sum + total, 0),
      omittedGroups: responses.reduce((sum, part) => sum + part.omittedGroups, merged.length - groups.length),
      missingPools,
    };
  }
}

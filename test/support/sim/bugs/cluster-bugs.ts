import { LayoutFollower } from '../../../../src/broker/shards/layout.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import { TakeoverBarrier } from '../../../../src/broker/remote/takeover-barrier.ts';
import { Transitions } from '../../../../src/broker/owner/tasks/transitions.ts';
import { RemoteGateway } from '../../../../src/broker/remote/remote-gateway.ts';
import { FencedAppends } from '../../../../src/broker/owner/log/fenced-appends.ts';
import { TaskAppender } from '../../../../src/broker/ingress/appender.ts';
import type { LogWriter } from '../../../../src/broker/owner/log/log-writer.ts';
import { PendingLeases } from '../../../../src/broker/owner/log/pending-leases.ts';
import { OutboxWriter } from '../../../../src/broker/owner/log/outbox-writer.ts';
import { Schedules } from '../../../../src/broker/owner/tasks/schedules.ts';
import { PendingSettlements } from '../../../../src/broker/remote/pending-settlements.ts';
import { RelayClient } from '../../../../src/broker/remote/relay-client.ts';
import { RelayedLeases } from '../../../../src/broker/remote/relayed-leases.ts';
import { OwnershipCheck } from '../../../../src/broker/owner/log/ownership-check.ts';
import type { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { MetadataCache } from '../../../../src/cluster/metadata-cache.ts';
import { LinkEndpoint } from '../../../../src/cluster/link.ts';
import { FailureDetector } from '../../../../src/cluster/failure-detector.ts';
import type { Cluster } from '../../../../src/cluster/cluster.ts';
import type { StoredDocument } from '../../../../src/cluster/store.ts';
import type { ShardMap } from '../../../../src/core/placement/shard-map.ts';
import { RetainedRecords } from '../../../../src/core/shard/retained-records.ts';
import { Outbox } from '../../../../src/core/shard/outbox.ts';
import { RecentDuplicates } from '../../../../src/core/shard/recent-duplicates.ts';
import type { Epoch } from '../../../../src/core/shard/state.ts';
import { outranks, ShardState } from '../../../../src/core/shard/state.ts';
import { NONE } from '../../../../src/core/shard/task-table.ts';
import type { LogReader } from '../../../../src/log/log.ts';
import { LinkKind } from '../../../../src/wire/peer/link-frame.ts';
import type { RelayedSession } from '../../../../src/wire/peer/gateway-ops.ts';
import { OwnerRecordWriter } from '../../../../src/wire/records/owner-record-writer.ts';
import type { ClusterPlan, Fault } from '../worlds/cluster-plan.ts';
import { FAULTS, MANY_IDS } from '../worlds/cluster-plan.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace, together } from './planted.ts';
import { ReplicatedLogEnd } from '../fakes/replicated-log.ts';

type Claims = Map<string, { readonly id: string; readonly claims: ReadonlyMap<number, Epoch> }>;
type SealedRecord = { waiters: { batches: { ack: BatchAck; indexes: number[] }[] } };

const NO_FAULTS = Object.fromEntries(FAULTS.map((fault) => [fault, 0])) as Record<Fault, number>;

/** A plan in which only these faults happen, and often. */
export function only(
  weights: Partial<Record<Fault, number>>,
  more: Partial<ClusterPlan> = {},
): Partial<ClusterPlan> {
  return {
    weights: { ...NO_FAULTS, ...weights },
    faultMs: 300,
    faultPhaseMs: 10_000,
    brokers: 3,
    clients: 5,
    ...more,
  };
}

/** Makes owners truncate their logs as early as possible. */
const EAGER_COMPACTION: Partial<ClusterPlan> = {
  garbageBytes: 256,
  checkpointBytes: 512,
  maintenanceMs: 100,
};

const LOST_TAILS = only({ 'lost tail': 1 }, { ...EAGER_COMPACTION, faultPhaseMs: 4000, faultMs: 1500 });

/** The bugs, by description. */
export const CLUSTER_BUGS: Readonly<Record<string, PlantedBug>> = {
  'appends are not fenced': {
    plant: () =>
      replace(FencedAppends, 'send', (_, original, [bytes, , ...rest]) =>
        original(bytes, undefined, ...rest),
      ),
    simulation: 'clusters',
    hint: 3,
    plan: only({ pause: 3, isolation: 1, partition: 1 }, { logMs: 20 }),
  },
  'copies of old tasks are not fenced': {
    plant: () => {
      let copies = false;
      return together(
        replace(OwnerRecordWriter, 'copy', (_, original, args) => {
          copies = true;
          original(...args);
        }),
        replace(FencedAppends, 'send', (_, original, [bytes, expected, ...rest]) => {
          original(bytes, copies ? undefined : expected, ...rest);
          copies = false;
        }),
      );
    },
    simulation: 'clusters',
    hint: 1,
    plan: only(
      { pause: 3, isolation: 1, partition: 1 },
      { logMs: 20, garbageBytes: 256, maintenanceMs: 100 },
    ),
  },
  'a new owner delivers before gateways have reported their leases': {
    plant: () =>
      replace(TakeoverBarrier, 'raise', (_, __, [, , , passed]: [unknown, unknown, unknown, () => void]) =>
        passed(),
      ),
    simulation: 'clusters',
    hint: 15,
    plan: only(
      { crash: 1 },
      {
        faultMs: 2000,
        graceMs: 5000,
        logMs: 20,
        clients: 8,
        shards: 5,
        affinity: 'stay',
        dedupCapacity: MANY_IDS,
      },
    ),
  },
  'a shard is handed over without its newest leases': {
    plant: () =>
      replace(PendingLeases, 'drain', (_, original, [until, max, visit]: unknown[]) =>
        original(until, max, until === Infinity ? () => {} : visit),
      ),
    simulation: 'clusters',
    hint: 1,
    plan: only({ move: 1 }, { busMs: 0.5, logMs: 0.5 }),
  },
  'a replay skips the last record': {
    plant: () =>
      replace(
        ReplicatedLogEnd,
        'read',
        (self: ReplicatedLogEnd, original, [shard, from, reader]: [number, number, LogReader]) => {
          const { last } = self.extent(shard);
          const skipping: LogReader = {
            ...reader,
            onRecord: (sequence, subject, bytes) => {
              if (sequence !== last) reader.onRecord(sequence, subject, bytes);
            },
          };
          return original(shard, from, skipping);
        },
      ),
    simulation: 'clusters',
    hint: 1,
  },
  'leases are forgotten when their shard moves': {
    plant: () => replace(RelayedLeases, 'inShard', () => []),
    simulation: 'clusters',
    hint: 6,
  },
  'leases of local sessions are forgotten when their owner is replaced': {
    plant: () => replace(RelayClient, 'adoptLease', () => undefined),
    simulation: 'clusters',
    hint: 4,
  },
  'a replaced incarnation is accepted, and the current one is not reintroduced': {
    plant: () =>
      together(
        replace(
          RemoteGateway,
          'session',
          (
            self: { options: { sessions: { get(id: string): object | undefined } } },
            original,
            [ref, reported]: [number, RelayedSession],
          ) => {
            const known = self.options.sessions.get(reported.id) as { incarnation: number } | undefined;
            original(ref, {
              ...reported,
              incarnation: Math.max(reported.incarnation, known?.incarnation ?? 0),
            });
          },
        ),
        replace(RelayClient, 'reintroduce', () => undefined),
      ),
    simulation: 'clusters',
    hint: 4,
    plan: only(
      { cut: 3, partition: 2, noise: 1 },
      { faultPhaseMs: 6000, faultMs: 100, latencyMs: 20, affinity: 'stay' },
    ),
  },
  'a task is identified without its tag after the log has lost its tail': {
    plant: () => replace(ShardState, 'find', (self: ShardState, _, [order]: [number]) => self.at(order)),
    simulation: 'clusters',
    hint: 4,
    plan: LOST_TAILS,
  },
  'outbox numbers continue from a log that has lost its tail': {
    plant: () =>
      replace(OutboxWriter, 'nextNumber', (_, original, [destination]) => original(destination, 0)),
    simulation: 'clusters',
    hint: 4,
    plan: LOST_TAILS,
  },
  'the log is truncated before the records that replace it are flushed': {
    plant: () => replace(ReplicatedLogEnd, 'flushedMs', () => 0),
    simulation: 'clusters',
    hint: 2,
    plan: LOST_TAILS,
  },
  'the claim with the lowest epoch wins': {
    plant: () =>
      replace(
        FailureDetector,
        'updateBestClaim',
        (
          self: { peers: Claims; best: Map<number, unknown>; options: { claimChanged(shard: number): void } },
          _,
          [shard]: [number],
        ) => {
          let best: { broker: string; epoch: Epoch } | undefined;
          for (const { id, claims } of self.peers.values()) {
            const epoch = claims.get(shard);
            if (epoch && (!best || outranks(best.epoch, epoch))) best = { broker: id, epoch };
          }
          if (best) self.best.set(shard, best);
          else self.best.delete(shard);
          self.options.claimChanged(shard);
        },
      ),
    simulation: 'clusters',
    hint: 3,
    plan: only({ partition: 1, pause: 1 }),
  },
  'a gap in the frames of a link is not detected': {
    plant: () =>
      replace(
        LinkEndpoint,
        'receive',
        (
          self: { received: number },
          original,
          [head, message]: [{ frame: number; kind: number }, Buffer],
        ) => {
          if (head.frame > self.received + 1) self.received = head.frame - 1;
          original(head, message);
        },
      ),
    simulation: 'clusters',
    hint: 9,
  },
  'a settlement is not sent again after its link broke': {
    plant: () => {
      const sent = new WeakSet();
      return replace(
        PendingSettlements,
        'send',
        (_, original, [call, one]: [number, { sentTo: unknown }]) => {
          if (sent.has(one)) return;
          original(call, one);
          if (one.sentTo) sent.add(one);
        },
      );
    },
    simulation: 'clusters',
    hint: 6,
  },
  'a publish is acknowledged before the log has stored it': {
    plant: () =>
      replace(
        TaskAppender,
        'append',
        (
          _,
          original,
          [queue, record, id, since, attempt]: [unknown, SealedRecord, string, number, number],
        ) => {
          const { waiters } = record;
          if (attempt === 0) for (const { ack, indexes } of waiters.batches) ack.done(indexes.length);
          original(queue, { ...record, waiters: { ...waiters, batches: [] } }, id, since, attempt);
        },
      ),
    simulation: 'clusters',
    hint: 35,
  },
  'a result is in the log before the end of its task': {
    plant: () =>
      replace(Transitions, 'finish', (self: { options: { logWriter: LogWriter } }, original, args) => {
        const { logWriter } = self.options;
        const { finish } = OwnerRecordWriter.prototype;
        const held: (() => void)[] = [];
        OwnerRecordWriter.prototype.finish = function (...end) {
          held.push(() => {
            logWriter.record.finish(...end);
            logWriter.touch();
          });
        };
        original(...args);
        OwnerRecordWriter.prototype.finish = finish;
        logWriter.after(() => held.forEach((end) => end()));
      }),
    simulation: 'clusters',
    hint: 1,
  },
  'the log is truncated past a live task': {
    plant: () => replace(RetainedRecords, 'oldest', () => NONE),
    simulation: 'clusters',
    hint: 2,
  },
  'the log is truncated past a result that was not forwarded': {
    plant: () => replace(Outbox, 'oldest', () => Infinity),
    simulation: 'clusters',
    hint: 7,
    plan: only(
      {},
      { ...EAGER_COMPACTION, faultPhaseMs: 3000, logLoss: 0.1, busMs: 20, logMs: 20, compareEvery: 1 },
    ),
  },
  'a stale read from a former leader is accepted': {
    plant: () =>
      replace(
        MetadataCache,
        'resolveStaleRead',
        (
          self: { applyStored(stored: StoredDocument): void; assignmentRemoved(): void },
          _,
          [stored, answer]: [StoredDocument | undefined, () => void],
        ) => {
          if (stored) self.applyStored(stored);
          else self.assignmentRemoved();
          answer();
        },
      ),
    simulation: 'clusters',
    hint: 8,
    plan: only({ 'stale reads': 3, 'lost answers': 1, crash: 1, move: 3 }, { faultPhaseMs: 3000 }),
  },
  'a broker keeps outdated placement rules': {
    plant: () =>
      replace(
        LayoutFollower,
        'isCurrent',
        (self: { options: { shardMap: ShardMap; cluster: Cluster } }, original) =>
          (self.options.cluster.self.startsWith('b1') && !self.options.shardMap.neverHadRules) || original(),
      ),
    simulation: 'clusters',
    hint: 1,
    plan: only({ rules: 1 }, { faultPhaseMs: 3000 }),
  },
  'tasks are not migrated when the placement rules change': {
    plant: () => replace(Migrator, 'scanAll', () => undefined),
    simulation: 'clusters',
    hint: 2,
    plan: only({ rules: 1 }),
  },
  'a schedule starts a run while the previous one is live': {
    plant: () => replace(Schedules, 'unfinishedRun', () => undefined),
    simulation: 'clusters',
    hint: 29,
  },
  'a duplicate frame on a link is processed twice': {
    plant: () =>
      replace(
        LinkEndpoint,
        'receive',
        (
          self: { received: number },
          original,
          [head, message]: [{ frame: number; kind: number }, Buffer],
        ) => {
          if (head.kind === LinkKind.data && head.frame <= self.received) self.received = head.frame - 1;
          original(head, message);
        },
      ),
    simulation: 'clusters',
    hint: 1,
    plan: only({ repeats: 1 }),
  },
  'an owner forgets which tasks it has dropped as duplicates': {
    plant: () => replace(RecentDuplicates, 'add', () => undefined),
    simulation: 'clusters',
    hint: 3,
    plan: { checksDuplicates: true },
  },
  'the status of a task is that of its neighbor in the record': {
    plant: () =>
      replace(RecentDuplicates, 'statusOf', (_, original, [order, tag]: [number, number]) =>
        original(order + 1, tag),
      ),
    simulation: 'clusters',
    hint: 1,
    plan: { checksDuplicates: true },
  },
  'an owner that was suspended delivers from its stale state': {
    plant: () => replace(OwnershipCheck, 'confirmed', () => true),
    simulation: 'clusters',
    hint: 3,
    plan: only({ pause: 1 }),
  },
};

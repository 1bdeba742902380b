import { fromBinary } from '@bufbuild/protobuf';
import { GroupCommitWindow } from '../../../../../src/broker/base/group-commit.ts';
import { LogWriter } from '../../../../../src/broker/owner/log/log-writer.ts';
import { OutboxWriter } from '../../../../../src/broker/owner/log/outbox-writer.ts';
import { Replayer } from '../../../../../src/broker/owner/log/replay.ts';
import { Uncommitted } from '../../../../../src/broker/owner/log/uncommitted.ts';
import { LeaseTable } from '../../../../../src/broker/owner/queues/lease-table.ts';
import { PoisonDetector } from '../../../../../src/broker/owner/queues/poison-detector.ts';
import { TaskTimers } from '../../../../../src/broker/owner/queues/task-timers.ts';
import type { EventWriter } from '../../../../../src/broker/owner/streams/event-writer.ts';
import { WatchBuffer } from '../../../../../src/broker/owner/streams/watch-buffer.ts';
import { Attempts } from '../../../../../src/broker/owner/tasks/attempts.ts';
import type { EndedTasks } from '../../../../../src/broker/owner/tasks/ended-tasks.ts';
import { Expiry } from '../../../../../src/broker/owner/tasks/expiry.ts';
import { Replies } from '../../../../../src/broker/owner/tasks/replies.ts';
import { Transitions } from '../../../../../src/broker/owner/tasks/transitions.ts';
import { ShardMap } from '../../../../../src/core/placement/shard-map.ts';
import { NO_JOURNAL } from '../../../../../src/core/shard/journal-summary.ts';
import { ShardState } from '../../../../../src/core/shard/state.ts';
import { Subscriptions } from '../../../../../src/core/shard/subscription.ts';
import { Metrics } from '../../../../../src/obs/metrics.ts';
import { idKey } from '../../../../../src/std/hash/id-hash.ts';
import { silent } from '../../../../../src/std/logger.ts';
import { FEATURE_LEVEL } from '../../../../../src/wire/feature-level.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import { ResultSchema, type Result } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { entryBody } from '../../../../../src/wire/records/entry.ts';
import type { OutboxMessageFields } from '../../../../../src/wire/records/owner-record.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { HeldLog, operations, outboxMessages } from '../../../../support/fixtures/held-log.ts';
import { KeyedQueues } from '../../../../support/fixtures/keyed-queues.ts';
import { SeededRandom } from '../../../../support/random.ts';
import {
  partitionRecord,
  resultRecord,
  sessionRecord,
  taskBytes,
  taskRecord,
} from '../../../../support/tasks.ts';

export const NOW = 5000;
export const SHARDS = 2;
export const SESSION = '00000000000000a1';

function assert(holds, _slot, fault) {
  if (!holds) throw new Error(fault);
  return true;
}

/** The parts of an owner that write transitions, on a log that stores records on demand. */
export class TransitionsFixture {
  readonly clock = new VirtualClock();
  readonly log = new HeldLog(SHARDS);
  readonly state = new ShardState(SHARDS);
  readonly uncommitted = new Uncommitted(this.state.tasks, assert);
  readonly metrics = new Metrics({ clock: this.clock, taskTypes: 10 });
  private readonly replayer = new Replayer(this.state, new TextCache(64), idKey(''));
  private readonly logWriter = new LogWriter({
    log: this.log,
    clock: this.clock,
    random: new SeededRandom(1),
    logger: silent,
    shard: 0,
    groupCommit: new GroupCommitWindow({ clock: this.clock, tickMs: 1 }),
    leaseTag: () => undefined,
    applied: () => this.state.ownerSequence,
    fenced: (error) => {
      throw error;
    },
  });
  private readonly leaseTable = new LeaseTable({
    shard: 0,
    state: this.state,
    ready: new KeyedQueues(this.state).ready,
    timers: new TaskTimers(this.state, this.clock, () => {}),
    subscriptions: new Subscriptions('round-robin'),
    uncommitted: this.uncommitted,
    logWriter: this.logWriter,
    poisonDetector: new PoisonDetector(1000),
    assert,
    maxRunMs: 0,
    allowsReclaim: () => true,
    reclaimed: () => {},
    aborted: () => {},
    freed: () => {},
    ended: () => {},
  });
  readonly outbox = new OutboxWriter({
    isServed: () => false,
    featureLevel: () => FEATURE_LEVEL,
    shard: 0,
    shardMap: ShardMap.plain(SHARDS),
    state: this.state,
    logWriter: this.logWriter,
    textCache: new TextCache(64),
  });
  private readonly parts = {
    state: this.state,
    logWriter: this.logWriter,
    outbox: this.outbox,
    events: { endHold() {}, markLastAttempt() {}, journalOf: () => NO_JOURNAL } as EventWriter,
    failures: { add() {} },
    lostWork: { add() {} },
    outages: { of() {} },
    endedTasks: { add() {} } as unknown as EndedTasks,
    trees: { end() {}, ledgerOfSurvivors() {}, mayContinue: () => false, waitsForChildren: () => false },
    uncommitted: this.uncommitted,
    leaseTable: this.leaseTable,
    poisonDetector: new PoisonDetector(1000),
    watchBuffer: new WatchBuffer({ state: this.state, clock: this.clock, leaseTable: this.leaseTable }),
    shard: 0,
    delivery: { maxAttempts: 2, backoffInitialMs: 100, backoffMaxMs: 1000, maxRunMs: 0 },
    metrics: this.metrics,
    random: { float: () => 0, uint32: () => 7, token: () => '' },
  };
  readonly transitions = new Transitions(this.parts);
  readonly attempts = new Attempts({
    ...this.parts,
    transitions: this.transitions,
    costEntries: { workerLost() {} },
  });
  readonly expiry = new Expiry({ ...this.parts, attempts: this.attempts, transitions: this.transitions });
  readonly replies = new Replies({ ...this.parts, transitions: this.transitions });
  private sequence = 0;

  constructor() {
    this.logWriter.open({ revision: 0, counter: 1 }, () => {});
    this.log.store();
  }

  task(fields: Partial<TaskFields> = {}): number {
    return this.apply(taskRecord(1000, taskBytes({ id: 'a', type: 'ocr', ...fields })));
  }

  taskIn(part: string, to: string): number {
    return this.apply(
      partitionRecord(part, 1000, taskBytes({ id: 'a', type: 'ocr', to, requester: 'asker' })),
    );
  }

  /** A task from `asker` that `session` has published. */
  taskFrom(session: string, flags: number): number {
    return this.apply(sessionRecord(session, flags, 1000, taskBytes({ id: 'a', requester: 'asker' })));
  }

  result(): number {
    return this.apply(resultRecord(1000, 'reply:asker', 1));
  }

  /** Applies an owner record. */
  replay(record: Uint8Array): void {
    this.replayer.apply(++this.sequence, 'owner', record);
  }

  private apply(record: Uint8Array): number {
    this.replayer.apply(++this.sequence, 'tasks', record);
    this.uncommitted.ensureCapacity(this.state.tasks.capacity);
    return [...this.state.tasks.slots()].at(-1)!;
  }

  /** Stores and returns the records that were written since the last call. */
  written(): Uint8Array[] {
    const before = this.log.appends.length;
    this.clock.run(() => {
      if (this.log.waiting > 0) this.log.store();
      return false;
    });
    return this.log.appends.slice(before).map(({ append }) => append.bytes);
  }

  /** The names of the operations in each of these records. */
  operationNames(): string[] {
    return this.written().map((record) =>
      operations(record)
        .map((one) => one.split(' ')[0])
        .join(' '),
    );
  }
}

/** The results in the outbox messages of these records. */
export function outboxResults(
  records: readonly Uint8Array[],
): { posting: OutboxMessageFields; result: Result }[] {
  return records
    .flatMap(outboxMessages)
    .map((posting) => ({ posting, result: fromBinary(ResultSchema, entryBody(posting.entry, 0)) }));
}

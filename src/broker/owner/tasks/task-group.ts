import type { ShardState } from '../../../core/shard/state.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { OwnerTraces } from '../base/traces.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { OffloadGroup } from '../offload/offload-group.ts';
import type { QueueGroup, QueueGroupOptions } from '../queues/queue-group.ts';
import type { TaskTimers } from '../queues/task-timers.ts';
import type { StreamGroup, StreamGroupOptions } from '../streams/stream-group.ts';
import type { TreeGroup } from '../trees/tree-group.ts';
import { Attempts } from './attempts.ts';
import type { AwaitedResultsOptions } from './awaited-results.ts';
import { AwaitedResults } from './awaited-results.ts';
import { Broadcasts } from './broadcasts.ts';
import { BusyPolicies } from './busy-policies.ts';
import type { CostEntriesOptions } from './cost-entries.ts';
import { CostEntries } from './cost-entries.ts';
import { DeadLetterIndex } from './dead-letter-index.ts';
import { EndedTasks } from './ended-tasks.ts';
import { Expiry } from './expiry.ts';
import { FailureWriter } from './failure-writer.ts';
import type { FanOutPacer } from './fan-out-pacer.ts';
import { Holds } from './holds.ts';
import { IdMover } from './id-mover.ts';
import { LostWork, PENDING_REPLIES } from './lost-work.ts';
import { Migrator } from './migrator.ts';
import { Repairs } from './repairs.ts';
import { Replies } from './replies.ts';
import { Requeues } from './requeues.ts';
import { Schedules } from './schedules.ts';
import { SummaryBatcher } from './summary-batcher.ts';
import { TaskEraser } from './task-eraser.ts';
import { Transitions } from './transitions.ts';
import { Waits } from './waits.ts';

/** Options of {@link TaskGroup}. */
export interface TaskGroupOptions
  extends QueueGroupOptions, StreamGroupOptions, Pick<CostEntriesOptions, 'featureLevel'> {
  /** Whether the session is disconnected but may still resume. */
  readonly isAway: (session: string) => boolean;
  /** Shared by all owners of a broker. */
  readonly pacer: FanOutPacer;
  /** `undefined`: nothing is traced. */
  readonly traces: OwnerTraces | undefined;
  /** How long sessions have to reconnect after a restart, in milliseconds. */
  readonly graceMs: number;
  /**
   * Until when sessions from before a restart may reconnect, in Unix milliseconds; `Infinity` while the broker does not
   * accept sessions yet.
   */
  readonly recoveryGraceUntil: () => number;
}

/** Decides and writes the transitions of tasks, including those that no worker causes, such as a migration. */
export class TaskGroup implements Lifecycle {
  readonly transitions: Transitions;
  readonly attempts: Attempts;
  readonly expiry: Expiry;
  readonly replies: Replies;
  readonly repairs: Repairs;
  readonly eraser: TaskEraser;
  readonly endedTasks: EndedTasks;
  readonly summaries: SummaryBatcher;
  readonly costEntries: CostEntries;
  readonly waits: Waits;
  readonly holds: Holds;
  readonly failures: FailureWriter;
  readonly deadLetterIndex: DeadLetterIndex;
  readonly busyPolicies: BusyPolicies;
  readonly schedules: Schedules;
  readonly broadcasts: Broadcasts;
  readonly awaitedResults: AwaitedResults;
  readonly migrator: Migrator;
  readonly idMover: IdMover;
  readonly lostWork: LostWork;
  readonly requeues: Requeues;
  /** Number of tasks and results that have arrived. */
  arrivals = 0;
  private readonly state: ShardState;
  private readonly timers: TaskTimers;
  private readonly clock: Clock;

  constructor(
    options: TaskGroupOptions,
    state: ShardState,
    { idKey, logWriter, outbox, outboxRelay, uncommitted }: LogGroup,
    { contents }: OffloadGroup,
    { ready, leaseTable, timers, audience, serialKeys, keyScheduler, subscriptions, outages }: QueueGroup,
    { quota, events, waitWriter, waitQuestions, cleanups, waiters, watchBuffer }: StreamGroup,
    { writer: trees, questions, messages }: TreeGroup,
    { dispatcher }: Pick<AwaitedResultsOptions, 'dispatcher'>,
  ) {
    const failures = new FailureWriter({ ...options, state, logWriter, quota });
    const summaries = new SummaryBatcher({ ...options, logWriter });
    const costEntries = (this.costEntries = new CostEntries({ ...options, state, leaseTable, summaries }));
    const endedTasks = new EndedTasks({
      ...options,
      state,
      logWriter,
      contents,
      leaseTable,
      events,
      failures,
      waiters,
      summaries,
      costEntries,
      cleanups,
      trees,
    });
    this.lostWork = new LostWork(options);
    this.requeues = new Requeues({ ...options, state, leaseTable });
    const parts = {
      ...options,
      state,
      logWriter,
      outbox,
      uncommitted,
      leaseTable,
      events,
      watchBuffer,
      trees,
      endedTasks,
      lostWork: this.lostWork,
    };
    const transitions = (this.transitions = new Transitions(parts));
    const attempts = (this.attempts = new Attempts({
      ...parts,
      outages,
      failures,
      transitions,
      costEntries,
    }));
    this.expiry = new Expiry({ ...parts, attempts, transitions });
    this.replies = new Replies({ ...parts, transitions });
    this.repairs = new Repairs({ ...parts, transitions });
    this.eraser = new TaskEraser({ ...parts, waiters, messages, costEntries, replies: this.replies });
    this.waits = new Waits({
      state,
      logWriter,
      uncommitted,
      leaseTable,
      events,
      waitWriter,
      waitQuestions,
      transitions,
      questions,
    });
    this.holds = new Holds({ ...options, state, ready, timers, subscriptions, leaseTable, events });
    this.failures = failures;
    this.deadLetterIndex = new DeadLetterIndex(state);
    this.busyPolicies = new BusyPolicies({
      state,
      serialKeys,
      keyScheduler,
      leaseTable,
      transitions,
      logWriter,
    });
    this.schedules = new Schedules({
      ...options,
      isMisplaced: (slot) => this.migrator.isMisplaced(slot),
      runIndex: keyScheduler.runIndex,
      idKey,
      state,
      logWriter,
      outbox,
      uncommitted,
      leaseTable,
      serialKeys,
      timers,
    });
    this.broadcasts = new Broadcasts({
      ...options,
      state,
      audience,
      logWriter,
      transitions,
      uncommitted,
      timers,
    });
    this.awaitedResults = new AwaitedResults({
      ...options,
      state,
      subscriptions,
      outboxRelay,
      dispatcher,
      isWithheld: (slot) => messages.withholds(slot),
      recheck: (orders) => this.migrator.recheck(orders),
      scheduleStep: () => this.migrator.scheduleStep(),
    });
    this.migrator = new Migrator({
      ...options,
      idKey,
      state,
      uncommitted,
      transitions,
      events,
      cleanups,
      trees,
      contents,
      logWriter,
      outboxRelay,
      keyScheduler,
      serialKeys,
      awaitedResults: this.awaitedResults,
    });
    this.idMover = new IdMover({ ...options, state, logWriter, outbox });
    this.endedTasks = endedTasks;
    this.summaries = summaries;
    this.state = state;
    this.timers = timers;
    this.clock = options.clock;
  }

  serve(): void {
    this.requeues.serve();
    // The evictions of a replay were reported by an earlier owner.
    this.state.pendingReplies.onEvicted = (mailbox) =>
      this.lostWork.add('reply addresses', PENDING_REPLIES, mailbox);
  }

  deliver(): void {
    this.broadcasts.open();
    this.timers.open();
    this.rulesChanged();
    this.busyPolicies.open(this.clock.now());
  }

  /** Moves what belongs in other shards under the current placement rules. */
  rulesChanged(): void {
    this.idMover.scanAll();
    this.migrator.scanAll();
  }

  housekeep(): void {
    this.idMover.housekeep();
    this.migrator.reconsider();
    this.awaitedResults.reconsider();
    this.lostWork.log();
    this.requeues.log();
  }

  leave(): void {
    this.migrator.close();
    this.idMover.close();
    this.timers.close();
  }

  flush(): void {
    this.broadcasts.flush();
    this.endedTasks.flush();
  }

  stop(): void {
    this.broadcasts.close();
    this.holds.close();
    this.lostWork.log(0);
    this.requeues.log(0);
  }
}

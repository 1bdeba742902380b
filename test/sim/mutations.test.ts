/**
 * Mutation tests: the simulation must detect every planted bug within a limited number of seeds.
 *
 * A bug is planted by replacing a method of a class while the simulation runs. `src` has no hooks for it.
 */
import { describe, expect, test } from '@jest/globals';
import { AbortedLeases } from '../../src/broker/owner/delivery/aborted-leases.ts';
import { Replayer } from '../../src/broker/owner/log/replay.ts';
import { Audience } from '../../src/broker/owner/broadcasts/audience.ts';
import { Broadcasts } from '../../src/broker/owner/broadcasts/broadcasts.ts';
import { StateMachine } from '../../src/broker/owner/log/state-machine.ts';
import type { Checkpoint } from '../../src/broker/owner/log/checkpoint.ts';
import { Consumer } from '../../src/broker/owner/delivery/consumer.ts';
import { Transitions } from '../../src/broker/owner/tasks/transitions.ts';
import { OutboxRelay } from '../../src/broker/owner/outbox/outbox-relay.ts';
import { LeaseTable } from '../../src/broker/owner/delivery/lease-table.ts';
import type { Waiter } from '../../src/broker/owner/log/journal.ts';
import { Journal } from '../../src/broker/owner/log/journal.ts';
import { DuplicateCheck } from '../../src/broker/tasks/duplicate-check.ts';
import { Owner } from '../../src/broker/owner/owner.ts';
import { OutboxWriter } from '../../src/broker/owner/outbox/outbox-writer.ts';
import { Schedules } from '../../src/broker/owner/tasks/schedules.ts';
import { Throttling } from '../../src/broker/owner/throttles/throttling.ts';
import { PoisonDetector } from '../../src/broker/owner/delivery/poison-detector.ts';
import { RetainedRecords } from '../../src/core/shard/retained-records.ts';
import { PartialBroadcasts } from '../../src/core/shard/partial-broadcasts.ts';
import { Dedup } from '../../src/core/shard/dedup.ts';
import { Outbox } from '../../src/core/shard/outbox.ts';
import { ReadyQueues } from '../../src/core/shard/ready-queues.ts';
import type { Uncommitted } from '../../src/broker/owner/log/uncommitted.ts';
import { PendingTransition } from '../../src/broker/owner/log/uncommitted.ts';
import { Outcome, ShardState } from '../../src/core/shard/state.ts';
import { Flag, NONE } from '../../src/core/shard/task-table.ts';
import { Session } from '../../src/api/sessions/session.ts';
import { FileLog } from '../../src/log/file/file-log.ts';
import type { Append, LogReader } from '../../src/log/log.ts';
import type { Timer } from '../../src/std/clock.ts';
import { HubError } from '../../src/std/errors.ts';
import { Entry } from '../../src/wire/records/entry.ts';
import { TaskScan } from '../../src/wire/native/task-scan.ts';
import type { CopiedTask } from '../../src/wire/records/owner-record.ts';
import { OwnerRecordWriter } from '../../src/wire/records/owner-record.ts';
import { BroadcastWorld } from '../support/sim/worlds/broadcast-world.ts';
import { InvariantViolation } from '../support/sim/checkers/ledger.ts';
import { replace } from '../support/sim/bugs/planted.ts';
import { PoisonWorld } from '../support/sim/worlds/poison-world.ts';
import { ScheduleWorld } from '../support/sim/worlds/schedule-world.ts';
import { TappedLog } from '../support/sim/checkers/shadows.ts';
import { ThrottleWorld } from '../support/sim/worlds/throttle-world.ts';
import { World } from '../support/sim/worlds/world.ts';

/** Seeds within which every bug must be found. */
const SEEDS = 300;
const TIMEOUT_MS = 300_000;

type Method = (...args: never[]) => unknown;

/** The private members that planted bugs read or change. */
interface Internals {
  incarnation: number;
  issued: number[];
  readonly options: { readonly journal: Journal; readonly state: ShardState };
  readonly state: ShardState;
}

const BUGS: Record<string, () => () => void> = {
  'a publish is acknowledged before the log is flushed': () => {
    const { recover } = FileLog;
    FileLog.recover = (options, done) => {
      recover({ ...options, sync: 'none' }, (error, log) => {
        if (log && options.sync === 'always') Object.defineProperty(log, 'durability', { value: 'synced' });
        done(error, log);
      });
    };
    return () => {
      FileLog.recover = recover;
    };
  },
  'a settlement is acknowledged before the log has it': () =>
    replace(Owner, 'settled', (_, original, [durable]: [Waiter]) => {
      durable();
      original(() => {});
    }),
  'the end of a task is not logged': () => replace(OwnerRecordWriter, 'finish', () => undefined),
  'leases are not released when their session dies': () => replace(Owner, 'endSession', () => undefined),
  'a stale incarnation is accepted': () =>
    replace(Session, 'connect', (self: Internals, original, args) => {
      original(...args);
      self.incarnation = -1;
    }),
  'the log is truncated past a result that was not forwarded': () =>
    replace(Outbox, 'oldest', () => Infinity),
  'the log is truncated past a live task': () => replace(RetainedRecords, 'oldest', () => NONE),
  'a duplicate is not dropped in the log': () => replace(Owner, 'duplicate', () => undefined),
  'a lease that has ended can be completed again': () =>
    replace(
      LeaseTable,
      'slotOfLive',
      (self: Internals, _, [lease]: [{ order: number; tag: number; slot: number }]) => {
        const slot = self.state.find(lease.order, lease.tag, lease.slot);
        if (slot === NONE) throw new HubError('precondition', 'it has ended');
        return slot;
      },
    ),
  'a result is written in another record than the end of its task': () =>
    replace(OutboxWriter, 'sendResult', (self: Internals, original, args) => {
      const { journal } = self.options;
      journal.after(() => {
        original(...args);
        journal.touch();
      });
    }),
  'a kept result is written in another record than the end of its task': () =>
    replace(OutboxWriter, 'keepResult', (self: Internals, original, args) => {
      const { journal } = self.options;
      const { record } = journal;
      record.copy = (task, entry) =>
        journal.after(() => {
          journal.record.copy(task, entry);
          journal.touch();
        });
      original(...args);
      // Uncovers the method of the prototype.
      Reflect.deleteProperty(record, 'copy');
    }),
  'the ring of known ids is not in the checkpoint': () =>
    replace(Dedup, 'exportRing', (_, __, [target]: unknown[]) =>
      ((target as Uint8Array | undefined) ?? new Uint8Array(0)).fill(0),
    ),
  'the back-off is ignored': () =>
    replace(ShardState, 'release', (_, original, [slot, deliveries, , counts]: unknown[]) =>
      original(slot, deliveries, 0, counts),
    ),
  'a delay is ignored': () =>
    replace(TaskScan, 'read', (self: TaskScan, original, args) => {
      original(...args);
      self.delay = Math.min(self.delay, 1);
    }),
  'the deadline is ignored': () =>
    replace(Entry, 'read', (self: Entry, original, args) => {
      original(...args);
      self.flags &= ~Flag.deadline;
    }),
  'a retry counts twice': () =>
    replace(ShardState, 'release', (self: ShardState, original, [slot, ...rest]: [number, ...unknown[]]) => {
      original(slot, ...rest);
      if (rest[2] === true) self.tasks.attempts[slot]!++;
    }),
  'attempts are never exhausted': () =>
    replace(
      Transitions,
      'deadLetter',
      (self: Transitions, original, args: [number, string, string, number]) => {
        if (args[1] === 'attempts') self.requeue(args[0], args[3], args[3] + 60, true);
        else original(...args);
      },
    ),
  'an outbox number is reused': () =>
    replace(OutboxWriter, 'nextNumber', (self: Internals, original, [destination, now]: [number, number]) => {
      const before = self.options.state.outbox.issued(destination);
      if (self.issued[destination] !== undefined || before === 0) return original(destination, now);
      return (self.issued[destination] = before);
    }),
  'an outbox message is marked as forwarded before it is stored': () =>
    replace(OutboxRelay, 'pump', (self: { options: { forward: Method } }, original, args) => {
      const { forward } = self.options;
      const premature = (...[destination, source, messages, done]: unknown[]): void => {
        forward(...([destination, source, messages, () => {}] as never[]));
        (done as () => void)();
      };
      Object.assign(self, { options: { ...self.options, forward: premature } });
      original(...args);
      Object.assign(self, { options: { ...self.options, forward } });
    }),
  'a task that is copied forward loses its attempts': () =>
    replace(OwnerRecordWriter, 'copy', (_, original, [task, entry]: [CopiedTask, Uint8Array]) =>
      original({ ...task, attempts: 0 }, entry),
    ),
  'a refused publish is stored': () => {
    let appends = 0;
    const restoreAppend = replace(
      TappedLog,
      'append',
      (_, original, [shard, append, done]: [number, Append, Method]) => {
        const refuses = append.subject === 'tasks' && ++appends % 20 === 0;
        const refuse = (): unknown => done(...([new HubError('exhausted', 'it is full'), 0] as never[]));
        original(shard, append, refuses ? refuse : done);
      },
    );
    // Otherwise the owner would report the tasks as known.
    const restoreCheck = replace(
      DuplicateCheck,
      'check',
      (_, _original, [, , answer]: [number, Uint32Array, Method]) => answer(...([undefined, []] as never[])),
    );
    return () => {
      restoreAppend();
      restoreCheck();
    };
  },
  'a replay skips the last record': () =>
    replace(
      TappedLog,
      'read',
      (self: TappedLog, original, [shard, from, reader]: [number, number, LogReader]) => {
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
  'credit is ignored': () => replace(Consumer, 'window', () => 1000),
  'a holder is not notified of a cancellation': () => replace(LeaseTable, 'abort', () => undefined),
  'the second task of a mailbox goes first': () =>
    replace(
      ReadyQueues,
      'peek',
      (self: { readonly state: ShardState; has(slot: number): boolean }, original, args) => {
        const slot = original(...args) as number;
        const next = slot === NONE ? NONE : self.state.tasks.next[slot]!;
        return next !== NONE && self.has(next) ? next : slot;
      },
    ),
  'a list of leases also counts for deliveries made after it was requested': () =>
    replace(Owner, 'reconcile', (_, original, [sink, leases]: [unknown, unknown]) =>
      original(sink, leases, Infinity),
    ),
  'a broadcast misses a mailbox': () =>
    replace(OwnerRecordWriter, 'fanout', (_, original, [mailboxes, ...rest]: [string[], ...unknown[]]) =>
      original(mailboxes.slice(1), ...rest),
    ),
  'redriven dead letters keep their attempts': () =>
    replace(StateMachine, 'redrive', (self: Internals, original, [order, tag, hint]: number[]) => {
      const slot = self.state.find(order!, tag!, hint);
      const attempts = slot === NONE ? 0 : self.state.tasks.attempts[slot]!;
      original(order, tag, hint);
      if (slot !== NONE) self.state.tasks.attempts[slot] = attempts;
    }),
  'a pending broadcast is dropped after a restart': () =>
    replace(
      Broadcasts,
      'graceElapsed',
      (self: { readonly options: { readonly transitions: Transitions } }, _, [slot]: [number]) =>
        self.options.transitions.finishSilently(slot, Outcome.delivered, 0),
    ),
  'the outcomes of tasks are lost in a truncation': () =>
    replace(Dedup, 'importRing', (_, original, [ring]: [Uint8Array]) =>
      original(Uint8Array.from(ring).fill(0, (ring.length / 17) * 16)),
    ),
  'the log is truncated past tasks that were live at the checkpoint': () =>
    replace(ShardState, 'floor', (self: ShardState) => self.sequence + 1),
  'records after the start of a checkpoint are not deduplicated against it': () =>
    replace(Replayer, 'checkpointIn', (_, original, args) => {
      const checkpoint = original(...args) as Checkpoint | undefined;
      return checkpoint && { ...checkpoint, sequence: Infinity };
    }),
  'leases are never written': () => replace(Journal, 'lease', () => undefined),
  'a late resume is logged as a new delivery': () =>
    replace(StateMachine, 'lease', (_, original, args) => original(...args.slice(0, 4), false)),
  'a late resume reclaims a task that its session had released': () =>
    replace(ShardState, 'release', (self: ShardState, original, args: [number, ...unknown[]]) => {
      original(...args);
      self.tasks.flags[args[0]]! |= Flag.lost;
    }),
};

/** Bugs that only show when tasks crash their workers. */
const POISON: typeof BUGS = {
  'a worker gets all suspects at once': () => replace(PoisonDetector, 'accepts', () => true),
  'the culprit of a crash is never identified': () => replace(PoisonDetector, 'end', () => undefined),
  'suspects are forgotten': () =>
    replace(Transitions, 'requeue', (_, original, args) => original(...args.slice(0, 4), 0)),
};

/** Bugs that only show with schedules. */
const SCHEDULES: typeof BUGS = {
  'a run is written in another record than the next due time': () =>
    replace(OutboxWriter, 'send', (self: Internals, original, args) => {
      const { journal } = self.options;
      journal.after(() => {
        original(...args);
        journal.touch();
      });
    }),
  'a replay restores a replaced schedule': () =>
    replace(StateMachine, 'isOutdated', (self: { readonly listener: object }, original, args) => {
      const isReplay = self.listener.constructor === Object;
      return !isReplay && original(...args);
    }),
  'a run does not wait for the end of the last one': () => replace(Schedules, 'isLive', () => false),
};

/** Bugs that only show when a broadcast has several slices. */
const SLICES: typeof BUGS = {
  'a new owner repeats the slices of the former one': () =>
    replace(PartialBroadcasts, 'reached', () => new Set()),
  'a new owner drops the remaining slices of a broadcast': () =>
    replace(Broadcasts, 'graceElapsed', (self: Internals, original, args) => {
      if (self.options.state.partialBroadcasts.oldest() === Infinity) original(...args);
    }),
  'the log is truncated past the slices of an unfinished broadcast': () =>
    replace(PartialBroadcasts, 'oldest', () => Infinity),
  'a replay keeps the slices of a truncated broadcast': () =>
    replace(PartialBroadcasts, 'prune', () => undefined),
  'a handover leaves the remaining slices to the next owner': () =>
    replace(Broadcasts, 'flush', (self: Broadcasts) => self.close()),
  'a broadcast is cancelled between two slices': () =>
    replace(
      Broadcasts,
      'arrived',
      (self: { readonly options: { readonly uncommitted: Uncommitted } }, original, [slot]: [number]) => {
        original(slot);
        self.options.uncommitted.transition[slot] = PendingTransition.none;
      },
    ),
  'a broadcast goes to the recipients of an earlier one': () => {
    const first = new WeakMap<Audience, unknown>();
    return replace(Audience, 'snapshot', (self: Audience, original, args) => {
      if (!first.has(self)) first.set(self, original(...args));
      return first.get(self);
    });
  },
};

/** Bugs that only show when handlers of a throttled mailbox are aborted. */
const THROTTLES: typeof BUGS = {
  'an aborted handler frees its slot in the throttle at once': () =>
    replace(Throttling, 'aborted', () => undefined),
  'an aborted handler keeps its slot in the throttle after it has returned': () =>
    replace(AbortedLeases, 'settled', () => undefined),
  'an aborted handler that never returns keeps its slot in the throttle forever': () =>
    replace(
      AbortedLeases,
      'whenStopped',
      (self: { leases: Map<string, { grace: Timer }> }, original, args) => {
        original(...args);
        for (const { grace } of self.leases.values()) grace.cancel();
      },
    ),
};

/**
 * The first invariant violation that a seed detects. Other errors come from the planted code, which may be outdated.
 */
function firstFound(WorldClass: new (seed: number) => { run(): void }): InvariantViolation | undefined {
  for (let seed = 1; seed <= SEEDS; seed++) {
    try {
      new WorldClass(seed).run();
    } catch (error) {
      if (error instanceof InvariantViolation) return error;
      throw error;
    }
  }
  return undefined;
}

const run = process.env['SEED'] === undefined ? test : test.skip;

describe('the simulation detects the planted bug:', () => {
  const planted = [
    ...Object.entries(BUGS).map(([name, plant]) => [name, plant, World] as const),
    ...Object.entries(POISON).map(([name, plant]) => [name, plant, PoisonWorld] as const),
    ...Object.entries(SCHEDULES).map(([name, plant]) => [name, plant, ScheduleWorld] as const),
    ...Object.entries(SLICES).map(([name, plant]) => [name, plant, BroadcastWorld] as const),
    ...Object.entries(THROTTLES).map(([name, plant]) => [name, plant, ThrottleWorld] as const),
  ];
  run.each(planted)(
    '%s',
    (_, plant, kind) => {
      const remove = plant();
      try {
        expect(firstFound(kind)).toBeDefined();
      } finally {
        remove();
      }
    },
    TIMEOUT_MS,
  );
});

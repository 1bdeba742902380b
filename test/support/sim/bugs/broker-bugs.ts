import { AbortedLeases } from '../../../../src/broker/owner/queues/aborted-leases.ts';
import { Replayer } from '../../../../src/broker/owner/log/replay.ts';
import { Audience } from '../../../../src/broker/owner/queues/audience.ts';
import { Broadcasts } from '../../../../src/broker/owner/tasks/broadcasts.ts';
import { StateMachine } from '../../../../src/broker/owner/log/state-machine.ts';
import type { Checkpoint } from '../../../../src/broker/owner/log/checkpoint.ts';
import { Consumer } from '../../../../src/broker/owner/queues/consumer.ts';
import { Transitions } from '../../../../src/broker/owner/tasks/transitions.ts';
import { OutboxRelay } from '../../../../src/broker/owner/log/outbox-relay.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import type { Waiter } from '../../../../src/broker/owner/log/log-writer.ts';
import { LogWriter } from '../../../../src/broker/owner/log/log-writer.ts';
import { DuplicateCheck } from '../../../../src/broker/tasks/duplicate-check.ts';
import { TaskListener } from '../../../../src/broker/owner/listener.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { OutboxWriter } from '../../../../src/broker/owner/log/outbox-writer.ts';
import { Schedules } from '../../../../src/broker/owner/tasks/schedules.ts';
import { Throttling } from '../../../../src/broker/owner/queues/throttling.ts';
import { PoisonDetector } from '../../../../src/broker/owner/queues/poison-detector.ts';
import { RetainedRecords } from '../../../../src/core/shard/retained-records.ts';
import { PartialBroadcasts } from '../../../../src/core/shard/partial-broadcasts.ts';
import { Dedup } from '../../../../src/core/shard/dedup.ts';
import { Outbox } from '../../../../src/core/shard/outbox.ts';
import { ReadyQueues } from '../../../../src/core/shard/ready-queues.ts';
import type { Uncommitted } from '../../../../src/broker/owner/log/uncommitted.ts';
import { Outcome, ShardState } from '../../../../src/core/shard/state.ts';
import { Flag, NONE } from '../../../../src/core/shard/task-table.ts';
import { Attachments } from '../../../../src/api/sessions/attachments.ts';
import { Session } from '../../../../src/api/sessions/session.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import type { Append, LogReader } from '../../../../src/log/log.ts';
import type { Timer } from '../../../../src/std/clock.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { Entry } from '../../../../src/wire/records/entry.ts';
import { TaskScan } from '../../../../src/wire/native/tasks/task-scan.ts';
import type { CopiedTask } from '../../../../src/wire/records/owner-record.ts';
import { OwnerRecordWriter } from '../../../../src/wire/records/owner-record-writer.ts';
import { TappedLog } from '../checkers/shadows.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

type Method = (...args: never[]) => unknown;

/** The private members that planted bugs read or change. */
interface Internals {
  incarnation: number;
  issued: number[];
  readonly options: { readonly logWriter: LogWriter; readonly state: ShardState };
  readonly state: ShardState;
}

/** The bugs, by description. */
export const BROKER_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a publish is acknowledged before the log is flushed': {
    plant: () => {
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
    simulation: 'worlds',
    hint: 4,
  },
  'a settlement is acknowledged before the log has it': {
    plant: () =>
      replace(Owner, 'settled', (_, original, [durable]: [Waiter]) => {
        durable();
        original(() => {});
      }),
    simulation: 'worlds',
    hint: 3,
  },
  'the end of a task is not logged': {
    plant: () => replace(OwnerRecordWriter, 'finish', () => undefined),
    simulation: 'worlds',
    hint: 1,
  },
  'leases are not released when their session dies': {
    plant: () => replace(Owner, 'endSession', () => undefined),
    simulation: 'worlds',
    hint: 2,
  },
  'a stale incarnation is accepted': {
    plant: () =>
      replace(Session, 'connect', (self: Internals, original, args) => {
        original(...args);
        self.incarnation = -1;
      }),
    simulation: 'worlds',
    hint: 10,
  },
  'the log is truncated past a result that was not forwarded': {
    plant: () => replace(Outbox, 'oldest', () => Infinity),
    simulation: 'worlds',
    hint: 39,
  },
  'the log is truncated past a live task': {
    plant: () => replace(RetainedRecords, 'oldest', () => NONE),
    simulation: 'worlds',
    hint: 1,
  },
  'a duplicate is not dropped in the log': {
    plant: () => replace(TaskListener, 'duplicate', () => undefined),
    simulation: 'worlds',
    hint: 1,
  },
  'a lease that has ended can be completed again': {
    plant: () =>
      replace(
        LeaseTable,
        'slotOfLive',
        (self: Internals, _, [lease]: [{ order: number; tag: number; slot: number }]) => {
          const slot = self.state.find(lease.order, lease.tag, lease.slot);
          if (slot === NONE) throw new HubError('precondition', 'it has ended');
          return slot;
        },
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'a result is written in another record than the end of its task': {
    plant: () =>
      replace(OutboxWriter, 'sendResult', (self: Internals, original, args) => {
        const { logWriter } = self.options;
        logWriter.after(() => {
          original(...args);
          logWriter.touch();
        });
      }),
    simulation: 'worlds',
    hint: 3,
  },
  'a kept result is written in another record than the end of its task': {
    plant: () =>
      replace(OutboxWriter, 'keepResult', (self: Internals, original, args) => {
        const { logWriter } = self.options;
        const { record } = logWriter;
        record.copy = (task, entry) => {
          const kept = Buffer.from(entry);
          logWriter.after(() => {
            logWriter.record.copy(task, kept);
            logWriter.touch();
          });
        };
        original(...args);
        // Uncovers the method of the prototype.
        Reflect.deleteProperty(record, 'copy');
      }),
    simulation: 'worlds',
    hint: 14,
  },
  'the ring of known ids is not in the checkpoint': {
    plant: () =>
      replace(Dedup, 'exportRing', (_, __, [target]: unknown[]) =>
        ((target as Uint8Array | undefined) ?? new Uint8Array(0)).fill(0),
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'the back-off is ignored': {
    plant: () =>
      replace(ShardState, 'release', (_, original, [slot, deliveries, , counts]: unknown[]) =>
        original(slot, deliveries, 0, counts),
      ),
    simulation: 'worlds',
    hint: 2,
  },
  'a delay is ignored': {
    plant: () =>
      replace(TaskScan, 'read', (self: TaskScan, original, args) => {
        original(...args);
        self.delay = Math.min(self.delay, 1);
      }),
    simulation: 'worlds',
    hint: 1,
  },
  'the deadline is ignored': {
    plant: () =>
      replace(Entry, 'read', (self: Entry, original, args) => {
        original(...args);
        self.flags &= ~Flag.deadline;
      }),
    simulation: 'worlds',
    hint: 1,
  },
  'a retry counts twice': {
    plant: () =>
      replace(
        ShardState,
        'release',
        (self: ShardState, original, [slot, ...rest]: [number, ...unknown[]]) => {
          original(slot, ...rest);
          if (rest[2] === true) self.tasks.attempts[slot]!++;
        },
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'attempts are never exhausted': {
    plant: () =>
      replace(
        Transitions,
        'deadLetter',
        (self: Transitions, original, args: [number, string, string, number]) => {
          if (args[1] === 'attempts') self.requeue(args[0], args[3], args[3] + 60, true);
          else original(...args);
        },
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'an outbox number is reused': {
    plant: () =>
      replace(
        OutboxWriter,
        'nextNumber',
        (self: Internals, original, [destination, now]: [number, number]) => {
          const before = self.options.state.outbox.issued(destination);
          if (self.issued[destination] !== undefined || before === 0) return original(destination, now);
          return (self.issued[destination] = before);
        },
      ),
    simulation: 'worlds',
    hint: 3,
  },
  'an outbox message is marked as forwarded before it is stored': {
    plant: () =>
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
    simulation: 'worlds',
    hint: 5,
  },
  'a task that is copied forward loses its attempts': {
    plant: () =>
      replace(OwnerRecordWriter, 'copy', (_, original, [task, entry]: [CopiedTask, Uint8Array]) =>
        original({ ...task, attempts: 0 }, entry),
      ),
    simulation: 'worlds',
    hint: 2,
  },
  'a refused publish is stored': {
    plant: () => {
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
        (_, _original, [, , answer]: [number, Uint32Array, Method]) =>
          answer(...([undefined, []] as never[])),
      );
      return () => {
        restoreAppend();
        restoreCheck();
      };
    },
    simulation: 'worlds',
    hint: 1,
  },
  'a replay skips the last record': {
    plant: () =>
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
    simulation: 'worlds',
    hint: 1,
  },
  'credit is ignored': {
    plant: () => replace(Consumer, 'window', () => 1000),
    simulation: 'worlds',
    hint: 1,
  },
  'a holder is not notified of a cancellation': {
    plant: () => replace(LeaseTable, 'abort', () => undefined),
    simulation: 'worlds',
    hint: 1,
  },
  'the second task of a mailbox goes first': {
    plant: () =>
      replace(
        ReadyQueues,
        'peek',
        (self: { readonly state: ShardState; has(slot: number): boolean }, original, args) => {
          const slot = original(...args) as number;
          const next = slot === NONE ? NONE : self.state.tasks.next[slot]!;
          return next !== NONE && self.has(next) ? next : slot;
        },
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'a list of leases also counts for deliveries made after it was requested': {
    plant: () =>
      replace(Owner, 'reconcile', (_, original, [sink, leases]: [unknown, unknown]) =>
        original(sink, leases, Infinity),
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'a broadcast misses a mailbox': {
    plant: () =>
      replace(OwnerRecordWriter, 'fanout', (_, original, [mailboxes, ...rest]: [string[], ...unknown[]]) =>
        original(mailboxes.slice(1), ...rest),
      ),
    simulation: 'worlds',
    hint: 7,
  },
  'redriven dead letters keep their attempts': {
    plant: () =>
      replace(StateMachine, 'redrive', (self: Internals, original, [order, tag, hint]: number[]) => {
        const slot = self.state.find(order!, tag!, hint);
        const attempts = slot === NONE ? 0 : self.state.tasks.attempts[slot]!;
        original(order, tag, hint);
        if (slot !== NONE) self.state.tasks.attempts[slot] = attempts;
      }),
    simulation: 'worlds',
    hint: 4,
  },
  'a listener consumes tasks without having asked to': {
    plant: () =>
      replace(Attachments, 'add', (_, original, args: [{ consume: boolean }]) => {
        args[0].consume = true;
        return original(...args);
      }),
    simulation: 'worlds',
    hint: 19,
  },
  'a pending broadcast is dropped after a restart': {
    plant: () =>
      replace(
        Broadcasts,
        'graceElapsed',
        (self: { readonly options: { readonly transitions: Transitions } }, _, [slot]: [number]) =>
          self.options.transitions.finishSilently(slot, Outcome.delivered, 0),
      ),
    simulation: 'worlds',
    hint: 37,
  },
  'the outcomes of tasks are lost in a truncation': {
    plant: () =>
      replace(Dedup, 'importRing', (_, original, [ring]: [Uint8Array]) =>
        original(Uint8Array.from(ring).fill(0, (ring.length / 17) * 16)),
      ),
    simulation: 'worlds',
    hint: 1,
  },
  'the log is truncated past tasks that were live at the checkpoint': {
    plant: () => replace(ShardState, 'floor', (self: ShardState) => self.sequence + 1),
    simulation: 'worlds',
    hint: 1,
  },
  'records after the start of a checkpoint are not deduplicated against it': {
    plant: () =>
      replace(Replayer, 'checkpointIn', (_, original, args) => {
        const checkpoint = original(...args) as Checkpoint | undefined;
        return checkpoint && { ...checkpoint, sequence: Infinity };
      }),
    simulation: 'worlds',
    hint: 4,
  },
  'the settlement of a result is acknowledged while its record is deferred': {
    plant: () =>
      replace(
        LogWriter,
        'after',
        (self: { isDeferred: boolean }, original, args: [Waiter, Waiter, boolean]) =>
          args[2] && self.isDeferred ? args[0]() : original(...args),
      ),
    simulation: 'worlds',
    hint: 3,
  },
  'deferred operations are never written': {
    plant: () => replace(LogWriter, 'defer', () => new OwnerRecordWriter()),
    simulation: 'worlds',
    hint: 1,
  },
  'leases are never written': {
    plant: () => replace(LogWriter, 'lease', () => undefined),
    simulation: 'worlds',
    hint: 6,
  },
  'a late resume is logged as a new delivery': {
    plant: () => replace(StateMachine, 'lease', (_, original, args) => original(...args.slice(0, 4), false)),
    simulation: 'worlds',
    hint: 46,
  },
  'a late resume reclaims a task that its session had released': {
    plant: () =>
      replace(ShardState, 'release', (self: ShardState, original, args: [number, ...unknown[]]) => {
        original(...args);
        self.tasks.flags[args[0]]! |= Flag.lost;
      }),
    simulation: 'worlds',
    hint: 16,
  },
  'a worker gets all suspects at once': {
    plant: () => replace(PoisonDetector, 'accepts', () => true),
    simulation: 'poison',
    hint: 6,
  },
  'the culprit of a crash is never identified': {
    plant: () => replace(PoisonDetector, 'end', () => undefined),
    simulation: 'poison',
    hint: 7,
  },
  'suspects are forgotten': {
    plant: () => replace(Transitions, 'requeue', (_, original, args) => original(...args.slice(0, 4), 0)),
    simulation: 'poison',
    hint: 5,
  },
  'a run is written in another record than the next due time': {
    plant: () =>
      replace(OutboxWriter, 'send', (self: Internals, original, args) => {
        const { logWriter } = self.options;
        logWriter.after(() => {
          original(...args);
          logWriter.touch();
        });
      }),
    simulation: 'schedules',
    hint: 13,
  },
  'a replay restores a replaced schedule': {
    plant: () =>
      replace(StateMachine, 'isOutdated', (self: { readonly listener: object }, original, args) => {
        const isReplay = self.listener.constructor === Object;
        return !isReplay && original(...args);
      }),
    simulation: 'schedules',
    hint: 7,
  },
  'a run does not wait for the end of the last one': {
    plant: () => replace(Schedules, 'unfinishedRun', () => undefined),
    simulation: 'schedules',
    hint: 2,
  },
  'a new owner repeats the slices of the former one': {
    plant: () => replace(PartialBroadcasts, 'reached', () => new Set()),
    simulation: 'broadcasts',
    hint: 3,
  },
  'a new owner drops the remaining slices of a broadcast': {
    plant: () =>
      replace(Broadcasts, 'graceElapsed', (self: Internals, original, args) => {
        if (self.options.state.partialBroadcasts.oldest() === Infinity) original(...args);
      }),
    simulation: 'broadcasts',
    hint: 3,
  },
  'the log is truncated past the slices of an unfinished broadcast': {
    plant: () => replace(PartialBroadcasts, 'oldest', () => Infinity),
    simulation: 'broadcasts',
    hint: 18,
  },
  'a replay keeps the slices of a truncated broadcast': {
    plant: () => replace(PartialBroadcasts, 'prune', () => undefined),
    simulation: 'broadcasts',
    hint: 1,
  },
  'a handover leaves the remaining slices to the next owner': {
    plant: () => replace(Broadcasts, 'flush', (self: Broadcasts) => self.close()),
    simulation: 'broadcasts',
    hint: 1,
  },
  'a broadcast is cancelled between two slices': {
    plant: () =>
      replace(
        Broadcasts,
        'arrived',
        (self: { readonly options: { readonly uncommitted: Uncommitted } }, original, [slot]: [number]) => {
          original(slot);
          self.options.uncommitted.clear(slot);
        },
      ),
    simulation: 'broadcasts',
    hint: 3,
  },
  'a broadcast goes to the recipients of an earlier one': {
    plant: () => {
      const first = new WeakMap<Audience, unknown>();
      return replace(Audience, 'snapshot', (self: Audience, original, args) => {
        if (!first.has(self)) first.set(self, original(...args));
        return first.get(self);
      });
    },
    simulation: 'broadcasts',
    hint: 1,
  },
  'an aborted handler frees its slot in the throttle at once': {
    plant: () => replace(Throttling, 'aborted', () => undefined),
    simulation: 'throttles',
    hint: 1,
  },
  'an aborted handler keeps its slot in the throttle after it has returned': {
    plant: () => replace(AbortedLeases, 'settled', () => undefined),
    simulation: 'throttles',
    hint: 1,
  },
  'an aborted handler that never returns keeps its slot in the throttle forever': {
    plant: () =>
      replace(
        AbortedLeases,
        'whenStopped',
        (self: { leases: Map<string, { grace: Timer }> }, original, args) => {
          original(...args);
          for (const { grace } of self.leases.values()) grace.cancel();
        },
      ),
    simulation: 'throttles',
    hint: 1,
  },
};

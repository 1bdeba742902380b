import { LeaseSlots } from '../../../../src/broker/owner/queues/lease-slots.ts';
import { Gate } from '../../../../src/broker/owner/queues/gate.ts';
import type { TreeReport } from '../../../../src/broker/owner/log/outbox-writer.ts';
import { OutboxWriter } from '../../../../src/broker/owner/log/outbox-writer.ts';
import { TaskListener } from '../../../../src/broker/owner/listener.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import type { OwnerOptions } from '../../../../src/broker/owner/options.ts';
import { awaitsSubtasks, openSleep } from '../../../../src/broker/owner/base/open-wait.ts';
import type { WaitsOptions } from '../../../../src/broker/owner/tasks/waits.ts';
import { Waits } from '../../../../src/broker/owner/tasks/waits.ts';
import { SubtaskWaits } from '../../../../src/broker/owner/trees/subtask-waits.ts';
import { TreeMessages } from '../../../../src/broker/owner/trees/tree-messages.ts';
import { TreeWriter } from '../../../../src/broker/owner/trees/tree-writer.ts';
import type { NewChild } from '../../../../src/broker/owner/trees/tree-writer.ts';
import type { Ancestor } from '../../../../src/broker/trees/ancestors.ts';
import { Ancestors } from '../../../../src/broker/trees/ancestors.ts';
import { restartedEntry } from '../../../../src/broker/trees/continued-entry.ts';
import type { EndedRoot } from '../../../../src/core/shard/tree-ledger.ts';
import { ROOT, TreeLedger } from '../../../../src/core/shard/tree-ledger.ts';
import type { TaskName } from '../../../../src/core/task-name.ts';
import type { Done } from '../../../../src/std/done.ts';
import type { ResultOutcome } from '../../../../src/wire/native/tasks/result.ts';
import type { CopiedTask } from '../../../../src/wire/records/owner-record.ts';
import { OwnerRecordWriter } from '../../../../src/wire/records/owner-record-writer.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import type { TaskEnded, TreeMessage } from '../../../../src/wire/records/tree-message.ts';
import { only } from './cluster-bugs.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace, together } from './planted.ts';

/** The bugs, by description. */
export const TREE_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a cancellation overtakes its sub-task': {
    plant: cancelDirectly,
    simulation: 'trees',
    hint: 18,
    symptom: /timed out waiting until all is done: .* in (gus|hal|type:rare) is queued/,
  },
  'a detached sub-task is cancelled with its root': {
    plant: () =>
      replace<TreeLedger, [number]>(TreeLedger, 'orphansOf', ({ nodes }, original, [number]) =>
        number === ROOT ? nodes.filter(({ outcome }) => outcome === 0) : original(number),
      ),
    simulation: 'trees',
    hint: 5,
    symptom: /is no orphan/,
  },
  'the success of a parent cancels the sub-tasks that it has published': {
    plant: () => replace(TreeLedger, 'survivorsOf', () => []),
    simulation: 'trees',
    hint: 1,
    symptom: /is no orphan/,
  },
  'the ledger of survivors ends with their root': {
    plant: () => replace(TreeWriter, 'ledgerOfSurvivors', () => undefined),
    simulation: 'cluster-trees',
    hint: 2,
    symptom: /is refused: task.parent/,
  },
  'a survivor escapes the budget of its ended root': {
    plant: () =>
      replace<TreeLedger, [EndedRoot]>(TreeLedger, 'afterEnd', (_, original, [root]) =>
        original({ ...root, budget: 0 }),
      ),
    simulation: 'trees',
    hint: 12,
    symptom: /is accepted beyond the budget/,
  },
  'an idle parent misses a child that has ended before the suspension': {
    plant: () =>
      replace(SubtaskWaits, 'apply', (_, original, args) => {
        const remove = replace(TreeWriter, 'wake', () => {});
        original(...args);
        remove();
      }),
    simulation: 'continued-trees',
    hint: 5,
    symptom: /has not succeeded/,
  },
  'a parent that awaits only sub-tasks is not continued at their ends': {
    plant: () =>
      replace<{ options: WaitsOptions }, [number, number]>(Waits, 'continueRun', (self, original, args) => {
        const { state } = self.options;
        if (!awaitsSubtasks(state, ...args) || openSleep(state, ...args)) original(...args);
      }),
    simulation: 'continued-trees',
    hint: 1,
    symptom: /has not succeeded/,
  },
  'a sub-task continues without its journal': {
    plant: () =>
      replace<TreeWriter, [number, NewChild, boolean, number]>(
        TreeWriter,
        'addChild',
        (_, original, [slot, child, isOverLimit, now]) => {
          const continued = child.continued && restartedEntry(child.entry, child.node.firstAcceptedAt!, now);
          return original(slot, { ...child, ...(continued && { continued }) }, isOverLimit, now);
        },
      ),
    simulation: 'continued-trees',
    hint: 1,
    symptom: /has finished its step twice|continues with other keys/,
  },
  'a sub-task is detached from a parent that may continue it': {
    plant: () =>
      replace<Ancestors, [TaskName, Done<Ancestor>]>(Ancestors, 'get', (_, _original, [, done]) =>
        done(undefined, { state: 'ended', outcome: 1, ledger: undefined, recorded: undefined }),
      ),
    simulation: 'detached-subtasks',
    hint: 1,
    symptom: /was detached from a parent/,
  },
  'a detached sub-task forgets where its children were created': {
    plant: () => replace(TreeLedger, 'formerRootOf', () => undefined),
    simulation: 'detached-subtasks',
    hint: 1,
    symptom: /has not succeeded|has finished its step twice/,
  },
  'a reservation is never returned': {
    plant: () =>
      replace<TreeWriter, [number, TaskEnded, number]>(
        TreeWriter,
        'descendantEnded',
        (self, original, [slot, report, now]) => {
          const reserved = self.ledgerOf(slot)?.find(report.task.mailbox, report.task.id)?.cost ?? 0;
          return original(slot, { ...report, cost: Math.max(report.cost, reserved) }, now);
        },
      ),
    simulation: 'trees',
    hint: 1,
    symptom: /costs \d+ in the ledger/,
  },
  'the ledger is lost in a copy-forward': {
    plant: () =>
      replace<unknown, [CopiedTask, Uint8Array]>(OwnerRecordWriter, 'copy', (_, original, [task, entry]) => {
        const extensions =
          task.extensions && encodeExtensions({ ...decodeExtensions(task.extensions), ledger: undefined });
        return original({ ...task, extensions }, entry);
      }),
    simulation: 'trees',
    hint: 2,
    symptom: /\+ task .* ledger undefined/,
  },
  'a released slot is forgotten at a takeover': {
    plant: () => replace(LeaseSlots, 'restore', () => {}),
    simulation: 'trees',
    hint: 17,
    symptom: /timed out waiting until all is done: .* holds [1-9]/,
  },
  'a handler continues without a free slot': {
    plant: () =>
      replace(Gate, 'acquireSlot', (_, original, args) => {
        original(...args);
        return true;
      }),
    simulation: 'trees',
    hint: 2,
    symptom: /a handler continues while/,
  },
  'a result is passed on before the ledger has its cost': {
    plant: () =>
      replace<OutboxWriter, [number, ResultOutcome, unknown, TreeReport | undefined]>(
        OutboxWriter,
        'sendResult',
        (self, original, [slot, outcome, output, report]) => {
          if (report) self.sendTreeMessage(report.destination, report.message, outcome.finishedAtMs);
          return original(slot, outcome, output);
        },
      ),
    simulation: 'trees',
    hint: 1,
    symptom: /has a result before the ledger has its cost/,
  },
  'a direct result is not withheld until the ledger has its cost': {
    plant: () => replace(TreeMessages, 'withholds', () => false),
    simulation: 'trees',
    hint: 2,
    symptom: /has a result before the ledger has its cost/,
  },
  'a new owner does not withhold results': {
    plant: forgetWithholding,
    simulation: 'cluster-trees',
    plan: only({ move: 1 }, { faultMs: 50, faultPhaseMs: 4000, shards: 4, busMs: 20, logMs: 5 }),
    hint: 14,
    symptom: /has a result before the ledger has its cost/,
  },
};

/** Makes the results in the log deliverable at a takeover, whether or not their reports have been applied. */
function forgetWithholding(): Remove {
  return together(
    replace(TaskListener, 'restore', (_, original, args) => {
      const remove = replace(TreeMessages, 'withholds', () => false);
      original(...args);
      remove();
    }),
    replace<Pick<Owner, 'queues'>, [number]>(TaskListener, 'released', ({ queues }, original, args) => {
      if (!queues.ready.has(args[0])) original(...args);
    }),
  );
}

/** Applies cancellations by RPC once they are committed, instead of sending them through the outbox behind their tasks. */
function cancelDirectly(): Remove {
  const owners = new WeakMap<OutboxWriter, OwnerOptions & Pick<Owner['log'], 'logWriter'>>();
  return together(
    replace<Pick<Owner, 'log'> & { options: OwnerOptions }>(Owner, 'begin', (self, original, args) => {
      owners.set(self.log.outbox, { ...self.options, logWriter: self.log.logWriter });
      original(...args);
    }),
    replace<OutboxWriter, [number, TreeMessage]>(OutboxWriter, 'sendTreeMessage', (self, original, args) => {
      const [, message] = args;
      if (message.kind !== 'cancel') return original(...args);
      const { logWriter, applyTreeMessage, clock } = owners.get(self)!;
      const apply = (): void => {
        if (!logWriter.idle) return void clock.after(1, apply);
        applyTreeMessage(message, (error) => error && clock.after(50, apply));
      };
      return clock.soon(apply);
    }),
  );
}

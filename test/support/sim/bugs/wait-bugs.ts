import { WorkerChooser } from '../../../../src/broker/owner/delivery/worker-chooser.ts';
import type { WholeTask } from '../../../../src/broker/owner/offload/task-contents.ts';
import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import { AskedQuestions } from '../../../../src/broker/owner/streams/asked-questions.ts';
import { CleanupWriter } from '../../../../src/broker/owner/streams/cleanup-writer.ts';
import { EventBatch } from '../../../../src/broker/owner/streams/event-batch.ts';
import { EventWriter } from '../../../../src/broker/owner/streams/event-writer.ts';
import { WaitQuestions } from '../../../../src/broker/owner/streams/wait-questions.ts';
import { WaitWriter } from '../../../../src/broker/owner/streams/wait-writer.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import type { WaitsOptions } from '../../../../src/broker/owner/tasks/waits.ts';
import { Waits } from '../../../../src/broker/owner/tasks/waits.ts';
import { SubtaskWaits } from '../../../../src/broker/owner/trees/subtask-waits.ts';
import { WaitEnds } from '../../../../src/broker/tasks/wait-ends.ts';
import type { JournalSummary } from '../../../../src/core/shard/journal-summary.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
import type { Done } from '../../../../src/std/done.ts';
import { onValue } from '../../../../src/std/done.ts';
import type { ImportedTask } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type {
  ReadWaitEndsResponse,
  SendInputRequest,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Extensions } from '../../../../src/wire/records/task-snapshot.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import { CLERK } from '../checkers/steps/answerer-checks.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

const NEVER_ENDS = /timed out waiting until all is done/;

type Loss = (extensions: Extensions) => Extensions;

const withoutCleanups: Loss = (all) => ({ ...all, cleanups: undefined });
const withoutLaterWaits: Loss = ({ journal, ...rest }) => ({
  ...rest,
  journal: journal && { ...journal, waits: journal.waits?.slice(0, 1) },
});

function inMigration(lose: Loss, hint: number): PlantedBug {
  const plant: PlantedBug['plant'] = () =>
    replace<Migrator, [number, WholeTask]>(Migrator, 'move', (_, original, [slot, { entry, extensions }]) =>
      original(slot, {
        entry,
        extensions: extensions && encodeExtensions(lose(decodeExtensions(extensions))),
      }),
    );
  return { plant, simulation: 'cluster-waits', hint, symptom: /arrives changed: stream/ };
}

function inRestore(lose: Loss, hint: number): PlantedBug {
  const plant: PlantedBug['plant'] = () =>
    replace<TaskImporter, [ImportedTask]>(TaskImporter, 'convert', (_, original, [task]) =>
      original({ ...task, extensions: encodeExtensions(lose(decodeExtensions(task.extensions))) }),
    );
  return { plant, simulation: 'waits', hint, symptom: /arrives changed: stream/ };
}

/** Bugs in the broker's part of replay version 2 and of cleanups, by description. */
export const WAIT_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a hand-over is not stored': {
    plant: () =>
      replace<EventBatch, [{ case: string }]>(
        EventBatch,
        'add',
        (_, original, [event]) => event.case === 'handOver' || original(event),
      ),
    simulation: 'waits',
    hint: 1,
    symptom: /is not the next one/,
  },
  'a task with replay version 2 goes to an old worker': {
    plant: () => replace(WorkerChooser, 'tiers', () => [undefined]),
    simulation: 'waits',
    hint: 3,
    symptom: /has replay version 2, and goes to an old worker/,
  },
  'readers keep the output of a concurrent step that was cut off': {
    plant: () =>
      replace<EventWriter, [number]>(
        EventWriter,
        'continuesAttempt',
        (self, original, [slot]) => !!self.journalOf(slot).header || original(slot),
      ),
    simulation: 'waits',
    hint: 34,
    symptom: /readers keep/,
  },
  'an answer goes to another open question': {
    plant: () =>
      replace<{ options: WaitsOptions }, [number, SendInputRequest, unknown, number]>(
        Waits,
        'answerWait',
        ({ options }, original, args) => {
          const asked = options.events
            .journalOf(args[0])
            .waits!.find(({ kind, ended }) => kind === 'ask' && !ended);
          return original(...args.with(2, asked ?? args[2]));
        },
      ),
    simulation: 'waits',
    hint: 2,
    symptom: /answers another question/,
  },
  'a withdrawn wait keeps its input': {
    plant: () =>
      replace<EventBatch, [Partial<JournalSummary>]>(
        EventBatch,
        'update',
        ({ journal, count }, original, [change]) => {
          const { earlyInputs = [] } = change;
          const isReturn =
            earlyInputs.length > journal.earlyInputs.length && earlyInputs.at(-1)!.number < count;
          if (!isReturn) original(change);
        },
      ),
    simulation: 'waits',
    hint: 2,
    symptom: /has not taken an input|takes the inputs/,
  },
  'the question of a wait loses its answerers': {
    plant: () =>
      replace<WaitQuestions, unknown[]>(WaitQuestions, 'of', (_, original, args) => ({
        ...(original(...args) as object),
        answerers: [],
      })),
    simulation: 'answerers',
    hint: 4,
    symptom: /who is no answerer/,
  },
  'an early input counts as that of an answerer': {
    plant: () =>
      replace<WaitWriter, [number, object, number]>(
        WaitWriter,
        'earlyInput',
        (_, original, [slot, input, now]) =>
          original(slot, { ...input, sender: { ...CLERK, hasUnknownGroups: false } }, now),
      ),
    simulation: 'answerers',
    hint: 2,
    symptom: /who is no answerer/,
  },
  "an early input forgets that its sender is only the task's requester": {
    plant: () =>
      replace<WaitWriter, [number, { sender?: object }, number]>(
        WaitWriter,
        'earlyInput',
        (_, original, [slot, input, now]) =>
          original(slot, { ...input, sender: { ...input.sender, lacksManage: false } }, now),
      ),
    simulation: 'answerers',
    hint: 2,
    symptom: /who is no answerer/,
  },
  'an answer without a number counts for a later question': {
    plant: () => replace(AskedQuestions, 'requireOnly', () => undefined),
    simulation: 'answerers',
    hint: 1,
    symptom: /answers another question/,
  },
  'the first timer ends the others too': {
    plant: () =>
      replace<EventBatch, [Partial<JournalSummary>]>(EventBatch, 'update', (_, original, [change]) => {
        const untilMs = Math.min(...(change.waits ?? []).map((wait) => wait.untilMs));
        original(
          change.waits ? { ...change, waits: change.waits.map((wait) => ({ ...wait, untilMs })) } : change,
        );
      }),
    simulation: 'waits',
    hint: 2,
    symptom: /ends too early/,
  },
  'a running handler misses the end of a wait': {
    plant: () =>
      replace<WaitEnds, [unknown, unknown, Done<ReadWaitEndsResponse>]>(
        WaitEnds,
        'read',
        (_, original, [claim, request, done]) =>
          original(
            claim,
            request,
            onValue(done, (response: ReadWaitEndsResponse) =>
              done(undefined, { ...response, ends: response.ends.slice(1) }),
            ),
          ),
      ),
    simulation: 'waits',
    hint: 2,
    symptom: /a worker reads the end/,
  },
  'the end of a wait does not continue a suspended task': {
    plant: () => replace(Waits, 'continueRun', () => undefined),
    simulation: 'waits',
    hint: 1,
    symptom: NEVER_ENDS,
  },
  'a task is suspended although one of its waits has ended': {
    plant: () =>
      replace<WaitWriter, [EventBatch]>(WaitWriter, 'addIdle', (_, original, args) => {
        const written = original(...args);
        return args[0].waits.some(({ ended }) => ended) ? { untilMs: 2 ** 42 } : written;
      }),
    simulation: 'waits',
    hint: 1,
    symptom: NEVER_ENDS,
  },
  'the end of a sub-task does not continue its suspended parent': {
    plant: () => replace(SubtaskWaits, 'apply', () => undefined),
    simulation: 'waits',
    hint: 16,
    symptom: NEVER_ENDS,
  },
  'a cleanup is published after a success that it does not name': {
    plant: () =>
      replace(CleanupWriter, 'publish', (_, original, args) => original(...args.with(1, Outcome.failed))),
    simulation: 'waits',
    hint: 1,
    symptom: /its parent has no such outcome/,
  },
  'a cleanup is not published after a cancellation or an expiry': {
    plant: () =>
      replace(CleanupWriter, 'publish', (_, original, args) => {
        if (args[1] !== Outcome.cancelled && args[1] !== Outcome.expired) original(...args);
      }),
    simulation: 'waits',
    hint: 2,
    symptom: /was never published/,
  },
  'a replayed task registers its published cleanup again': {
    plant: () => replace(CleanupWriter, 'has', () => false),
    simulation: 'waits',
    hint: 1,
    symptom: /is published twice|is registered again/,
  },
  'waits are lost in a migration': inMigration(withoutLaterWaits, 6),
  'cleanups are lost in a migration': inMigration(withoutCleanups, 36),
  'waits are lost in a restore': inRestore(withoutLaterWaits, 2),
  'cleanups are lost in a restore': inRestore(withoutCleanups, 1),
};

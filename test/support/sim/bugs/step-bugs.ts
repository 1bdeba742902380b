import { DeliveryWriter } from '../../../../src/broker/owner/delivery/delivery-writer.ts';
import type { DeliveryWriterOptions } from '../../../../src/broker/owner/delivery/delivery-writer.ts';
import { WorkerChooser } from '../../../../src/broker/owner/delivery/worker-chooser.ts';
import type { WholeTask } from '../../../../src/broker/owner/offload/task-contents.ts';
import { EventBatch } from '../../../../src/broker/owner/streams/event-batch.ts';
import { EventWriter } from '../../../../src/broker/owner/streams/event-writer.ts';
import { WaitWriter } from '../../../../src/broker/owner/streams/wait-writer.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import { Waits } from '../../../../src/broker/owner/tasks/waits.ts';
import { QuestionWriter } from '../../../../src/broker/owner/trees/question-writer.ts';
import { EventReader } from '../../../../src/broker/tasks/events.ts';
import type { JournalSummary } from '../../../../src/core/shard/journal-summary.ts';
import { StepReplayCall } from '../../../../src/broker/repair/step-replay.ts';
import { TreeLedger } from '../../../../src/core/shard/tree-ledger.ts';
import type { Done } from '../../../../src/std/done.ts';
import type { SendInputRequest } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { WriteScan } from '../../../../src/wire/native/frames/write-scan.ts';
import type { EventPage } from '../../../../src/wire/native/streams/event-page.ts';
import { decodeEvents } from '../../../../src/wire/native/streams/stream-events.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';
import { acceptFormerHolders } from './stream-bugs.ts';

const NEVER_ENDS = /timed out waiting until all is done/;

/** The bugs, by description. */
export const STEP_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a finished step runs again, because a delivery lacks the last event': {
    plant: () =>
      replace<{ options: DeliveryWriterOptions }, [number]>(
        DeliveryWriter,
        'write',
        ({ options }, original, args) => {
          const stream = options.state.streams.get(args[0]);
          if (!stream || decodeEvents(stream.slice()).at(-1)?.event.case !== 'step') return original(...args);
          stream.count--;
          original(...args);
          return stream.count++;
        },
      ),
    simulation: 'steps',
    hint: 10,
    symptom: /the finished step .* runs again/,
  },
  'a stale worker records a step': {
    plant: () => acceptFormerHolders((request) => request instanceof WriteScan && request.steps.count > 0),
    simulation: 'steps',
    hint: 14,
    symptom: /the stale run/,
  },
  'a late answer goes to the next question': {
    plant: () =>
      replace<Waits, [number, SendInputRequest, number]>(Waits, 'answer', (_, original, [slot, input, now]) =>
        original(slot, { ...input, questionNumber: 0 }, now),
      ),
    simulation: 'steps',
    hint: 2,
    symptom: /answers another question/,
  },
  'an early input is taken twice': {
    plant: () =>
      replace<EventBatch, [Partial<JournalSummary>]>(
        EventBatch,
        'update',
        ({ journal }, original, [change]) => {
          if ((change.earlyInputs?.length ?? Infinity) > journal.earlyInputs.length) original(change);
        },
      ),
    simulation: 'steps',
    hint: 7,
    symptom: /takes the early input/,
  },
  'readers keep the output of a step that was cut off': {
    plant: () =>
      replace<EventWriter, [number]>(
        EventWriter,
        'continuesAttempt',
        (self, _, [slot]) => self.journalOf(slot).hasSteps,
      ),
    simulation: 'steps',
    hint: 1,
    symptom: /readers keep/,
  },
  'omitted chunks count for the step of the first one': {
    plant: () =>
      replace<EventReader, Parameters<EventReader['readHeld']>>(
        EventReader,
        'readHeld',
        (_, original, [claim, after, done, omitOutput]) => {
          const miscount: Done<EventPage> = (...outcome) => {
            for (const { event } of outcome[1]?.events ?? [])
              if (event.case === 'omittedOutput')
                for (const one of event.value.steps) one.step = event.value.steps[0]!.step;
            done(...outcome);
          };
          original(claim, after, miscount, omitOutput);
        },
      ),
    simulation: 'steps',
    hint: 1,
    symptom: /are miscounted/,
  },
  'a sleep ends at once': {
    plant: () =>
      replace(WaitWriter, 'suspension', (_, original, args) => ({
        ...(original(...args) as object),
        untilMs: 0,
      })),
    simulation: 'steps',
    hint: 1,
    symptom: /before the end of its sleep/,
  },
  'a question never times out': {
    plant: () => replace(Waits, 'timeOut', () => undefined),
    simulation: 'steps',
    hint: 1,
    symptom: NEVER_ENDS,
  },
  'a finished step does not renew the attempts': {
    plant: () =>
      replace<EventBatch>(EventBatch, 'addSteps', ({ journal }, original, args) =>
        original(...args.with(3, journal.attemptsAtProgress)),
      ),
    simulation: 'steps',
    hint: 1,
    symptom: /is a dead letter after/,
  },
  'a task with steps goes to an old worker': {
    plant: () => replace(WorkerChooser, 'tiers', () => [undefined]),
    simulation: 'steps',
    hint: 5,
    symptom: /goes to an old worker/,
  },
  'a sealed part is lost in a migration': {
    plant: () =>
      replace<Migrator, [number, WholeTask]>(Migrator, 'move', (_, original, [slot, { entry, extensions }]) =>
        original(slot, {
          entry,
          extensions: extensions && encodeExtensions({ ...decodeExtensions(extensions), sealed: undefined }),
        }),
      ),
    simulation: 'cluster-steps',
    hint: 3,
    symptom: /arrives changed: stream/,
  },
  'a root does not show the question of a descendant': {
    plant: () => replace(QuestionWriter, 'asked', () => undefined),
    simulation: 'steps',
    hint: 4,
    symptom: NEVER_ENDS,
  },
  'a root shows the question of a descendant twice': {
    plant: () =>
      replace(EventWriter, 'subtaskQuestion', (_, original, args) => {
        original(...args);
        original(...args);
      }),
    simulation: 'steps',
    hint: 3,
    symptom: /shows question .* twice/,
  },
  'a root does not close the question of a descendant': {
    plant: () => replace(EventWriter, 'subtaskQuestionClosed', () => undefined),
    simulation: 'steps',
    hint: 3,
    symptom: /has not closed/,
  },
  'a replay from a step keeps the later steps': {
    plant: () =>
      replace<EventWriter, Parameters<EventWriter['restart']>>(
        EventWriter,
        'restart',
        (_, original, [slot, now, discards]) => original(slot, now, discards?.slice(0, 1)),
      ),
    simulation: 'step-replays',
    hint: 1,
    symptom: /is replayed with the discards/,
  },
  'a confirmation applies to a changed journal': {
    plant: () => replace(StepReplayCall, 'isConfirmed', () => true),
    simulation: 'step-replays',
    hint: 1,
    symptom: /twice with one confirmation/,
  },
  'retention deletes a result that a parent needs': {
    plant: () => replace(TreeLedger, 'needsResultOf', () => false),
    simulation: 'steps',
    hint: 5,
    symptom: /while its parent may need it/,
  },
};

/** Checks that the log has what the runs of a task have sent, and nothing from a run that has lost its lease. */
import { equals } from '@bufbuild/protobuf';
import type { StreamWriter } from '../../../../../src/core/shard/task-streams.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, StreamEventSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { leaseOf } from '../../traffic/frames.ts';
import type { Run, StepTask } from '../../traffic/steps/step-task.ts';

/** Checks the next event of a task. Returns the run that has sent the event, if it is from a worker. */
export function checkRunEvent(
  task: StepTask,
  streamEvent: StreamEvent,
  shard: number,
  writer: StreamWriter | undefined,
): Run | undefined {
  const { event } = streamEvent;
  const isSingleWait = event.case === 'question' || (event.case === 'wait' && !event.value.woken);
  const isSuspension = task.replayVersion === 1 ? isSingleWait : event.case === 'suspended';
  const isWritten = ['output', 'step', 'stepPart', 'handOver', 'waitOpened'].includes(event.case!);
  if (!isSuspension && !isWritten) return undefined;
  const number = task.events.length + 1;
  const run = task.runs.findLast(({ delivered }) => {
    const lease = leaseOf(delivered.lease);
    return lease.shard === shard && lease.epoch === writer?.epoch && lease.delivery === writer.delivery;
  });
  if (!run) throw task.violation(`event ${number} is from no run`);
  checkIsCurrent(task, run);
  const sent = run.sent[run.stored];
  const isSent = isSuspension
    ? !sent && (isSingleWait ? event.value.step === run.suspension?.step : !!run.suspension)
    : isSame(streamEvent, sent);
  task.check(isSent, `event ${number} is not the next one that ${run.name} has sent`);
  if (event.case === 'step') checkFirstSuccess(task, event.value.id);
  if (
    isSuspension ||
    event.case === 'waitOpened' ||
    (event.case === 'step' && event.value.state === StepState.SUCCEEDED)
  )
    task.attemptsAtProgress = run.delivered.attempt - 1;
  if (run.stored++ === 0) checkAttemptEvent(task, run);
  run.known = number;
  return run;
}

/** A run that records anything, or completes the task, must know all that other runs have done. */
export function checkIsCurrent(task: StepTask, { name, known }: Run): void {
  const { lastActive, hasSteps } = task;
  // A task has no journal before its first step, and an attempt event discards the output of such runs.
  if (known === 0 && !hasSteps) return;
  task.check(lastActive <= known, `the stale run ${name} is recorded, and does not know event ${lastActive}`);
}

/** Call when all tasks have ended. */
export function checkAcknowledged(task: StepTask): void {
  for (const { name, stored, acknowledged } of task.runs)
    task.check(stored >= acknowledged, `acknowledged events of ${name} are lost`);
}

/** Checks that a worker or a reader has got the events of the log that follow the number `after`. */
export function checkEventsRead(
  task: StepTask,
  after: number,
  events: readonly StreamEvent[],
  withResults: boolean,
): void {
  for (const [index, read] of events.entries()) {
    const stored = task.events[after + index];
    const isWhole = stored && equals(StreamEventSchema, read, withResults ? stored : withoutResult(stored));
    task.check(isWhole === true, `event ${after + index + 1} is read as it was not written`);
  }
}

/** The events that a read one stands for. Checks the counts of omitted chunks. */
export function withOmittedChunks(task: StepTask, read: StreamEvent): StreamEvent[] {
  if (read.event.case !== 'omittedOutput') return [read];
  const { firstNumber, lastNumber, steps } = read.event.value;
  const events = task.events.slice(firstNumber - 1, lastNumber);
  const stored = events.map(({ event }) => (event.case === 'output' ? event.value.step : 'no chunk'));
  const counted = steps.flatMap(({ step, count }) => Array<string>(count).fill(step));
  task.check(stored.sort().join() === counted.sort().join(), `the chunks from ${firstNumber} are miscounted`);
  return events;
}

function checkFirstSuccess(task: StepTask, id: string): void {
  const succeeded = task.events.findIndex(
    ({ event }) =>
      event.case === 'step' && event.value.id === id && event.value.state === StepState.SUCCEEDED,
  );
  task.check(succeeded < 0, `the finished step of event ${succeeded + 1} is recorded again`);
}

/** The delivery tells the SDK whether readers will discard output. */
function checkAttemptEvent(task: StepTask, { name, delivered, known }: Run): void {
  const continues = delivered.task!.continuation?.journal?.continuesAttempt === true;
  const begins = task.events
    .slice(Math.max(known, task.lastActive))
    .some(({ event }) => event.case === 'attempt');
  const problem = continues ? 'continues an attempt, and has an' : 'begins an attempt, and has no';
  task.check(continues !== begins, `${name} ${problem} attempt event`);
}

/** The broker adds the time to a step and to a wait. */
function isSame(stored: StreamEvent, sent: StreamEvent | undefined): boolean {
  const { event } = stored;
  const untimed =
    event.case === 'step' || event.case === 'waitOpened'
      ? { ...event, value: { ...event.value, atMs: 0n } }
      : event;
  return sent !== undefined && equals(StreamEventSchema, { ...stored, event: untimed } as StreamEvent, sent);
}

function withoutResult(stored: StreamEvent): StreamEvent {
  const { event } = stored;
  if (event.case !== 'step' && event.case !== 'stepPart') return stored;
  return {
    ...stored,
    event: { ...event, value: { ...event.value, result: new Uint8Array(0) } },
  } as StreamEvent;
}

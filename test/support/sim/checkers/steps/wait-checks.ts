/** Checks that questions, inputs and sleeps belong together. */
import { State } from '../../../../../src/core/shard/task-table.ts';
import type { Question, StreamEvent, Wait } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { contentText } from '../../../clients/event-text.ts';
import type { Run, StepTask } from '../../traffic/steps/step-task.ts';

/** How a caller answers the question with this text. The text of an input with a name is that name. */
export function answerTo(question: string, inputName: string): string {
  return inputName || `yes to ${question}`;
}

/** Checks the next event of a task, which has this `State` before the event. `run` has sent the event. */
export function checkWaitEvent(
  task: StepTask,
  { event }: StreamEvent,
  run: Run | undefined,
  state: number,
): void {
  const last = task.events[task.lastActive - 1]?.event;
  const open = state === State.suspended && last?.case === 'question' ? last.value : undefined;
  if (event.case === 'input' || event.case === 'earlyInput') checkNewId(task, event.value);
  if (event.case === 'input') checkAnswer(task, event.value, open);
  else if (event.case === 'earlyInput')
    task.check(event.value.name !== open?.inputName, 'an input is kept, although the task waits for it');
  else if (event.case === 'question') checkQuestion(task, event.value, run!);
  else if (event.case === 'wait' && run) checkWait(task, event.value, run);
  else if (event.case === 'wait') {
    const sleeps = last?.case === 'wait' && !last.value.woken && last.value.step === event.value.step;
    task.check(sleeps && last.value.inputNumber === 0, 'is woken, and does not sleep');
    task.check(task.wakes-- > 0, 'is woken more often than callers have asked for');
  }
}

/** Call when all tasks have ended. */
export function checkAcknowledgedInputs(task: StepTask): void {
  for (const [id, number] of task.inputs)
    task.check(inputIn(task.events[number - 1])?.id === id, `the input ${id}, event ${number}, is lost`);
}

/** Call before the log has this input. */
export function checkNewId(task: StepTask, { id, timedOut }: Input): void {
  const isKnown = !timedOut && task.events.some((event) => inputIn(event)?.id === id);
  task.check(!isKnown, `the input ${id} is stored twice`);
}

function checkAnswer(task: StepTask, { content, timedOut, atMs }: Input, open: Question | undefined): void {
  if (!open) throw task.violation('an input answers no question');
  const { timeoutAtMs } = open;
  if (timedOut) return task.check(timeoutAtMs > 0n && atMs >= timeoutAtMs, 'a question times out too early');
  const [text, question] = [contentText(content), contentText(open.content)];
  task.check(
    text === answerTo(question, open.inputName),
    `"${text}" answers another question, "${question}"`,
  );
}

function checkQuestion(task: StepTask, question: Question, { name, suspension }: Run): void {
  const { content, inputName, atMs, timeoutAtMs } = question;
  const { timeoutMs = 0 } = suspension!;
  const isSame =
    contentText(content) === suspension!.question!.value &&
    inputName === suspension!.inputName &&
    timeoutAtMs === (timeoutMs > 0 ? atMs + BigInt(timeoutMs) : 0n);
  task.check(isSame, `the question of ${name} has changed`);
  const early = oldestUntaken(task, inputName);
  task.check(early === 0, `waits for an input, and has not taken the early input ${early}`);
}

function checkWait(task: StepTask, { atMs, untilMs, inputNumber }: Wait, { name, suspension }: Run): void {
  const { sleepMs, inputName = '' } = suspension!;
  task.check(untilMs === atMs + BigInt(sleepMs ?? 0), `the sleep of ${name} has changed`);
  const early = oldestUntaken(task, inputName);
  const isRight = inputNumber === early && (early > 0 || sleepMs !== undefined);
  task.check(isRight, `${name} takes the early input ${inputNumber}, and not ${early}`);
}

/** The number of the oldest early input with this name that no wait has taken; 0 if there is none. */
function oldestUntaken({ events }: StepTask, name: string): number {
  const taken = new Set(events.map(({ event }) => (event.case === 'wait' ? event.value.inputNumber : 0)));
  const isUntaken = ({ event }: StreamEvent, index: number): boolean =>
    event.case === 'earlyInput' && event.value.name === name && !taken.has(index + 1);
  return events.findIndex(isUntaken) + 1;
}

/** The input of an event, if it has one. */
export function inputIn(streamEvent: StreamEvent | undefined): Input | undefined {
  const { event } = streamEvent ?? {};
  return event?.case === 'input' || event?.case === 'earlyInput' ? event.value : undefined;
}

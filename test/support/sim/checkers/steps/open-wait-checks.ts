/** Checks the waits of replay version 2, of which a task may have several, also while it runs. */
import type { ReadWaitEndsResponse } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Question, StreamEvent, WaitEnded } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd, WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { contentText } from '../../../clients/event-text.ts';
import type { KnownWait } from '../../traffic/steps/journal-view.ts';
import { openWaitsIn, waitsIn } from '../../traffic/steps/journal-view.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';
import { checkSender } from './answerer-checks.ts';
import { answerTo, checkNewId, inputIn } from './wait-checks.ts';

/** Checks the next event of a task. */
export function checkOpenWaitEvent(task: StepTask, { event }: StreamEvent): void {
  if (event.case === 'input' || event.case === 'earlyInput') checkNewId(task, event.value);
  if (event.case === 'input')
    task.check(task.shownQuestion > 0, 'an input answers no question that readers see');
  else if (event.case === 'question') checkQuestion(task, event.value);
  else if (event.case === 'waitEnded') checkEnd(task, event.value);
}

/** Call after the events of one log record. */
export function checkInputsAreTaken(task: StepTask): void {
  for (const { opened } of openWaitsIn(task.events)) {
    const isWaiting = opened.kind !== WaitKind.TAKE && untaken(task, opened.inputName).length === 0;
    task.check(isWaiting, `the wait ${opened.id} has not taken an input that has arrived`);
  }
}

/** Checks what a running handler learns about these waits. */
export function checkEndsRead(
  task: StepTask,
  ids: readonly string[],
  { ends, lastNumber }: ReadWaitEndsResponse,
): void {
  task.check(lastNumber <= task.events.length, 'a worker learns of an event that is not stored');
  const waits = waitsIn(task.events.slice(0, lastNumber));
  const describe = (ended: WaitEnded | undefined): string =>
    ended ? `${ended.end} ${ended.inputNumbers.join()}` : 'none';
  for (const id of ids) {
    const [read, stored] = [ends.find((end) => end.id === id), waits.get(id)?.ended].map(describe);
    task.check(read === stored, `a worker reads the end "${read}" of ${id}, and not "${stored}"`);
  }
}

function checkQuestion(task: StepTask, { step, content, openedNumber, repeated }: Question): void {
  const { opened } = openWaitsIn(task.events).find(({ number }) => number === openedNumber) ?? {};
  const isSame = opened?.id === step && contentText(opened.question) === contentText(content);
  task.check(isSame, `shows the question ${step}, which no open wait has`);
  const wasShown = task.events.some(
    ({ event }) => event.case === 'question' && event.value.openedNumber === openedNumber,
  );
  task.check(repeated === wasShown, `is wrong about whether the question ${step} is repeated`);
}

function checkEnd(task: StepTask, { id, end, atMs, inputNumbers }: WaitEnded): void {
  const wait = waitsIn(task.events).get(id);
  if (!wait) throw task.violation(`the wait ${id} ends, and was not opened`);
  const shown = task.events[task.shownQuestion - 1]?.event;
  task.check(
    shown?.case !== 'question' || shown.value.step !== id,
    `readers still see the question of ${id}`,
  );
  // The replay of a dead letter withdraws its questions.
  if (end === WaitEnd.WITHDRAWN)
    return task.check(
      task.withdrawn.has(id) || (task.hasEnded && !wait.ended),
      `the awaited ${id} is withdrawn`,
    );
  task.check(!wait.ended, `the wait ${id} ends twice`);
  const { atMs: openedAtMs, durationMs } = wait.opened;
  if (end === WaitEnd.INPUT) checkInputs(task, wait, inputNumbers);
  else if (end === WaitEnd.WOKEN)
    task.check(task.wakes-- > 0, 'is woken more often than callers have asked for');
  else
    task.check(durationMs !== undefined && atMs >= openedAtMs + durationMs, `the wait ${id} ends too early`);
}

function checkInputs(task: StepTask, { opened }: KnownWait, numbers: readonly number[]): void {
  const { id, kind, question, inputName } = opened;
  for (const number of numbers) checkSender(task, inputIn(task.events[number - 1]));
  if (kind === WaitKind.ASK) {
    const text = contentText(inputIn(task.events[numbers[0]! - 1])?.content);
    return task.check(
      text === answerTo(contentText(question), ''),
      `"${text}" answers another question, ${id}`,
    );
  }
  const due = untaken(task, inputName).slice(0, kind === WaitKind.TAKE ? undefined : 1);
  task.check(
    numbers.join() === due.join(),
    `${id} takes the inputs [${numbers.join()}], and not [${due.join()}]`,
  );
}

/** The numbers of the inputs with this name that no wait has. An answer by number has the name only as its text. */
function untaken({ events }: StepTask, name: string): number[] {
  if (name === '') return [];
  const taken = [...waitsIn(events).values()].flatMap(({ ended }) => ended?.inputNumbers ?? []);
  return events.flatMap((event, index) =>
    contentText(inputIn(event)?.content) === name && !taken.includes(index + 1) ? [index + 1] : [],
  );
}

/** The waits of a task whose journal has a header. See `agenthub.v1.WaitSummary`. */
import type { Sender } from '../answerers.ts';
import { mayAnswer } from '../answerers.ts';

/** An input with a name, for which the task has not waited yet. */
export interface EarlyInput {
  readonly name: string;
  /** Its idempotency key and its event number. */
  readonly id: string;
  readonly number: number;
  /** Unset if the sender is unknown. */
  readonly sender?: Sender | undefined;
  /** Whether the wait that has taken it reads its text as JSON. */
  readonly isJson?: boolean;
}

/** What a handler waits for. */
export type WaitKind = 'ask' | 'receive' | 'sleep' | 'take' | 'retry';

/** Why a wait has ended. */
export type WaitEnd = 'input' | 'elapsed' | 'woken' | 'withdrawn';

/** The end of a wait, with its event number and the inputs that it has taken. */
export interface WaitOutcome {
  readonly end: WaitEnd;
  readonly number: number;
  readonly inputs: readonly EarlyInput[];
}

/** A wait that is open, or whose outcome the handler may not have got. */
export interface TaskWait {
  readonly id: string;
  readonly kind: WaitKind;
  readonly inputName: string;
  /** Whose inputs it accepts. Unset if it accepts all. */
  readonly answerers?: readonly string[] | undefined;
  /** The number of the event that has opened it. */
  readonly number: number;
  /** Unix milliseconds at which it ends by itself, or `Infinity`. */
  readonly untilMs: number;
  /** The numbers of the events that have shown it as a question. */
  readonly questionNumbers: readonly number[];
  /** Whether it is the task's open question, as readers see it. */
  readonly isShown: boolean;
  /** For a question: how many timers of the task have ended since it was opened. */
  readonly timersSince: number;
  readonly ended?: WaitOutcome | undefined;
}

interface WithWaits {
  readonly waits?: readonly TaskWait[] | undefined;
}

/** A wait remembers so many of its first question events, and as many of its last ones. */
const KEPT_QUESTION_NUMBERS = 8;
/** An estimate of the encoded numbers of a wait. */
const WAIT_BYTES = 32;

/** Whether the wait has not ended. */
export function isOpen({ ended }: TaskWait): boolean {
  return ended === undefined;
}

/** Whether the wait has a question. */
export function isQuestion({ kind }: TaskWait): boolean {
  return kind === 'ask' || kind === 'receive';
}

/** The waits that have not ended, oldest first. */
export function openWaits({ waits = [] }: WithWaits): TaskWait[] {
  return waits.filter(isOpen);
}

/** The wait whose question readers see. */
export function shownWait({ waits }: WithWaits): TaskWait | undefined {
  return waits?.find(({ isShown }) => isShown);
}

/** The number by which readers know the question of a wait. */
export function shownNumberOf({ questionNumbers, number }: TaskWait): number {
  return questionNumbers.at(-1) ?? number;
}

/** The task's only open wait, if that is a question for a person which readers have not seen. */
export function loneUnseenAsk(journal: WithWaits): TaskWait | undefined {
  const [wait, other] = openWaits(journal);
  return wait?.kind === 'ask' && wait.questionNumbers.length === 0 && !other ? wait : undefined;
}

/** When the next open wait ends by itself, in Unix milliseconds; otherwise `Infinity`. */
export function nextTimeOf(journal: WithWaits): number {
  return openWaits(journal).reduce((time, { untilMs }) => Math.min(time, untilMs), Infinity);
}

/** The sleep or the retry delay that ends first. */
export function earliestTimer(waits: readonly TaskWait[]): TaskWait | undefined {
  const timers = waits.filter(({ kind }) => kind === 'sleep' || kind === 'retry');
  return timers.sort((a, b) => a.untilMs - b.untilMs)[0];
}

/**
 * Chooses the question of a suspension among open waits. Questions for people precede named inputs, and those that were
 * opened together are shown one after the other. A question that was opened later replaces the shown one, which may have
 * lost a race that the broker can't see. So may a question that was open when a timer ended.
 */
export function questionToShow(waits: readonly TaskWait[]): TaskWait | undefined {
  const asks = waits.filter(({ kind }) => kind === 'ask');
  const candidates = asks.length > 0 ? asks : waits.filter(isQuestion);
  const shown = shownWait({ waits: candidates });
  const shownSince = shown?.questionNumbers.at(-1) ?? 0;
  const [unseen] = candidates
    .filter((wait) => wait.questionNumbers.length === 0 && wait.number > shownSince)
    .sort((a, b) => a.timersSince - b.timersSince);
  return unseen ?? shown ?? candidates.at(-1);
}

/** The waits after the event with this number has shown the question of one of them. */
export function withShown(waits: readonly TaskWait[], shown: TaskWait, number: number): TaskWait[] {
  const questionNumbers = [...shown.questionNumbers, number];
  if (questionNumbers.length > 2 * KEPT_QUESTION_NUMBERS) questionNumbers.splice(KEPT_QUESTION_NUMBERS, 1);
  return waits.map((wait) =>
    wait === shown ? { ...wait, questionNumbers, isShown: true } : { ...wait, isShown: false },
  );
}

/** The waits after a timer has ended. */
export function afterTimer(waits: readonly TaskWait[]): TaskWait[] {
  return waits.map((wait) => (isQuestion(wait) ? { ...wait, timersSince: wait.timersSince + 1 } : wait));
}

/** The open waits that an input may be meant for. The input is ambiguous if there are several. */
export function waitsForInput(
  journal: WithWaits,
  name: string,
  questionNumber: number,
  sender?: Sender,
): TaskWait[] {
  const questions = openWaits(journal).filter(isQuestion);
  if (name !== '') {
    const named = questions.filter(({ inputName }) => inputName === name);
    const allowed = named.find(({ answerers }) => mayAnswer(answerers, sender));
    return allowed ? [allowed] : named.slice(0, 1);
  }
  if (questionNumber !== 0)
    return questions.filter((wait) => [wait.number, ...wait.questionNumbers].includes(questionNumber));
  const seen = questions.filter((wait) => wait.isShown || (wait.kind === 'ask' && wait.questionNumbers[0]));
  return seen.length > 0 ? seen : questions.filter(({ kind }) => kind === 'ask');
}

/**
 * Drops the waits whose ends the worker has read. A withdrawal returns the named inputs of a wait, so such a wait stays
 * until another one is opened with its name.
 */
export function withoutPassed(
  waits: readonly TaskWait[],
  readNumber: number,
  openedName: string,
): TaskWait[] {
  return waits.filter(({ ended, inputName }) => {
    if (!ended || ended.number > readNumber) return true;
    return ended.inputs.length > 0 && inputName !== '' && inputName !== openedName;
  });
}

/** The approximate size of the encoded waits. */
export function waitBytes(waits: readonly TaskWait[]): number {
  const textOf = ({ id, inputName, answerers = [], ended }: TaskWait): string =>
    id +
    inputName +
    answerers.join(', ') +
    (ended?.inputs.map((input) => input.id + input.name).join('') ?? '');
  return waits.reduce((sum, wait) => sum + WAIT_BYTES + Buffer.byteLength(textOf(wait)), 0);
}

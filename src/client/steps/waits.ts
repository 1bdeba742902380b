/** `context.ask`, `context.receive`, `context.sleep` and `context.takeInputs`. */
import { messageOf } from '../../std/errors.ts';
import { MAX_WAIT_MS } from '../../wire/native/streams/step-events.ts';
import {
  checkOptionNames,
  checkSignal,
  invalidField,
  optionNames,
  requiredName,
  shortName,
} from '../base/checks.ts';
import { encodeContent } from '../values/content.ts';
import { wellFormed } from '../values/payload.ts';
import { checkSchema } from '../values/schema.ts';
import type { AskOptions, SleepOptions, TakeOptions } from './context.ts';
import type { Run } from './run.ts';
import type { Scope } from './scope.ts';
import { questionIdOf } from './step-ids.ts';
import { checkedAnswerers } from './waits/answerers.ts';
import type { GivenWait } from './waits/given-wait.ts';
import { outcomeOfWait, withdrawIfOutdated } from './waits/wait-outcome.ts';

const ASK_OPTION_NAMES = optionNames<AskOptions>({
  answer: true,
  answerers: true,
  timeoutMs: true,
  signal: true,
});
const SLEEP_OPTION_NAMES = optionNames<SleepOptions>({ key: true, signal: true });
const TAKE_OPTION_NAMES = optionNames<TakeOptions>({ answer: true, answerers: true });

/** See `TaskContext.ask`. */
export function ask(run: Run, question: unknown, options: AskOptions): Promise<unknown> {
  return wait(run, 'ask', ({ ids }) => {
    const terms = termsOf(options);
    const content = encodeContent(wellFormed(question), 'question');
    return { ...terms, id: ids.ask(content), questionId: questionIdOf(content), question, content };
  });
}

/** See `TaskContext.receive`. */
export function receive(run: Run, name: string, options: AskOptions): Promise<unknown> {
  return wait(run, 'receive', ({ ids }) => ({
    ...termsOf(options),
    id: ids.receive(requiredName(name, 'name')),
    name,
    question: `Waiting for the input "${name}"`,
  }));
}

/** See `TaskContext.sleep`. */
export function sleep(run: Run, ms: number, options: SleepOptions): Promise<unknown> {
  return wait(run, 'sleep', ({ ids }) => {
    checkOptionNames(options, SLEEP_OPTION_NAMES);
    checkSignal(options.signal, 'signal');
    const key = shortName(options.key ?? '', 'key');
    return { ms: waitMs(ms, 'ms'), id: ids.sleep(key), key, signal: options.signal };
  });
}

/** See `TaskContext.takeInputs`. */
export function takeInputs(run: Run, name: string, options: TakeOptions): Promise<unknown> {
  return wait(run, 'takeInputs', ({ ids }) => {
    checkOptionNames(options, TAKE_OPTION_NAMES);
    checkSchema(options.answer, 'answer');
    return {
      ...senderTermsOf(options),
      id: ids.take(requiredName(name, 'name')),
      name,
      answer: options.answer,
    };
  });
}

function wait(
  run: Run,
  method: GivenWait['method'],
  fieldsOf: (scope: Scope) => Partial<GivenWait> & Pick<GivenWait, 'id'>,
): Promise<unknown> {
  const validate = (scope: Scope): GivenWait => {
    const given = { method, name: '', key: '', ...fieldsOf(scope) };
    withdrawIfOutdated(run, given);
    return given;
  };
  return run.call(method, validate, outcomeOfWait);
}

function termsOf(options: AskOptions): Partial<GivenWait> {
  checkOptionNames(options, ASK_OPTION_NAMES);
  const { answer, timeoutMs = Infinity, signal } = options;
  checkSchema(answer, 'answer');
  checkSignal(signal, 'signal');
  return {
    ...senderTermsOf(options),
    answer,
    ms: timeoutMs === Infinity ? undefined : waitMs(timeoutMs, 'timeoutMs'),
    signal,
  };
}

function senderTermsOf({ answerers }: TakeOptions): Partial<GivenWait> {
  return { answerers: answerers === undefined ? undefined : checkedAnswerers(answerers) };
}

/** The time until a date may be negative. */
function waitMs(ms: number, field: string): number {
  if (typeof ms !== 'number' || !(ms <= MAX_WAIT_MS))
    throw invalidField(field, `must be milliseconds, at most ten years, not ${messageOf(ms)}`);
  return Math.max(0, Math.ceil(ms));
}

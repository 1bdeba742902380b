/** `context.ask`, `context.receive` and `context.sleep`. */
import { HubError, messageOf } from '../../std/errors.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { MAX_SCHEMA_BYTES, MAX_WAIT_MS } from '../../wire/native/streams/step-events.ts';
import { checkOptionNames, checkTimeout, invalidField, optionNames } from '../checks.ts';
import { AnswerTimeout, TaskSuspended } from '../failures.ts';
import { encodeContent } from '../values/content.ts';
import { checkSchema, jsonSchemaText } from '../values/schema.ts';
import { describeIssues } from '../values/schema-issues.ts';
import type { AskOptions, SleepOptions } from './context.ts';
import type { Run } from './run.ts';
import type { Scope } from './scope.ts';
import { parseContent, requiredName, shortName } from './values.ts';

const ASK_OPTION_NAMES = optionNames<AskOptions>({ answer: true, timeoutMs: true });
const SLEEP_OPTION_NAMES = optionNames<SleepOptions>({ key: true });

interface Question {
  readonly step: string;
  readonly content: unknown;
  readonly inputName: string;
}

/** See `TaskContext.ask`. */
export function ask(run: Run, question: unknown, options: AskOptions): Promise<unknown> {
  return wait(run, 'ask', (scope) => {
    const step = scope.ids.ask(encodeContent(question, 'question'));
    return answerTo(run, scope, { step, content: question, inputName: '' }, options);
  });
}

/** See `TaskContext.receive`. */
export function receive(run: Run, name: string, options: AskOptions): Promise<unknown> {
  return wait(run, 'receive', (scope) => {
    const step = scope.ids.receive(requiredName(name, 'name'));
    const content = `Waiting for the input "${name}"`;
    return answerTo(run, scope, { step, content, inputName: name }, options);
  });
}

/** See `TaskContext.sleep`. */
export function sleep(run: Run, ms: number, options: SleepOptions): Promise<void> {
  return wait(run, 'sleep', async (scope) => {
    checkOptionNames(options, SLEEP_OPTION_NAMES);
    // The time until a date may be negative.
    const sleepMs = waitMs(ms, 'ms', 0);
    const step = scope.ids.sleep(shortName(options.key ?? '', 'key'));
    if (run.journal.sleeps.has(step)) return pass(run, step);
    return suspend(run, scope, step, () => ({ question: undefined, state: undefined, sleepMs }));
  });
}

/** A wait lets the running steps finish first, so a wait inside a step would never begin. */
export function waitInStepError(method: string): HubError {
  const advice = 'call it in the handler, between steps';
  return new HubError('invalid', `${method}() can't be called inside a step; ${advice}`);
}

function wait<T>(run: Run, method: string, work: (scope: Scope) => Promise<T>): Promise<T> {
  return run.call(method, (scope) => {
    if (scope.depth > 0) throw waitInStepError(method);
    return work(scope);
  });
}

async function answerTo(run: Run, scope: Scope, question: Question, options: AskOptions): Promise<unknown> {
  checkOptionNames(options, ASK_OPTION_NAMES);
  checkSchema(options.answer, 'answer');
  checkTimeout(options.timeoutMs, 'timeoutMs');
  const { step, content, inputName } = question;
  const { answer, timeoutMs = Infinity } = options;
  const input = run.journal.answers.get(step);
  if (input?.timedOut) {
    await pass(run, step);
    const error = new AnswerTimeout(
      inputName === ''
        ? 'the question was not answered in time'
        : `the input ${JSON.stringify(inputName)} has not arrived in time`,
    );
    scope.timedOut({ id: step, name: '', key: '' }, error, step !== run.journal.lastId);
    throw error;
  }
  if (input !== undefined) {
    const validation = await parseContent(input.content, answer);
    if (!validation.issues) return pass(run, step).then(() => validation.value);
    const { taskId: task, mailbox } = run.host;
    run.deps.logger.warn(
      { task, mailbox, reason: describeIssues(validation.issues) },
      'an answer does not match its schema, so the question is asked again',
    );
  }
  return suspend(run, scope, step, () => {
    const schema = jsonSchemaText(answer, 'input', 'answer');
    if (Buffer.byteLength(schema) > MAX_SCHEMA_BYTES)
      throw invalidField('answer', `must have at most ${MAX_SCHEMA_BYTES} bytes as a JSON Schema`);
    return {
      ...run.deps.session.writes.encodeSuspension(content, undefined, schema),
      inputName,
      // For the broker, 0 means no limit.
      timeoutMs: timeoutMs === Infinity ? 0 : waitMs(timeoutMs, 'timeoutMs', 1),
    };
  });
}

/** Passes a recorded wait. */
async function pass(run: Run, step: string): Promise<void> {
  if (run.endsMuting(step, true)) await run.unmute();
}

async function suspend(run: Run, scope: Scope, step: string, encode: () => Suspension): Promise<never> {
  if (run.endsMuting(step, false)) await run.unmute();
  run.checkCanBegin(scope);
  run.host.suspend({ ...encode(), step });
  throw new TaskSuspended();
}

function waitMs(ms: number, field: string, min: number): number {
  if (typeof ms !== 'number' || !(ms <= MAX_WAIT_MS))
    throw invalidField(field, `must be milliseconds, at most ten years, not ${messageOf(ms)}`);
  return Math.max(min, Math.ceil(ms));
}

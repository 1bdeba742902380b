/** The arguments of a wait, and its errors. */
import { HubError } from '../../../std/errors.ts';
import type { Input as WireInput } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { ContentValue } from '../../../wire/native/frames/client-batch.ts';
import { AnswerTimeout } from '../../tasks/failures.ts';
import { answerSchemaText } from '../../values/answer-schema.ts';
import type { Issue, Schema } from '../../values/schema.ts';
import { describeIssues, describeRule } from '../../values/schema-issues.ts';
import type { CallName } from '../call-name.ts';
import type { Run } from '../run.ts';

/** A validated call of a wait. */
export interface GivenWait extends CallName {
  readonly method: 'ask' | 'receive' | 'sleep' | 'takeInputs';
  readonly question?: unknown;
  readonly answer?: Schema | undefined;
  readonly answerers?: string[] | undefined;
  /** Milliseconds until it ends by itself. */
  readonly ms?: number | undefined;
}

/** Encodes the question and its schema. Recorded waits skip this, because it is slow. @throws HubError `invalid` */
export function encodeQuestion(
  run: Run,
  { question, answer }: GivenWait,
): { question: ContentValue; schema: string } {
  const schema = answerSchemaText(answer);
  return {
    question: run.deps.session.writes.encodeSuspension(question, undefined, schema).question!,
    schema,
  };
}

/** The error of a question whose time has passed. */
export function timeoutError({ name }: GivenWait): AnswerTimeout {
  return new AnswerTimeout(
    name === ''
      ? 'the question was not answered in time'
      : `the input ${JSON.stringify(name)} has not arrived in time`,
  );
}

/** The error of a wait whose signal was aborted. */
export function cancellationError({ method }: GivenWait, signal: AbortSignal): HubError {
  return new HubError('cancelled', `${method}() was aborted`, { cause: signal.reason as unknown });
}

/** Logs an input that the handler's schema refuses, and records a warning without its value. */
export function reportRefused(
  { host, deps, recorder }: Run,
  { method, name }: GivenWait,
  { answeredBy, atMs }: WireInput,
  issues: readonly Issue[],
): void {
  const what = name === '' ? 'answer' : `input ${JSON.stringify(name)}`;
  const sender = answeredBy
    ? `${answeredBy} at ${new Date(Number(atMs)).toISOString()}`
    : 'an unknown sender';
  recorder.warn({
    kind: 'input',
    message: `the ${what} from ${sender} does not count, because the handler's type refuses it (${describeRule(issues)}); see the worker's log`,
  });
  deps.logger.warn(
    { task: host.taskId, mailbox: host.mailbox, reason: describeIssues(issues) },
    method === 'takeInputs'
      ? 'an input does not match its schema, so it is skipped'
      : 'an answer does not match its schema, so it does not count',
  );
}

/** What the waits of both replay versions share. */
import { HubError } from '../../../std/errors.ts';
import type { Input as WireInput } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from '../../../wire/native/frames/client-batch.ts';
import { AnswerTimeout } from '../../failures.ts';
import { answerSchemaText } from '../../values/answer-schema.ts';
import { Input } from '../../values/content.ts';
import type { Issue, Schema } from '../../values/schema.ts';
import { describeIssues } from '../../values/schema-issues.ts';
import type { CallName } from '../blame.ts';
import type { Answered } from '../context.ts';
import type { Run } from '../run.ts';

/** A validated call of a wait. */
export interface GivenWait extends CallName {
  readonly method: 'ask' | 'receive' | 'sleep' | 'takeInputs';
  readonly question?: unknown;
  readonly answer?: Schema | undefined;
  readonly answerers?: string[] | undefined;
  readonly withSender?: boolean | undefined;
  /** Milliseconds until it ends by itself. */
  readonly ms?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Encodes the question and its schema. Recorded waits skip this, because it is slow. @throws HubError `invalid` */
export function encodeQuestion(run: Run, { question, answer }: GivenWait): Suspension {
  const schema = answerSchemaText(answer);
  return run.deps.session.writes.encodeSuspension(question, undefined, schema);
}

/** What the handler gets for an input with this value. */
export function returnedFor({ withSender }: GivenWait, value: unknown, input: WireInput): unknown {
  if (!withSender) return value;
  const { answeredBy, onBehalfOf, atMs } = new Input(input);
  return { value, answeredBy, onBehalfOf, atMs } satisfies Answered;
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

/** Logs an input that the handler's schema refuses. */
export function logRefused({ host, deps }: Run, { method }: GivenWait, issues: readonly Issue[]): void {
  deps.logger.warn(
    { task: host.taskId, mailbox: host.mailbox, reason: describeIssues(issues) },
    method === 'takeInputs'
      ? 'an input does not match its schema, so it is skipped'
      : 'an answer does not match its schema, so the question is asked again',
  );
}

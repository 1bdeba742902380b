/** What a tool tells the model about a task that has ended, or has asked a question. */
import type { CallToolResult, ContentBlock } from '@modelcontextprotocol/server';
import { TaskFailedError } from '../../../client/tasks/failures.ts';
import type { StreamEvent, TaskResult } from '../../../client/index.ts';
import { stringifyJson } from '../../../client/values/json.ts';
import { unless } from '../../../std/errors.ts';
import { printableJson } from '../../../std/terminal.ts';
import type { BrokerClient } from '../broker-client.ts';
import { approvalAdvice, callOf, getResult } from './advice.ts';
import type { PageRequest } from './content.ts';
import { blocksOfParts, blocksOfUpload, message } from './content.ts';
import { textPart } from './parts.ts';
import { outputBefore, wholeOutput } from './task-output.ts';
import { unreadableQuestion } from '../tasks/answers.ts';
import type { Question } from '../tasks/task-runner.ts';

/** The broker fails a task whose result is too large to keep, and sends the result with this error. */
const TOO_LARGE_TO_KEEP = /^its result has \d+ bytes, and at most \d+ can be kept/;

/** How a reply reads the output of its task. */
export interface OutputSource {
  readonly broker: BrokerClient;
  readonly signal: AbortSignal;
}

/** The answer of a task: its result or, if that is empty, its streamed output. A failed task is an error. */
export async function answerReply(
  result: TaskResult,
  offset: number,
  source: OutputSource,
): Promise<CallToolResult> {
  const { taskId: id, mailbox, outcome, error, size } = result;
  const hasFailed =
    !['succeeded', 'delivered'].includes(outcome) && !(TOO_LARGE_TO_KEEP.test(error) && size > 0);
  const page = { id, mailbox, offset, isQuoted: hasFailed };
  if (outcome === 'succeeded' && size === 0) return { content: await streamedAnswer(page, source) };
  const content = result.uploaded ? await blocksOfUpload(result, page) : blocksOfParts([result], page);
  if (!hasFailed) return { content };
  const failure = message(new TaskFailedError(result).message).content;
  return { content: size === 0 ? failure : [...failure, ...content], isError: true };
}

/** The question of a task, the output that has led to it, and how it gets an answer. */
export async function questionReply(
  question: Question,
  needsPerson: boolean,
  offset: number,
  source: OutputSource,
): Promise<CallToolResult> {
  const { id, mailbox, number, content, subtask, schema, timeoutAtMs } = question;
  if (content === undefined) throw unreadableQuestion(question);
  const page = { id, mailbox, offset, isQuoted: true };
  const output = await outputBefore(number, eventsOf(page, source));
  const advice = nextAction(question, needsPerson);
  if (timeoutAtMs) advice.push(`The question times out at ${new Date(timeoutAtMs).toISOString()}.`);
  if (schema && !question.excludesCaller)
    advice.push(`The answer must match this JSON Schema: ${printableJson(stringifyJson(schema, 'schema'))}`);
  const asker = subtask ? ` of its sub-task for ${subtask.mailbox}` : '';
  // The question is first, so that long output can't push it off the page.
  const parts =
    output.length === 0 ? [content] : [content, textPart('[Output before the question:]'), ...output];
  const asked = parts.filter(({ payload }) => payload.length > 0);
  return {
    content: [
      ...message(`Task ${id} waits for the answer to a question${asker}:`).content,
      ...blocksOfParts(asked, page),
      ...message(...advice).content,
    ],
  };
}

function nextAction(question: Question, needsPerson: boolean): string[] {
  const { id, mailbox, number, answerers = [], excludesCaller } = question;
  if (excludesCaller) {
    const who =
      answerers.length > 0
        ? `its answerers are ${answerers.join(', ')}. Unless they name the requester, answering also needs`
        : 'answering needs';
    return [
      `You may not answer this question: ${who} the permission manage on ${mailbox}.`,
      `Tell the user that the task waits for such a person. Later, call ${getResult(question)}.`,
    ];
  }
  if (needsPerson) return approvalAdvice(question, number);
  return [
    `To continue the task, call ${callOf('answer_question', { task_id: id, question: number })} and the answer. Ask the user if you don't know it. If the question asks for an approval, only the user may decide.`,
  ];
}

async function streamedAnswer(page: PageRequest, source: OutputSource): Promise<ContentBlock[]> {
  const output = await unless(['not_found'], wholeOutput(eventsOf(page, source)));
  if (output !== undefined) return output.length === 0 ? message('').content : blocksOfParts(output, page);
  return message(
    `Task ${page.id} has succeeded without a result. If it has streamed output, that is not stored.`,
  ).content;
}

function eventsOf(
  { id, mailbox }: PageRequest,
  { broker, signal }: OutputSource,
): AsyncIterable<StreamEvent> {
  return broker.events({ id, mailbox }, { signal });
}

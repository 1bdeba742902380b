/** The form in which a person decides about an approval, and the answer that the decision becomes. */
import { hash } from 'node:crypto';
import type { ElicitRequestFormParams } from '@modelcontextprotocol/server';
import { z } from 'zod';
import { toolCallIn } from '../../../client/chat/decision.ts';
import type { OpenQuestion } from '../../../client/index.ts';
import { stringifyJson } from '../../../client/values/json.ts';
import { invalid } from '../../../std/errors.ts';
import { parseExactly } from '../../../std/exact-json.ts';
import { unescapeUnicode } from '../../../std/json-escapes.ts';
import { printableJson } from '../../../std/terminal.ts';
import { quotation } from '../replies/content.ts';
import type { Question } from '../tasks/task-runner.ts';
import { shapeOfDecision } from './approval.ts';

const STATE = z.object({
  mailbox: z.string(),
  id: z.string(),
  number: z.int().min(1),
  digest: z.string(),
  /** How many forms the tool call has shown, including this form. */
  forms: z.int(),
});

/**
 * Names the question of a form, and returns with the decision, so that any broker can record the decision. It needs no
 * signature: the answer has the rights of its sender, and a model writes only the arguments of tools.
 */
export type FormState = z.infer<typeof STATE>;

const RESPONSE = z.union([
  z.object({
    action: z.literal('accept'),
    content: z.object({ approved: z.boolean(), reason: z.string().nullish() }),
  }),
  z.object({ action: z.literal('decline') }),
]);

const CAPABILITIES = z.object({ elicitation: z.record(z.string(), z.unknown()) });
const SCHEMA_WITH_REASON = z.object({ properties: z.object({ reason: z.object({}) }) });
const SCHEMA_OF_OBJECT = z.object({ type: z.literal('object') });

/** What a person has decided. */
export interface Decision {
  readonly approved: boolean;
  readonly reason?: string | null | undefined;
}

/** Whether a client with these capabilities shows forms. A capability that names no mode stands for forms. */
export function supportsForms(capabilities: unknown): boolean {
  const modes = CAPABILITIES.safeParse(capabilities).data?.elicitation;
  return modes !== undefined && ('form' in modes || !('url' in modes));
}

/** Whether the question names a tool call with its arguments. */
export function isToolCall({ content }: OpenQuestion): boolean {
  return content !== undefined && toolCallIn(content) !== undefined;
}

/** Whether a form can show an approval, and a yes or a no can answer it. */
export function hasForm(question: OpenQuestion): boolean {
  const isText = question.content !== undefined && question.content.kind !== 'bytes';
  return isToolCall(question) || (isText && shapeOfDecision(question.schema) !== undefined);
}

/** The form for an approval that {@link hasForm}. It has the whole question, however long that is. */
export function formOf(question: Question): ElicitRequestFormParams {
  const { schema, subtask, mailbox } = question;
  return {
    message: `The agent ${visible(subtask?.mailbox ?? mailbox)} ${requestOf(question)}`,
    requestedSchema: {
      type: 'object',
      properties: {
        approved: {
          type: 'boolean',
          title: isToolCall(question) ? 'Approve this call' : 'Yes',
          default: false,
        },
        ...(takesReason(schema) && { reason: { type: 'string', title: 'Reason, for the agent' } }),
      },
      required: ['approved'],
    },
  };
}

/** The decision in a client's response. Undefined if the form was dismissed, or if the response is malformed. */
export function decisionIn(response: unknown): Decision | 'declined' | undefined {
  const { data } = RESPONSE.safeParse(response);
  return data?.action === 'decline' ? 'declined' : data?.content;
}

/** The decision in a form that the question's schema accepts. */
export function answerOf({ approved, reason }: Decision, { schema }: OpenQuestion): boolean | object {
  if (reason && takesReason(schema)) return { approved, reason };
  const isObject = SCHEMA_OF_OBJECT.safeParse(schema).success || shapeOfDecision(schema) === 'object';
  return isObject ? { approved } : approved;
}

/** Identifies what the person has seen, because a later task may reuse the id and the number. */
export function digestOf({ content }: OpenQuestion): string {
  return hash('sha256', content?.payload ?? '', 'base64url');
}

/** The state as Base64url. */
export function encodeState(state: FormState): string {
  return Buffer.from(JSON.stringify(state)).toString('base64url');
}

/** @throws HubError `invalid` if the text is not from {@link encodeState}. */
export function decodeState(text: string): FormState {
  try {
    return STATE.parse(JSON.parse(Buffer.from(text, 'base64url').toString()));
  } catch {
    throw invalid('requestState', 'names no form of this server; return the state unchanged');
  }
}

function requestOf(question: OpenQuestion): string {
  const text = question.content!.text();
  if (!isToolCall(question))
    return `asks:\n${quotation(question.content!.kind === 'json' ? unescapeUnicode(text) : text)}`;
  const { tool, arguments: input = {} } = parseExactly(text, JSON.parse(text)) as Record<string, unknown>;
  return `wants to call the tool ${visible(tool)} with these arguments:\n${visible(input)}`;
}

function takesReason(schema: unknown): boolean {
  return SCHEMA_WITH_REASON.safeParse(schema).success;
}

/** JSON on one line, with escapes for the characters that are invisible or reorder text. */
function visible(value: unknown): string {
  return printableJson(stringifyJson(value, 'question'));
}

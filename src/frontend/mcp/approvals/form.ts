/** The form in which a person decides about a tool call, and the answer that the decision becomes. */
import { hash } from 'node:crypto';
import type { ElicitRequestFormParams } from '@modelcontextprotocol/server';
import { z } from 'zod';
import { toolCallIn } from '../../../client/chat/decision.ts';
import type { OpenQuestion } from '../../../client/index.ts';
import { stringifyJson } from '../../../client/values/json.ts';
import { invalid } from '../../../std/errors.ts';
import { parseExactly } from '../../../std/exact-json.ts';
import { printableJson } from '../../../std/terminal.ts';
import type { Question } from '../tasks/task-runner.ts';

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

/** Whether the question asks for the approval of a tool call. */
export function isApproval({ content }: OpenQuestion): boolean {
  return content !== undefined && toolCallIn(content) !== undefined;
}

/** The form for an approval. It has all arguments, however long they are. */
export function formOf({ content, schema, subtask, mailbox }: Question): ElicitRequestFormParams {
  const json = content!.text();
  const { tool, arguments: input = {} } = parseExactly(json, JSON.parse(json)) as Record<string, unknown>;
  return {
    message: `The agent ${visible(subtask?.mailbox ?? mailbox)} wants to call the tool ${visible(tool)} with these arguments:\n${visible(input)}`,
    requestedSchema: {
      type: 'object',
      properties: {
        approved: { type: 'boolean', title: 'Approve this call', default: false },
        ...(takesReason(schema) && { reason: { type: 'string', title: 'Reason, for the agent' } }),
      },
      required: ['approved'],
    },
  };
}

/** The decision in a client's response. Undefined if the form was dismissed, or if the response is malformed. */
export function decisionIn(response: unknown): Decision | undefined {
  const { data } = RESPONSE.safeParse(response);
  return data?.action === 'decline' ? { approved: false } : data?.content;
}

/** The decision in a form that the question's schema accepts. */
export function answerOf({ approved, reason }: Decision, { schema }: OpenQuestion): boolean | object {
  if (reason && takesReason(schema)) return { approved, reason };
  return SCHEMA_OF_OBJECT.safeParse(schema).success ? { approved } : approved;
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

function takesReason(schema: unknown): boolean {
  return SCHEMA_WITH_REASON.safeParse(schema).success;
}

/** JSON on one line, with escapes for the characters that are invisible or reorder text. */
function visible(value: unknown): string {
  return printableJson(stringifyJson(value, 'question'));
}

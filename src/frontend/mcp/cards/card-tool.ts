import { z } from 'zod';
import { stringifyJson } from '../../../client/values/json.ts';
import type { TaskInput } from '../../../client/index.ts';
import { capabilityOf } from '../../../core/mailbox-name.ts';
import { invalid } from '../../../std/errors.ts';
import { toWellFormedJson } from '../../../std/json-escapes.ts';
import type { Card } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import { parseExactly } from '../../../std/exact-json.ts';
import { toolSchemaOf, WRAPPER_ARGUMENT } from './input-schema.ts';
import type { JsonSchema } from './schema-keywords.ts';
import { toolNameOf } from './tool-name.ts';

/** The tool for the card of a capability. The name depends only on the mailbox. */
export function toolOf(
  mailbox: string,
  card: Pick<Card, 'description' | 'examples' | 'inputSchema'>,
): CardTool {
  const examples = card.examples.length === 0 ? [] : ['Examples of input:', ...card.examples];
  const description = [
    card.description,
    examples.join('\n'),
    `Gives a task to ${mailbox} and waits for its result, like ask_agent.`,
  ]
    .filter(Boolean)
    .join('\n\n');
  const tool = { name: toolNameOf(capabilityOf(mailbox)), mailbox, description };
  if (card.inputSchema === '') return { ...tool, inputSchema: TASK_SCHEMA, input: 'task' };
  const given = parseExactly(toWellFormedJson(card.inputSchema)) as JsonSchema;
  const { schema: inputSchema, isWrapped } = toolSchemaOf(given);
  return { ...tool, inputSchema, input: isWrapped ? 'wrapped' : 'arguments' };
}

/** A described capability, as an MCP tool. */
export interface CardTool {
  readonly name: string;
  readonly mailbox: string;
  readonly description: string;
  readonly inputSchema: JsonSchema;
  /** Where a call has the payload: in all its arguments, in the one that wraps the card's schema, or in `task`. */
  readonly input: 'arguments' | 'wrapped' | 'task';
}

/** A task, as a tool call gives it. */
export type ToolTask = Pick<TaskInput, 'payload' | 'contentType'> & { readonly to: string };

/** The task for a call. Only the worker checks it against the card's schema. @throws HubError `invalid`. */
export function taskOf({ mailbox: to, input }: CardTool, args: Readonly<Record<string, unknown>>): ToolTask {
  if (input === 'task') {
    const { data: payload } = TASK.safeParse(args['task']);
    if (payload === undefined) throw invalid('task', 'must be a string, an object or an array');
    return { to, payload };
  }
  const value = input === 'wrapped' ? args[WRAPPER_ARGUMENT] : args;
  if (value === undefined) throw invalid(WRAPPER_ARGUMENT, 'is required');
  return { to, payload: stringifyJson(value, 'arguments'), contentType: 'application/json' };
}

/** The argument for the payload of an agent that has no input schema. */
export const TASK = z
  .union([z.string(), z.record(z.string(), z.unknown()), z.array(z.unknown())])
  .describe('The input for the agent: a string, or an object or array if it expects JSON');

const TASK_SCHEMA: JsonSchema = z.toJSONSchema(z.object({ task: TASK }), { io: 'input' });

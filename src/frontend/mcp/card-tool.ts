import { hash } from 'node:crypto';
import { z } from 'zod';
import { stringifyJson } from '../../client/json.ts';
import type { TaskInput } from '../../client/index.ts';
import { capabilityOf } from '../../core/mailbox-name.ts';
import { invalid } from '../../std/errors.ts';
import type { Card } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import type { JsonSchema } from './input-schema.ts';
import { toolSchemaOf, WRAPPER_ARGUMENT } from './input-schema.ts';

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
  const tool = { name: nameOf(capabilityOf(mailbox)), mailbox, description };
  if (card.inputSchema === '') return { ...tool, inputSchema: TASK_SCHEMA, input: 'task' };
  const { schema, isWrapped } = toolSchemaOf(JSON.parse(card.inputSchema) as JsonSchema);
  return { ...tool, inputSchema: schema, input: isWrapped ? 'wrapped' : 'arguments' };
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

/** The start of the name of each tool for a card, and of no other tool. */
export const TOOL_PREFIX = 'type';

/** The argument for the payload of an agent that has no input schema. */
export const TASK = z
  .union([z.string(), z.record(z.string(), z.unknown()), z.array(z.unknown())])
  .describe('The input for the agent: a string, or an object or array if it expects JSON');

const TASK_SCHEMA: JsonSchema = z.toJSONSchema(z.object({ task: TASK }), { io: 'input' });

/** Exact and shortened names have different prefixes, so no capability can take the name of another. */
function nameOf(capability: string): string {
  if (/^[\w-]{1,59}$/.test(capability)) return `${TOOL_PREFIX}_${capability}`;
  const readable = capability.replaceAll(/[^\w-]+/g, '_').slice(0, 42);
  return `${TOOL_PREFIX}-${readable}-${hash('sha256', capability).slice(0, 16)}`;
}

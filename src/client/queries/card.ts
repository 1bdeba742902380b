import { create } from '@bufbuild/protobuf';
import type { Card, CardView } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { CardSchema } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { invalidField, name } from '../base/checks.ts';
import { parseJson, stringifyJson } from '../values/json.ts';
import type { JsonSchema, Schema } from '../values/schema.ts';
import { isPlainObject, jsonSchemaText } from '../values/schema.ts';

/** The description of a mailbox's workers, and the current state of the mailbox. */
export interface AgentCard {
  /** An agent, or `type:<capability>`. */
  readonly mailbox: string;
  readonly description: string;
  readonly examples: readonly string[];
  readonly tags: readonly string[];
  /** The schema of the payload; undefined if the card has none. */
  readonly inputSchema: JsonSchema | undefined;
  /** The schema of the result; undefined if the card has none. */
  readonly outputSchema: JsonSchema | undefined;
  /** Fields of an A2A agent card; undefined unless the workers speak A2A. */
  readonly a2aCard: Readonly<Record<string, unknown>> | undefined;
  /** Unix milliseconds at which the card last changed. */
  readonly updatedAtMs: number;
  /** Whether at least one worker is attached. */
  readonly online: boolean;
  readonly workers: number;
  /** Tasks that wait to be delivered, including delayed ones. */
  readonly queued: number;
  readonly running: number;
  /** Tasks that wait for input. */
  readonly suspended: number;
}

/** The options that describe a worker. With any of them, the worker replaces the whole card of its mailbox. */
export interface CardOptions<In extends Schema = Schema, Out extends Schema = Schema> {
  /** What the worker does, for people and models. */
  readonly description?: string | undefined;
  /** Typical payloads or requests. */
  readonly examples?: readonly string[] | undefined;
  /** Keywords. */
  readonly tags?: readonly string[] | undefined;
  /**
   * The schema of the payload. With a Standard Schema, such as one of zod, the handler gets the parsed payload as
   * `task.value`, and an invalid payload fails its task permanently. A plain JSON Schema only describes.
   */
  readonly input?: In | undefined;
  /**
   * The schema of the result. With a Standard Schema, the result is parsed and sent as JSON, and an invalid result
   * fails the attempt. A plain JSON Schema only describes.
   */
  readonly output?: Out | undefined;
  /**
   * Declares that the handler speaks A2A: it gets every A2A request whole, as `application/a2a+json`. The object has
   * any fields of an A2A 1.0 agent card, such as `skills`, for the mailbox's A2A endpoint; `{}` only declares A2A.
   */
  readonly a2aCard?: Readonly<Record<string, unknown>> | undefined;
}

/** The card for a worker's options; undefined if they describe nothing. @throws HubError `invalid`, naming the option. */
export function cardOf({
  description,
  examples,
  tags,
  input,
  output,
  a2aCard,
}: CardOptions): Card | undefined {
  if ([description, examples, tags, input, output, a2aCard].every((option) => option === undefined))
    return undefined;
  return create(CardSchema, {
    description: description === undefined ? '' : name(description, 'description'),
    examples: texts(examples, 'examples'),
    tags: texts(tags, 'tags'),
    inputSchema: jsonSchemaText(input, 'input'),
    outputSchema: jsonSchemaText(output, 'output'),
    a2aCard: a2aCardText(a2aCard),
  });
}

/** Converts the broker's view of a card. */
export function agentCardOf({ card = create(CardSchema), ...view }: CardView): AgentCard {
  return {
    mailbox: view.mailbox,
    description: card.description,
    examples: card.examples,
    tags: card.tags,
    inputSchema: parseObject(card.inputSchema),
    outputSchema: parseObject(card.outputSchema),
    a2aCard: parseObject(card.a2aCard),
    updatedAtMs: Number(view.updatedAtMs),
    online: view.workers > 0,
    workers: view.workers,
    queued: Number(view.queued),
    running: Number(view.running),
    suspended: Number(view.suspended),
  };
}

function texts(list: readonly string[] | undefined, field: string): string[] {
  if (list === undefined) return [];
  if (!Array.isArray(list)) throw invalidField(field, 'must be a list of strings');
  return Array.from(list, (item, index) => name(item, `${field}[${index}]`));
}

function a2aCardText(card: CardOptions['a2aCard']): string {
  if (card === undefined) return '';
  if (!isPlainObject(card))
    throw invalidField('a2aCard', 'must be an object with fields of an A2A agent card, or {}');
  return stringifyJson(card, 'a2aCard');
}

function parseObject(text: string): Record<string, unknown> | undefined {
  return text === '' ? undefined : (parseJson(text) as Record<string, unknown>);
}

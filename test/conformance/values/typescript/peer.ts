/** The peer with zod schemas. See ../protocol.ts. */
import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import type { Hub, TaskContext } from '../../../../src/client/index.ts';
import { contract } from '../../../../src/client/index.ts';
import type { Field, ObjectType, Type } from '../cases.ts';
import type { Command, Reply } from '../protocol.ts';

type Parts = Record<string, unknown>;

export async function startPeer(hub: Hub): Promise<void> {
  await hub.work('TypeScript', async (task, context) => {
    const command = task.json<Command>()!;
    const reply = await (command.do === 'serve' ? serve(hub, command) : call(hub, context, command)).catch(
      (error: unknown): Reply => ({ refusal: String(error) }),
    );
    return JSON.stringify(reply);
  });
}

async function serve(hub: Hub, { mailbox: to, side, type, value }: Command): Promise<Reply> {
  const schema = schemaOf(type, 'worker');
  const received: unknown[] = [];
  if (side === 'result') await hub.work(contract({ to, output: schema }), () => build(type, value));
  else
    await hub.work(contract({ to, input: schema }), async (task, { attempt, step }) => {
      received.push(describe(type, task.value));
      await step('begin', () => 1);
      if (attempt === 1) throw new Error('once more');
      return JSON.stringify(received);
    });
  return {};
}

async function call(hub: Hub, context: TaskContext, command: Command): Promise<Reply> {
  const { mailbox: to, side, type, value, asSubtask } = command;
  const schema = schemaOf(type, 'caller');
  if (side === 'result') {
    const task = { to: contract({ to, output: schema }) };
    return {
      received: [describe(type, (await (asSubtask ? context.request(task) : hub.request(task))).value)],
    };
  }
  const task = { to: contract({ to, input: schema }), payload: build(type, value) };
  return { received: (await (asSubtask ? context.request(task) : hub.request(task))).json<unknown[]>()! };
}

function schemaOf(type: Type, role: string): z.ZodType {
  switch (type.is) {
    case 'integer':
      return z.int();
    case 'big':
      // `z.bigint()` has no JSON Schema.
      return z.unknown().refine((value) => typeof value === 'bigint');
    case 'float':
      return z.number();
    case 'boolean':
      return z.boolean();
    case 'text':
      return z.string();
    case 'time':
      return z.iso.datetime({ offset: true });
    case 'choice':
      return z.enum(['yes', 'null', '1']);
    case 'euros':
      return z
        .number()
        .transform((euros) => euros * 100)
        .pipe(z.int());
    case 'list':
      return z.array(schemaOf(type.of, role));
    case 'map':
      return z.record(z.string(), schemaOf(type.of, role));
    case 'nullable':
      return schemaOf(type.of, role).nullable();
    case 'textOr':
      return z.union([schemaOf(type.of, role), z.string()]);
    case 'union':
      return z.union(type.members.map((member) => schemaOf(member, role)));
    case 'object':
      return z.object(
        Object.fromEntries(type.fields.map((field) => [field.name, fieldOf(type, field, role)])),
      );
  }
}

function fieldOf({ name }: ObjectType, { type, mode }: Field, role: string): z.ZodType {
  const schema = schemaOf(type, role);
  if (mode === 'tag') return z.literal(name);
  if (mode === 'optional') return schema.nullish();
  if (mode === 'constant') return schema.default(7);
  return mode === 'required'
    ? schema
    : schema.default(() => `${role}-${mode === 'clock' ? Date.now() : randomUUID()}`);
}

function build(type: Type, value: unknown): unknown {
  if (value === null) return null;
  if (type.is === 'big') return BigInt(value as string);
  if (type.is === 'time') return new Date(value as number).toISOString();
  if (type.is === 'union')
    return build(
      type.members.find(({ name }) => name === (value as Parts)['$'])!,
      value,
    );
  if (type.is !== 'object') return mapParts(type, value, build);
  const tags = type.fields.filter(({ mode }) => mode === 'tag').map(({ name }) => [name, type.name]);
  return { ...(mapParts(type, value, build) as Parts), ...Object.fromEntries(tags) };
}

function describe(type: Type, value: unknown): unknown {
  if (value === null || type.is === 'union') return value;
  if (type.is === 'big') return (value as bigint).toString();
  return type.is === 'time' ? Date.parse(value as string) : mapParts(type, value, describe);
}

function mapParts(type: Type, value: unknown, convert: (type: Type, part: unknown) => unknown): unknown {
  const parts = value as Parts;
  if (type.is === 'nullable') return convert(type.of, value);
  if (type.is === 'list') return (value as unknown[]).map((item) => convert(type.of, item));
  if (type.is === 'map')
    return Object.fromEntries(Object.keys(parts).map((key) => [key, convert(type.of, parts[key])]));
  if (type.is !== 'object') return value;
  const given = type.fields.filter(({ name }) => name in parts);
  return Object.fromEntries(given.map((field) => [field.name, convert(field.type, parts[field.name])]));
}

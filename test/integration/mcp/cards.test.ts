import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { z } from 'zod';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const broker = new TestBroker({});
let hub: Hub;
/** A client for each era of the protocol, each with its own `agenthub mcp`. */
const apps = (['legacy', 'auto'] as const).map((mode) => {
  const changes: unknown[] = [];
  const listChanged = { tools: { autoRefresh: false, onChanged: () => void changes.push(mode) } };
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode }, listChanged });
  return { mode, client, changes };
});

const put = (mailbox: string, card: object) => broker.call(Registry.method.putCard, { mailbox, card });

beforeAll(async () => {
  await broker.start();
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, env: {}, logger: false });
  const input = z.object({ a: z.number(), b: z.number() });
  const card = { description: 'Adds two numbers', examples: ['{"a":1,"b":2}'], input };
  await hub.work('type:add', ({ value }) => value.a + value.b, card);
  await hub.work('type:shout', ({ value }) => value.toUpperCase(), { input: z.string() });
  await hub.work('type:plain', (task) => `${task.contentType} ${task.text()}`, { description: 'Echoes' });
  await put('planner', { description: 'An agent' });
  await put('type:bad', { inputSchema: '{"type":"object","properties":5}' });
  await put('type:header', { inputSchema: '{"type":"object","properties":{"a":{"x-mcp-header":" "}}}' });
  await put('type:huge', {
    inputSchema: '{"type":"object","properties":{"a":{"minimum":12345678901234567890,"maximum":1e999}}}',
  });
  const server = {
    command: join(import.meta.dirname, '../../../agenthub'),
    args: ['mcp', '--broker', address],
  };
  await Promise.all(apps.map(({ client }) => client.connect(new StdioClientTransport(server))));
});

afterAll(async () => {
  await Promise.all(apps.map(({ client }) => client.close()));
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

test.each(apps)('the first list has a tool for each described capability ($mode)', async ({ client }) => {
  const tools = (await client.listTools()).tools.slice(7);
  expect(tools.map(({ name }) => name).join()).toBe(
    'type_add,type_bad,type_header,type_huge,type_plain,type_shout',
  );
  expect(tools[0]).toMatchObject({
    description: expect.stringMatching(/^Adds two numbers\n.*\{"a":1,"b":2\}/s),
    inputSchema: { properties: { a: { type: 'number' } }, required: ['a', 'b'] },
  });
});

test.each([
  ['type_add', { a: 1, b: 2 }, /^3$/],
  ['type_add', { a: 1, b: 'two' }, /invalid input: b: /],
  ['type_shout', { input: 'hi' }, /^HI$/],
  ['type_plain', { task: 'hi' }, /^text\/plain hi$/],
])('%s with %j returns the answer of the worker', async (name, args, answer) => {
  const { content } = await apps[0]!.client.callTool({ name, arguments: args });
  expect(content).toEqual([{ type: 'text', text: expect.stringMatching(answer) }]);
});

test('clients are notified of new and deleted cards, and get at most 100 tools for cards', async () => {
  await hub.deleteCard('type:add');
  await Promise.all(Array.from({ length: 100 }, (_, index) => put(`type:z${index + 100}`, {})));
  for (const { client, changes } of apps) {
    await until(() => changes.length > 0);
    await until(async () => (await client.listTools()).tools.some(({ name }) => name === 'type_z194'));
    const names = (await client.listTools()).tools.map(({ name }) => name);
    expect(names).toHaveLength(107);
    expect(names).not.toContain('type_add');
  }
});

import { expect, test } from '@jest/globals';
import { Client, InMemoryTransport } from '@modelcontextprotocol/client';
import type { CardTool } from '../../../../../src/frontend/mcp/cards/card-tool.ts';
import { toolOf } from '../../../../../src/frontend/mcp/cards/card-tool.ts';
import { SessionTaskRunner } from '../../../../../src/frontend/mcp/tasks/session-task-runner.ts';
import { ToolWatch } from '../../../../../src/frontend/mcp/cards/tool-watch.ts';
import { mcpServer } from '../../../../../src/frontend/mcp/tools.ts';
import { FakeBroker } from '../../../../support/brokers/fake-broker.ts';

const tool = (name: string, description = '') =>
  toolOf(`type:${name}`, { description, examples: [], inputSchema: '{"type":"object"}' });

test('the client is notified once for each poll that changes the tools, and keeps them if a poll fails', async () => {
  const broker = new FakeBroker();
  const { clock } = broker;
  let next: CardTool[] | undefined = [tool('a')];
  using cardTools = new ToolWatch(async () => next ?? Promise.reject(new Error('down')), clock);
  await cardTools.ready;
  const connection = () => broker.connected();
  const server = mcpServer({
    connection,
    tasks: new SessionTaskRunner(clock),
    cardTools,
    clock,
    version: '1',
    waitMs: 1,
  });
  const [near, far] = InMemoryTransport.createLinkedPair();
  const app = new Client({ name: 'test', version: '1' });
  let notifications = 0;
  app.setNotificationHandler('notifications/tools/list_changed', () => void notifications++);
  await Promise.all([server.connect(far), app.connect(near)]);
  for (const [polled, names, count] of [
    [[tool('a')], ['type_a'], 0],
    [undefined, ['type_a'], 0],
    [[tool('a'), tool('b'), tool('c')], ['type_a', 'type_b', 'type_c'], 1],
    [[tool('b')], ['type_b'], 2],
    [[tool('b', 'new')], ['type_b'], 3],
  ] as const) {
    next = polled && [...polled];
    await broker.pass(3000);
    await new Promise((resolve) => setImmediate(resolve));
    const { tools } = await app.listTools();
    expect([tools.slice(7).map(({ name }) => name), notifications]).toEqual([names, count]);
  }
  await app.close();
});

test('the wait for the first list ends even if the registry never answers', async () => {
  const broker = new FakeBroker();
  using watch = new ToolWatch(() => new Promise(() => {}), broker.clock);
  await broker.pass(3000);
  await expect(watch.ready).resolves.toBeUndefined();
});

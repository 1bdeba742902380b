import { expect, test } from '@jest/globals';
import { Client, InMemoryTransport } from '@modelcontextprotocol/client';
import { mcpServer } from '../../../../src/frontend/mcp/tools.ts';
import { SessionTaskRunner } from '../../../../src/frontend/mcp/tasks/session-task-runner.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

test('ask_agent refers to get_result within its wait time, even while the broker is unreachable', async () => {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const { clock } = broker;
  const connection = () => Promise.resolve(hub);
  const server = mcpServer({
    connection,
    tasks: new SessionTaskRunner(clock),
    clock,
    version: '1',
    waitMs: 45_000,
  });
  const [near, far] = InMemoryTransport.createLinkedPair();
  const app = new Client({ name: 'test', version: '1' });
  await Promise.all([server.connect(far), app.connect(near)]);
  let answer: unknown;
  const pending = app.callTool({ name: 'ask_agent', arguments: { agent: 'slow', task: 'think' } });
  void pending.then(({ content }) => (answer = content));
  while (broker.clock.pending < 3) await new Promise((resolve) => setImmediate(resolve));
  broker.autoReplies.welcome = false;
  await broker.settle();
  broker.link.break(new HubError('unavailable', 'the wire was cut'));
  await broker.pass(46_000);
  await new Promise((resolve) => setImmediate(resolve));
  expect(answer).toMatchObject([{ text: expect.stringContaining('Call get_result') }]);
  await app.close();
});

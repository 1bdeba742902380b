/** Sub-tasks from outside a handler continue after the success of their parent. */
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();

test('children from HTTP and the command line outlive their parent and a restart', async () => {
  const broker = await start({ data: { log: 'file' } });
  const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
  const open = () => connect({ address: address(), env: {}, logger: false });
  {
    await using hub = await open();
    await hub.work('shop', async () => {
      const http = new HttpClient(broker.embedded.httpPort);
      await http.post('/v1/mailboxes/mail/tasks?parent=root&parentMailbox=shop');
      const command = 'task publish mail hello --id cli --parent root --parent-mailbox shop';
      return (await new TestTerminal().run('--broker', address(), ...command.split(' '))).code;
    });
    expect((await hub.request({ to: 'shop', id: 'root' })).json()).toBe(0);
  }
  await broker.restart();
  await using hub = await open();
  const results: string[] = [];
  await hub.work('tool', () => 'looked up');
  await hub.work('mail', async (_task, { request }) => results.push((await request({ to: 'tool' })).text()));
  await until(() => results.length === 2);
  expect(results).toEqual(['looked up', 'looked up']);
});

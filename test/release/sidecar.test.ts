import { expect, test } from '@jest/globals';
import { TestA2aServer } from '../support/a2a/server.ts';
import { booking, next } from '../support/a2a/sidecar.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { until } from '../support/inbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, LAST_RELEASE } from './versions.ts';

test(
  `a sidecar continues the tasks of one of ${LAST_RELEASE.name}, and asks questions on a broker of that release`,
  async () => {
    await using sandbox = new Sandbox();
    await using server = new TestA2aServer(booking);
    await server.start();
    const { grpc } = await sandbox.serve(LAST_RELEASE.cli);
    await using hub = await CURRENT.connect(grpc, 'ann');
    const command = ['--broker', grpc, 'work', 'travel', '--a2a', server.url];
    const send = (id: string) => hub.stream({ to: 'travel', id, payload: 'book', contextId: 'chat' });

    const earlier = send('earlier');
    await sandbox.run('node', LAST_RELEASE.cli, ...command, '--limit', '1');
    const terminal = new TestTerminal();
    const ended = terminal.run(...command);
    for (const [index, id] of ['earlier', 'later'].entries()) {
      const events = index === 0 ? earlier : send(id);
      await hub.answer({ mailbox: 'travel', id }, 'Monday', {
        question: (await next(events, 'question')).number,
      });
      await until(() => server.executions.length === 2 * index + 2);
      const [first, second] = server.executions.slice(-2);
      second!.proceed();
      expect((await next(events, 'end')).result.text()).toBe('Rome, Monday');
      expect([second!.taskId, second!.context.contextId]).toEqual([first!.taskId, first!.context.contextId]);
    }
    terminal.interrupt();
    expect(await ended).toMatchObject({ code: 0 });
  },
  TIMEOUT_MS,
);

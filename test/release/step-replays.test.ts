import { expect, test } from '@jest/globals';
import { replayFromStep } from '../support/clients/step-replay.ts';
import { until } from '../support/inbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

test(
  'released workers run a discarded step, and ask its question again',
  async () => {
    await using sandbox = new Sandbox();
    const { grpc } = await sandbox.serve(CURRENT.cli, '--data-log', 'memory');
    await using hub = await CURRENT.connect(grpc, 'admin');
    const task = { mailbox: 'pay', id: 't' };
    const reaches = (state: string) => until(async () => (await hub.getTask(task))?.state === state);
    let euros = 40;
    await using worker = await release.connect(grpc, 'worker');
    await worker.work(task.mailbox, async (_task, context) => {
      const results = [
        await context.step('scan', () => euros),
        await context.step('model', () => euros),
        await context.ask('Pay?', { answer: {} }),
      ];
      if (euros === 40) throw new Error('the amount is wrong');
      return results;
    });
    await hub.publish({ to: task.mailbox, id: task.id, maxAttempts: 1 });
    await reaches('suspended');
    await hub.answer(task, 'yes');
    await reaches('dead');
    euros = 400;
    await replayFromStep(hub, task, 'model');
    await reaches('suspended');
    await hub.answer(task, 'no', { question: (await hub.getTask(task))!.question!.number });
    const events = await Array.fromAsync(hub.events(task));
    expect(events.find((event) => event.kind === 'end')?.result.json()).toEqual([40, 400, 'no']);
  },
  TIMEOUT_MS,
);

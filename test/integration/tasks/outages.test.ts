/** How the waits of a task affect the longest outage. */
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { ROLE } from '../../../src/client/steps/outages.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
const [mailbox, id] = ['type:agent', 'task'];

test("the delays between a step's own tries don't extend the longest outage", async () => {
  const broker = await start({ delivery: { maxOutageMs: '1ms', backoffInitialMs: '4ms' } });
  await using hub = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    env: {},
    logger: false,
  });
  const attempts = [];
  const callModel = (attempt) => {
    attempts.push(attempt);
    throw Object.assign(new Error('overloaded'), { status: 529 });
  };
  const retry = { maxAttempts: 2, backoffMs: 600_000 };
  await hub.work(mailbox, (_task, { step, attempt }) =>
    step('agent', () => step('model', () => callModel(attempt), { [ROLE]: 'model' }), { retry }),
  );
  await hub.publish({ to: mailbox, id });
  await until(async () => {
    const { wait } = await hub.call(Broker.method.getTask, { mailbox, taskId: id, explain: true });
    if (Number(wait?.untilMs) > Date.now() + 60_000)
      await hub.call(Broker.method.wakeTask, { mailbox, taskId: id });
    return attempts.length >= 5;
  });
  // The first two tries end with a postponement, and the next two use an attempt.
  expect(attempts.slice(0, 5)).toEqual([1, 1, 1, 1, 2]);
});

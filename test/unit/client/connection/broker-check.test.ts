import { expect, jest, test } from '@jest/globals';
import { HubError } from '../../../../src/std/errors.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const tooOld = (runs: string): string =>
  `the broker runs ${runs}, and this SDK needs 0.8.0 or later; upgrade the brokers first`;
const PINNED =
  'the cluster runs at feature level 5, and this SDK needs level 6; upgrade all brokers to 0.8.0 or later, and raise or remove cluster.featureLevel';

/** Connects to a broker whose first frame has these values. The outcome is undefined or an error. */
async function connect(level: number, version: string, clusterLevel = 0) {
  const broker = new FakeBroker();
  broker.autoReplies.welcome = false;
  const hub = broker.client();
  const opened = hub.open().catch((error: unknown) => error);
  broker.link.send({ welcome: { sessionId: 's', level, version }, clusterLevel });
  await broker.pass(2_000);
  return { broker, hub, outcome: await opened };
}

test.each([
  [5, '0.4.0', 0, tooOld('0.4.0')],
  [6, '0.7.0', 0, tooOld('0.7.0')],
  [5, '2.1.0', 0, tooOld('feature level 5')],
  [6, '0.8.0', 5, PINNED],
])(
  'level %d with version %s and cluster level %d is refused at once',
  async (level, version, cluster, message) => {
    const { broker, outcome } = await connect(level, version, cluster);
    expect(outcome).toMatchObject({ code: 'precondition', message });
    expect([broker.states, broker.links.length]).toEqual([['closed'], 1]);
  },
);

test.each([
  [6, '0.8.0', 0],
  [6, '0.1.0', 0],
  [6, '', 0],
  [7, '0.7.0', 6],
])('level %d with version "%s" and cluster level %d is accepted', async (level, version, cluster) => {
  expect((await connect(level, version, cluster)).hub.state).toBe('connected');
});

test('a low cluster level in a later frame ends the session before a handler runs', async () => {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const handler = jest.fn(() => 'done');
  const working = hub.work('w', handler);
  await broker.settle();
  const { closed } = await working;
  broker.link.send({ clusterLevel: 5 });
  broker.link.deliver(broker.link.attaches[0]!.attachment, leaseNo(1), { id: 't', to: 'w' });
  await broker.pass(2_000);
  expect([hub.state, handler.mock.calls]).toEqual(['closed', []]);
  await expect(closed).rejects.toThrow(PINNED);
  await expect(hub.publish({ to: 'w' })).rejects.toThrow(PINNED);
});

test('a reconnect to a broker that is too old sends it no task', async () => {
  const broker = new FakeBroker();
  broker.autoReplies.published = false;
  const hub = await broker.connected();
  const outcome = hub.publish({ to: 'w' }).catch((error: unknown) => error);
  await broker.settle();
  broker.level = 5;
  broker.link.break(new HubError('unavailable', 'the broker restarts'));
  await broker.pass(2_000);
  expect([hub.state, broker.links.length, broker.link.publishes]).toEqual(['closed', 2, []]);
  expect(await outcome).toMatchObject({ code: 'precondition', message: tooOld('feature level 5') });
});

import { setImmediate } from 'node:timers/promises';
import { expect, jest, test } from '@jest/globals';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import { PROBE_MS } from '../../../../src/client/workers/start-gate.ts';
import { sleep } from '../../../../src/std/clock.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

type Attach = (hub: Hub, handler: () => unknown) => Promise<unknown>;

const work: Attach = (hub, handler) => hub.work('w', handler, { concurrency: 10_000 });
const KINDS = Object.entries<Attach>({
  worker: work,
  'batch worker': (hub, handler) => hub.workBatch('w', handler),
  listener: (hub, handler) => hub.listen('w', handler),
});
const never = (): Promise<void> => new Promise(() => {});

/** A connection whose handlers can block the virtual event loop. */
class PacingFixture {
  readonly broker = new FakeBroker();
  private blockedMs = 0;
  private delivered = 0;

  constructor() {
    const { clock } = this.broker;
    jest.spyOn(clock, 'elapsed').mockImplementation(() => clock.now() + this.blockedMs);
  }

  block(ms: number): void {
    this.blockedMs += ms;
  }

  async attach(attach: (hub: Hub) => Promise<unknown>): Promise<Hub> {
    const hub = await this.broker.connected();
    const attached = attach(hub);
    await this.broker.settle();
    await attached;
    return hub;
  }

  /** Delivers tasks in separate frames, all in one tick. */
  deliver(count: number, attachment = 1): void {
    for (let left = count; left > 0; left--)
      this.broker.link.deliver(attachment, leaseNo(++this.delivered), {});
  }
}

test.each(
  KINDS.flatMap(([kind, attach]) => [
    [kind, 'at once', attach, undefined] as const,
    [kind, 'after a timer', attach, 50] as const,
  ]),
)(
  'a %s that blocks %s sends its messages before its next handler starts',
  async (_kind, _when, attach, waitMs) => {
    const fixture = new PacingFixture();
    const { broker } = fixture;
    const sentAtStart: number[] = [];
    const block = (): void => {
      fixture.block(3_000);
      void hub.publish({ to: 'x' });
    };
    const hub = await fixture.attach((own) =>
      attach(own, () => {
        sentAtStart.push(broker.link.publishes.length);
        return waitMs === undefined ? block() : sleep(broker.clock, waitMs).then(block);
      }),
    );
    fixture.deliver(4);
    await broker.pass(2_000);
    expect(sentAtStart).toEqual([0, 1, 2, 3]);
  },
);

test('fast synchronous handlers run in one tick, and are settled in one batch', async () => {
  const fixture = new PacingFixture();
  await fixture.attach((hub) => work(hub, () => fixture.block(0.1)));
  fixture.deliver(500);
  await fixture.broker.settle();
  expect(fixture.broker.link.settles.map(({ settlements }) => settlements.length)).toEqual([500]);
});

test('a worker without a running handler keeps its prefetched tasks while the event loop is blocked', async () => {
  const fixture = new PacingFixture();
  const { broker } = fixture;
  const handler = jest.fn();
  await fixture.attach((hub) => hub.work('w', handler, { concurrency: 1 }));
  // Timers become due, but the tick does not end.
  const soon = jest.spyOn(broker.clock, 'soon').mockImplementation(() => {});
  fixture.deliver(1);
  fixture.block(300);
  fixture.deliver(20);
  await broker.pass(300);
  expect(handler).toHaveBeenCalledTimes(1);
  const postponed = soon.mock.calls.flat();
  soon.mockRestore();
  for (const callback of postponed) callback();
  await broker.pass(1_000);
  expect(broker.link.settlements.map(({ verdict }) => verdict.case)).not.toContain('released');
  expect(handler).toHaveBeenCalledTimes(21);
});

test('asynchronous handlers that do not block reach the full concurrency after one probe', async () => {
  const fixture = new PacingFixture();
  const handler = jest.fn(never);
  await fixture.attach((hub) => work(hub, handler));
  fixture.deliver(500);
  await fixture.broker.pass(PROBE_MS);
  expect(handler).toHaveBeenCalledTimes(500);
  // By now many start in one tick.
  fixture.deliver(30);
  expect(handler).toHaveBeenCalledTimes(530);
});

test('after an idle time, asynchronous handlers start one per tick again', async () => {
  const fixture = new PacingFixture();
  const handler = jest.fn(() => Promise.resolve());
  await fixture.attach((hub) => work(hub, handler));
  fixture.deliver(100);
  await fixture.broker.pass(1_000);
  fixture.deliver(10);
  expect(handler).toHaveBeenCalledTimes(101);
});

test('blocking workers of one connection take turns', async () => {
  const fixture = new PacingFixture();
  const order: string[] = [];
  const blocking = (name: string) => (): void => fixture.block(order.push(name) && 3_000);
  await fixture.attach((hub) => Promise.all([hub.work('a', blocking('a')), hub.work('b', blocking('b'))]));
  fixture.deliver(4, 1);
  fixture.deliver(2, 2);
  await fixture.broker.pass(2_000);
  expect(order.join('')).toBe('aababa');
});

test('a listener gets the copies that are waiting when the connection closes', async () => {
  const fixture = new PacingFixture();
  const handler = jest.fn(() => fixture.block(3_000));
  const hub = await fixture.attach((own) => own.listen('w', handler));
  fixture.deliver(3);
  await fixture.broker.close(hub);
  expect(handler).toHaveBeenCalledTimes(3);
});

test('a slow listener does not let its backlog grow without bound', async () => {
  const fixture = new PacingFixture();
  const handler = jest.fn(() => fixture.block(3_000));
  await fixture.attach((hub) => hub.listen('w', handler));
  const payload = Buffer.alloc(3 * 1024 * 1024);
  for (let copy = 0; copy < 10; copy++) fixture.broker.link.deliver(1, new Uint8Array(0), { payload });
  expect(handler).toHaveBeenCalledTimes(5);
});

test('a worker whose handlers begin to block after an await goes back to running one at a time', async () => {
  const fixture = new PacingFixture();
  const wakeUps: ((blockMs: number) => void)[] = [];
  const handler = async (): Promise<void> =>
    fixture.block(await new Promise((resolve) => wakeUps.push(resolve)));
  await fixture.attach((hub) => work(hub, handler));
  fixture.deliver(2);
  await fixture.broker.pass(PROBE_MS);
  // Like the I/O callbacks of one tick, each drains the microtasks before the next one runs.
  for (const wakeUp of wakeUps.splice(0)) {
    wakeUp(3_000);
    await setImmediate();
  }
  fixture.deliver(10);
  await fixture.broker.pass(PROBE_MS - 1);
  expect(wakeUps).toHaveLength(1);
});

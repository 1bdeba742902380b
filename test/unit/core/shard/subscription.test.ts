import { ok } from 'node:assert/strict';
import { describe, expect, test } from '@jest/globals';
import {
  type Attachment,
  type Balance,
  Subscriptions,
  acceptsType,
} from '../../../../src/core/shard/subscription.ts';
import { NONE } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';

const MAILBOX = 3;
const always = (_: Attachment): boolean => true;
const idOf = ({ id }: Attachment): number => id;

class SubscriptionsFixture {
  readonly subscriptions: Subscriptions<Attachment>;

  constructor(balance: Balance = 'round-robin') {
    this.subscriptions = new Subscriptions(balance);
  }

  attach(given: Partial<Attachment> = {}): Attachment {
    const types = given.types ?? new Set<string>();
    const attachment: Attachment = {
      id: this.subscriptions.nextId(),
      mailbox: MAILBOX,
      listener: false,
      consumes: false,
      session: 's',
      window: 1000,
      inFlight: 0,
      index: 0,
      next: undefined,
      previous: undefined,
      ...given,
      types,
      filtered: types.size > 0,
    };
    this.subscriptions.add(attachment);
    return attachment;
  }

  /** Delivers a task to the chosen worker. */
  deliver(type = '', ready = always): Attachment | undefined {
    const worker = this.subscriptions.choose(MAILBOX, type, ready);
    if (worker) worker.inFlight++;
    return worker;
  }

  /** Settles one task of the worker. */
  settle(worker: Attachment): void {
    worker.inFlight--;
    this.subscriptions.credited(worker);
  }
}

describe('choosing a worker', () => {
  test('workers are chosen round-robin', () => {
    const fixture = new SubscriptionsFixture();
    const workers = [fixture.attach(), fixture.attach(), fixture.attach()];
    const given = Array.from({ length: 9 }, () => fixture.deliver());
    expect(given.map((worker) => workers.indexOf(worker!))).toEqual([0, 1, 2, 0, 1, 2, 0, 1, 2]);
  });

  test('a worker without credit is skipped until it has settled a task', () => {
    const fixture = new SubscriptionsFixture();
    const [small, large] = [fixture.attach({ window: 1 }), fixture.attach()];
    expect([fixture.deliver(), fixture.deliver(), fixture.deliver()]).toEqual([small, large, large]);
    fixture.settle(small);
    expect([fixture.deliver(), fixture.deliver(), fixture.deliver()]).toContain(small);
    expect(small.inFlight).toBe(1);
  });

  test('no worker is chosen if none is attached, has credit, accepts the type, or is ready', () => {
    const fixture = new SubscriptionsFixture();
    expect(fixture.deliver()).toBeUndefined();
    const worker = fixture.attach({ window: 1, types: new Set(['ocr']) });
    fixture.attach({ listener: true });
    expect(fixture.deliver('speech')).toBeUndefined();
    expect(fixture.subscriptions.hasFreeWorker(MAILBOX)).toBe(true);
    expect(fixture.deliver('ocr', () => false)).toBeUndefined();
    expect(fixture.subscriptions.hasFreeWorker(MAILBOX)).toBe(false);
    fixture.subscriptions.credited(worker);
    expect(fixture.deliver('ocr')).toBe(worker);
    expect([fixture.subscriptions.hasFreeWorker(MAILBOX), fixture.deliver('ocr')]).toEqual([
      false,
      undefined,
    ]);
  });

  test.each<Balance>(['round-robin', 'capacity'])(
    'workers that are not ready are checked only once, however many there are (%s)',
    (balance) => {
      const fixture = new SubscriptionsFixture(balance);
      const away = new Set(Array.from({ length: 1000 }, () => fixture.attach()));
      const here = fixture.attach();
      let checks = 0;
      const ready = (worker: Attachment): boolean => (checks++, !away.has(worker));
      for (let task = 0; task < 100; task++) expect(fixture.deliver('', ready)).toBe(here);
      expect(checks).toBe(1100);
    },
  );

  test('a worker that does not accept the type is skipped without losing its position', () => {
    const fixture = new SubscriptionsFixture();
    const [any, ocr, speech] = [
      fixture.attach(),
      fixture.attach({ types: new Set(['ocr']) }),
      fixture.attach({ types: new Set(['speech']) }),
    ];
    expect([
      fixture.deliver('speech'),
      fixture.deliver('speech'),
      fixture.deliver('ocr'),
      fixture.deliver('ocr'),
    ]).toEqual([any, speech, ocr, any]);
  });

  test('with capacity balancing, the worker with the largest free share of its window is chosen', () => {
    const fixture = new SubscriptionsFixture('capacity');
    const [busy, idle, huge] = [
      fixture.attach({ window: 10, inFlight: 9 }),
      fixture.attach({ window: 4, inFlight: 1 }),
      fixture.attach({ window: 1000, inFlight: 500 }),
    ];
    expect([fixture.deliver(), fixture.deliver(), fixture.deliver()]).toEqual([idle, huge, idle]);
    expect(busy.inFlight).toBe(9);
  });

  test('with capacity balancing, equal workers are chosen round-robin', () => {
    const fixture = new SubscriptionsFixture('capacity');
    const workers = Array.from({ length: 4 }, () => fixture.attach({ window: 8 }));
    for (let task = 0; task < 16; task++) fixture.deliver();
    expect(workers.map(({ inFlight }) => inFlight)).toEqual([4, 4, 4, 4]);
  });

  test('a worker that is removed in the middle of a round is never chosen', () => {
    const fixture = new SubscriptionsFixture();
    const workers = Array.from({ length: 5 }, () => fixture.attach());
    expect([fixture.deliver(), fixture.deliver()]).toEqual([workers[0], workers[1]]);
    fixture.subscriptions.remove(workers[1]!);
    fixture.subscriptions.remove(workers[2]!);
    fixture.subscriptions.credited(workers[2]!);
    expect([fixture.deliver(), fixture.deliver(), fixture.deliver()]).toEqual([
      workers[3],
      workers[4],
      workers[0],
    ]);
  });

  test('an eligible worker is chosen whenever there is one, under random attaches and detaches', () => {
    const types = ['ocr', 'speech', 'text'];
    const operation = fc.tuple(fc.nat(5), fc.nat(1000), fc.subarray(types), fc.nat(3));
    const balance = fc.constantFrom<Balance>('round-robin', 'capacity');
    fc.assert(
      fc.property(balance, fc.array(operation, { maxLength: 150 }), (by, operations) => {
        const fixture = new SubscriptionsFixture(by);
        const workers: Attachment[] = [];
        const notReady = new Set<Attachment>();
        for (const [what, pick, some, window] of operations) {
          const worker = workers[pick % workers.length];
          const type = types[pick % types.length]!;
          if (what === 0) workers.push(fixture.attach({ window, types: new Set(some) }));
          else if (worker && what === 1) {
            workers.splice(workers.indexOf(worker), 1);
            fixture.subscriptions.remove(worker);
          } else if (worker && what === 2 && worker.inFlight > 0) fixture.settle(worker);
          else if (worker && what === 3) {
            worker.window = window;
            fixture.subscriptions.credited(worker);
          } else if (worker && what === 4) {
            if (!notReady.delete(worker)) notReady.add(worker);
            else fixture.subscriptions.credited(worker);
          } else {
            const fit = (one: Attachment): boolean =>
              one.inFlight < one.window && acceptsType(one, type) && !notReady.has(one);
            const candidates = workers.filter(fit);
            const chosen = fixture.deliver(type, (one) => !notReady.has(one));
            if (chosen) ok(candidates.includes(chosen), 'an ineligible worker was chosen');
            else ok(candidates.length === 0, 'an eligible worker was skipped');
          }
          const { subscriptions } = fixture;
          expect(subscriptions.workers(MAILBOX).map(idOf).sort()).toEqual(workers.map(idOf).sort());
          expect(subscriptions.hasWorkers(MAILBOX)).toBe(workers.length > 0);
          expect(subscriptions.filtered(MAILBOX)).toBe(workers.some(({ filtered }) => filtered));
        }
      }),
      { numRuns: 300 },
    );
  });
});

describe('attachments', () => {
  test('an attachment is found by its id, which is reused after its removal', () => {
    const fixture = new SubscriptionsFixture();
    const [first, second] = [fixture.attach(), fixture.attach({ listener: true })];
    expect(fixture.subscriptions.get(first.id)).toBe(first);
    expect(fixture.subscriptions.get(NONE)).toBeUndefined();
    fixture.subscriptions.remove(first);
    fixture.subscriptions.remove(first);
    expect(fixture.subscriptions.get(first.id)).toBeUndefined();
    expect(fixture.attach().id).toBe(first.id);
    expect(fixture.attach().id).not.toBe(second.id);
  });

  test('workers and listeners are listed separately, and a mailbox is listed while it has either', () => {
    const fixture = new SubscriptionsFixture();
    const { subscriptions } = fixture;
    expect([subscriptions.workers(MAILBOX), [...subscriptions.mailboxes()]]).toEqual([[], []]);
    const worker = fixture.attach();
    const listener = fixture.attach({ listener: true });
    expect([subscriptions.workers(MAILBOX), subscriptions.listeners(MAILBOX)]).toEqual([
      [worker],
      [listener],
    ]);
    subscriptions.remove(worker);
    expect([...subscriptions.mailboxes()]).toEqual([MAILBOX]);
    subscriptions.remove(listener);
    expect([...subscriptions.mailboxes()]).toEqual([]);
  });

  test('a mailbox is filtered while any attachment accepts only some types', () => {
    const fixture = new SubscriptionsFixture();
    fixture.attach();
    const filtered = fixture.attach({ listener: true, types: new Set(['ocr']) });
    expect(fixture.subscriptions.filtered(MAILBOX)).toBe(true);
    fixture.subscriptions.remove(filtered);
    expect(fixture.subscriptions.filtered(MAILBOX)).toBe(false);
    expect(fixture.subscriptions.filtered(99)).toBe(false);
  });
});

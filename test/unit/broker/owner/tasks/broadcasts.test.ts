import { expect, test } from '@jest/globals';
import type { Consumer, Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const GRACE = 1000;

/** A session that records its deliveries. */
function sinkOf(session: string, got: string[]): Sink {
  return {
    id: session,
    incarnation: 1,
    client: '',
    ready: () => true,
    deliver: ({ bytes, start, end }) =>
      got.push(`${session} ${Buffer.from(bytes.subarray(start, end)).includes('hello') ? 'hello' : '?'}`),
    leaseKept() {},
    leaseEnded() {},
    abort() {},
    sendProgress() {},
  };
}

/** Attaches the sessions of two agents. Returns the list that records their deliveries. */
function attachAll(owner: Owner, now: number): string[] {
  const got: string[] = [];
  const spec = { number: 1, listener: false, types: new Set(''), taskIds: new Set(''), agent: '' };
  for (const [mailbox, session] of [
    ['ann', '000000000000000a'],
    ['bob', '000000000000000b'],
  ] as const) {
    const sink = sinkOf(session, got);
    owner.attach(mailbox, { ...spec, sink, window: 5, maxWindow: 5, attachedAt: now });
  }
  return got;
}

test('a broadcast that was acknowledged before a crash reaches the sessions that reconnect', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const bytes = taskRecord(clock.now(), taskBytes({ id: 'b', to: '*', payload: 'hello' }));
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  clock.advance(100);

  // Another shard delays the start of the broker.
  const readyAt = clock.now() + 2.5 * GRACE;
  const owner = new Owner(
    ownerOptions({ clock, log, graceMs: GRACE, recoveryGraceUntil: () => readyAt + GRACE }),
  );
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(3 * GRACE);

  const got = attachAll(owner, clock.now());
  clock.advance(GRACE);
  expect(got.sort()).toEqual(['000000000000000a hello', '000000000000000b hello']);
});

test('a broadcast that arrives during a takeover reaches the sessions that are still attaching', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const owner = new Owner(ownerOptions({ clock, log }));
  owner.follow(() => owner.begin(0, () => {}));
  clock.advance(100);
  const bytes = taskRecord(clock.now(), taskBytes({ id: 'b', to: '*', payload: 'hello' }));
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  clock.advance(100);

  const got = attachAll(owner, clock.now());
  owner.deliver();
  clock.advance(100);
  expect(got.sort()).toEqual(['000000000000000a hello', '000000000000000b hello']);
});

test('a broadcast reaches only the attached agents of its own namespace', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const owner = new Owner(ownerOptions({ clock, log }));
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(100);

  const got: string[] = [];
  const spec = { number: 1, listener: false, types: new Set(''), taskIds: new Set(''), agent: '' };
  const attach = (mailbox: string, session: string): Consumer =>
    owner.attach(mailbox, { ...spec, sink: sinkOf(session, got), window: 5, maxWindow: 5, attachedAt: 0 });
  attach(qualified('acme', 'ann'), '000000000000000a');
  const second = attach(qualified('acme', 'ann'), '000000000000000b');
  const bob = attach(qualified('acme', 'bob'), '000000000000000c');
  attach(qualified('acme', 'type:ocr'), '000000000000000d');
  attach('carl', '000000000000000e');
  expect(
    [...owner.queues.audience.namespaces].map((name) => [name, owner.queues.audience.size(name)]),
  ).toEqual([
    ['acme', 2],
    ['', 1],
  ]);

  owner.detach(second);
  owner.detach(bob);
  const task = taskBytes({ id: 'b', to: qualified('acme', '*'), payload: 'hello' });
  log.append(0, { subject: 'tasks', bytes: taskRecord(clock.now(), task), id: '' }, () => {});
  clock.advance(100);
  expect(got).toEqual(['000000000000000a hello']);
});

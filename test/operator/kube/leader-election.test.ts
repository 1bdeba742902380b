import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { Elector } from '../../../operator/kube/leader-election.ts';
import { KubeError } from '../../../operator/kube/errors.ts';
import type { Lease } from '../../../operator/kube/lease.ts';
import { microTime } from '../../../operator/kube/lease.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { ScriptedKube, flushPromises } from '../../support/operator/scripted-kube.ts';

const conflict = (): KubeError => new KubeError('conflict', 'changed', { status: 409 });
const missing = (): KubeError => new KubeError('not_found', 'none', { status: 404 });
const down = (): KubeError => new KubeError('unavailable', 'down', { status: 503 });

let clock: VirtualClock;
let kube: ScriptedKube;
let elector: Elector;
let transitions: string[];
/** Resolves when the leader's work has stopped; undefined: it stops immediately. */
let working: Promise<void> | undefined;

beforeEach(() => {
  clock = new VirtualClock();
  kube = new ScriptedKube();
  transitions = [];
  working = undefined;
  elector = new Elector({
    kube,
    clock,
    random: new SeededRandom(1),
    logger: silent,
    lease: { namespace: 'agenthub', name: 'operator' },
    identity: 'me',
    lead: () => transitions.push('lead'),
    lost: async () => {
      transitions.push('lost');
      await working;
      transitions.push('ended');
    },
  });
  elector.start();
});

afterEach(() => {
  clock.clear();
});

function lease(holderIdentity: string, resourceVersion: string, leaseDurationSeconds = 15): Lease {
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { namespace: 'agenthub', name: 'operator', uid: 'one', resourceVersion },
    spec: {
      holderIdentity,
      leaseDurationSeconds,
      leaseTransitions: 3,
      acquireTime: 'then',
      renewTime: 'then',
    },
  };
}

async function lead(): Promise<void> {
  await kube.take('get').answer(lease('', '1'));
  await kube.take('patch').answer(lease('me', '2'));
  expect([elector.leading, transitions]).toEqual([true, ['lead']]);
  transitions.length = 0;
}

/** Advances the clock, and runs the timers and promises that become due. */
async function pass(ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 250) {
    clock.advance(Math.min(250, ms - passed));
    await flushPromises();
  }
}

describe('a candidate', () => {
  test('creates a missing lease, in the format that the API server requires', async () => {
    await kube.take('get').fail(missing());
    const call = kube.take('create');
    expect(call.with[1]).toMatchObject({
      metadata: { namespace: 'agenthub', name: 'operator' },
      spec: {
        holderIdentity: 'me',
        leaseDurationSeconds: 15,
        leaseTransitions: 0,
        renewTime: '2001-09-09T01:46:40.000000Z',
      },
    });
    await call.answer(lease('me', '1'));
    expect([elector.leading, elector.leader, transitions]).toEqual([true, 'me', ['lead']]);
  });

  test('acquires a released lease, with a resource version precondition', async () => {
    await kube.take('get').answer(lease('', '7'));
    const call = kube.take('patch');
    expect(call.with[2]).toMatchObject({
      metadata: { resourceVersion: '7' },
      spec: { holderIdentity: 'me', leaseTransitions: 4 },
    });
    await call.fail(conflict());
    await kube.take('get').answer(lease('other', '8'));
    expect([elector.leading, elector.leader, kube.calls]).toEqual([false, 'other', []]);
  });

  test("waits until it has itself seen the same renewal for the lease's duration", async () => {
    for (let version = 1; version <= 5; version++) {
      await kube.take('get').answer(lease('other', `${version}`, 6));
      await pass(4000);
    }
    // The renew time is in 2001, but it changes, so the lease is held: clocks are not compared.
    expect(transitions).toEqual([]);
    await kube.take('get').answer(lease('other', '5', 6));
    await pass(4000);
    await kube.take('get').answer(lease('other', '5', 6));
    await kube.take('patch').answer(lease('me', '6'));
    expect(transitions).toEqual(['lead']);
  });

  test('does not acquire a lease that was renewed while the API server was unreachable', async () => {
    await kube.take('get').answer(lease('other', '1', 6));
    for (let attempt = 1; attempt <= 3; attempt++) {
      await pass(4000);
      await kube.take('get').fail(down());
    }
    await pass(4000);
    await kube.take('get').answer(lease('other', '2', 6));
    expect(kube.calls).toEqual([]);
  });

  test('keeps retrying after any API error', async () => {
    for (let attempt = 1; attempt <= 10; attempt++) {
      await kube.take('get').fail(attempt % 2 === 0 ? down() : conflict());
      await pass(4000);
    }
    await lead();
  });
});

describe('a leader', () => {
  beforeEach(lead);

  test('renews without reading', async () => {
    for (let version = 3; version <= 20; version++) {
      await pass(2000);
      const call = kube.take('patch');
      expect(call.with[2]).toMatchObject({
        metadata: { resourceVersion: `${version - 1}` },
        spec: { acquireTime: 'then', leaseTransitions: 3 },
      });
      await call.answer(lease('me', `${version}`));
    }
    expect([transitions, elector.leading]).toEqual([[], true]);
  });

  test('survives an outage that is shorter than the renew deadline', async () => {
    for (let attempt = 1; attempt <= 3; attempt++) {
      await pass(2000);
      await kube.take('patch').fail(down());
    }
    await pass(2000);
    await kube.take('patch').answer(lease('me', '3'));
    await pass(2000);
    expect([transitions, elector.leading]).toEqual([[], true]);
  });

  test('steps down before others may take over, even if its request hangs', async () => {
    await pass(9750);
    expect(transitions).toEqual([]);
    await pass(250);
    expect([transitions, elector.leading]).toEqual([['lost', 'ended'], false]);
  });

  test('ignores a renewal whose response arrives too late', async () => {
    await pass(2000);
    const call = kube.take('patch');
    await pass(12_500);
    await call.answer(lease('me', '3'));
    expect([transitions, elector.leading]).toEqual([['lost', 'ended'], false]);
  });

  test('renews again after a write that succeeded but lost its response', async () => {
    await pass(2000);
    await kube.take('patch').fail(down());
    await pass(2000);
    await kube.take('patch').fail(conflict());
    await kube.take('get').answer(lease('me', '3'));
    const call = kube.take('patch');
    expect(call.with[2]).toMatchObject({ metadata: { resourceVersion: '3' } });
    await call.answer(lease('me', '4'));
    expect([transitions, elector.leading]).toEqual([[], true]);
  });

  test('steps down immediately when another candidate holds the lease, and competes again', async () => {
    await pass(2000);
    await kube.take('patch').fail(conflict());
    await kube.take('get').answer(lease('other', '9'));
    expect([transitions, elector.leading, elector.leader]).toEqual([['lost', 'ended'], false, 'other']);
    await pass(4000);
    await kube.take('get').answer(lease('', '10'));
    await kube.take('patch').answer(lease('me', '11'));
    expect(transitions).toEqual(['lost', 'ended', 'lead']);
  });

  test('does not lead again before the work of its previous term has stopped', async () => {
    let end = (): void => {};
    working = new Promise((resolve) => (end = resolve));
    await pass(2000);
    await kube.take('patch').fail(conflict());
    await kube.take('get').answer(lease('other', '9'));
    await pass(4000);
    await kube.take('get').answer(lease('', '10'));
    await kube.take('patch').answer(lease('me', '11'));
    expect(transitions).toEqual(['lost']);
    end();
    await flushPromises();
    expect(transitions).toEqual(['lost', 'ended', 'lead']);
  });

  test('that stops releases the lease after its work has ended', async () => {
    let end = (): void => {};
    working = new Promise((resolve) => (end = resolve));
    const stopped = elector.stop();
    await flushPromises();
    expect([transitions, kube.calls, elector.leading]).toEqual([['lost'], [], false]);
    end();
    await flushPromises();
    await kube.take('get').answer(lease('me', '5'));
    const call = kube.take('patch');
    expect(call.with[2]).toMatchObject({ metadata: { resourceVersion: '5' }, spec: { holderIdentity: '' } });
    await call.answer(lease('', '6'));
    await stopped;
    expect(clock.pending).toBe(0);
  });

  test("that stops does not release another candidate's lease", async () => {
    const stopped = elector.stop();
    await flushPromises();
    await kube.take('get').answer(lease('other', '5'));
    await stopped;
    expect(kube.calls).toEqual([]);
  });
});

test('lease times have six decimals', () => {
  expect(microTime(1_000_000_000_123.5)).toBe('2001-09-09T01:46:40.123500Z');
  expect(microTime(1_000_000_000_007)).toBe('2001-09-09T01:46:40.007000Z');
});

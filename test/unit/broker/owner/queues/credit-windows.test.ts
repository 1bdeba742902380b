import { describe, expect, jest, test } from '@jest/globals';
import { waitOf } from '../../../../../src/broker/tasks/wait-reason.ts';
import fc from '../../../../support/fast-check.ts';
import { WorkersFixture } from '../../../../support/fixtures/workers-fixture.ts';

describe('leases of a removed attachment', () => {
  test('a lease of a removed attachment counts in another window of its session, and keeps its executor', () => {
    const program = new WorkersFixture();
    program.attach(1, 'ann');
    program.publish(1);
    program.attach(1, 'bob');
    program.detach(0);
    program.publish(1);
    expect(program.executors()).toEqual(['ann']);
    program.complete(0);
    expect(program.executors()).toEqual(['bob']);
  });

  test('detaching thousands of busy workers scans the leases of their session only once', () => {
    const program = new WorkersFixture();
    for (let worker = 0; worker < 2000; worker++) program.attach(1);
    program.publish(2000);
    const scans = jest.spyOn(program.owner.queues.leaseTable, 'heldBy');
    for (let worker = 0; worker < 2000; worker++) program.detach(0);
    for (let worker = 0; worker < 2000; worker++) program.attach(1);
    expect(scans).toHaveBeenCalledTimes(1);
    expect(program.workers.every(({ inFlight }) => inFlight === 1)).toBe(true);
  });
});

describe('leases from a former owner', () => {
  test('inherited leases fill the windows of all workers of their session', () => {
    const program = new WorkersFixture();
    for (const agent of ['ann', 'bob', 'cat']) program.attach(2, agent);
    program.publish(10);
    program.changeOwner();
    expect(program.workers.map(({ inFlight }) => inFlight)).toEqual([2, 2, 2]);
    expect(program.leases).toHaveLength(6);
  });

  test('inherited leases beyond the window keep their executor, and block new deliveries', () => {
    const program = new WorkersFixture();
    program.attach(3);
    program.publish(10);
    program.workers[0]!.resize(1);
    program.changeOwner();
    expect(program.executors()).toEqual(['ann', 'ann', 'ann']);
    for (const { slot } of program.leases) expect(waitOf(program.owner, slot, 0)?.holderGone).toBe(false);
    const held = [0, 0, 0].map((first) => (program.complete(first), program.leases.length));
    expect(held).toEqual([2, 1, 1]);
  });
});

test('a session gets tasks exactly until its windows are full, under random attaches, detaches and takeovers', () => {
  const step = fc.tuple(fc.constantFrom('attach', 'detach', 'complete', 'change owner'), fc.nat(11));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const program = new WorkersFixture();
      program.publish(200);
      for (const [what, pick] of steps) {
        const before = program.leases.length - Number(what === 'complete' && pick < program.leases.length);
        if (what === 'attach') program.attach(1 + (pick % 3));
        else if (what === 'detach') program.detach(pick % 3);
        else if (what === 'complete') program.complete(pick);
        else program.changeOwner();
        const windows = program.workers.reduce((sum, { window }) => sum + window, 0);
        expect(program.leases).toHaveLength(Math.max(before, windows));
      }
    }),
    { numRuns: 300 },
  );
});

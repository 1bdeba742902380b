import { describe, expect, jest, test } from '@jest/globals';
import fc from 'fast-check';
import type { Consumer, Sink } from '../../../../src/broker/owner/consumer.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import type { LeaseName } from '../../../../src/wire/lease.ts';
import { nameOf } from '../../../../src/wire/lease.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/owner.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

const SESSION = '00000000000000a1';
const MAILBOX = 'type:ask';
const ANY: ReadonlySet<string> = new Set();

/** A session with workers for one capability, and the owner of its mailbox. */
class Program {
  /** What it holds, oldest first. */
  readonly leases: LeaseName[] = [];
  readonly workers: Consumer[] = [];
  owner: Owner;
  private readonly clock = new VirtualClock();
  private readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  private readonly sink: Sink = {
    session: SESSION,
    incarnation: 1,
    client: '',
    ready: () => true,
    deliver: ({ lease }) => this.leases.push(nameOf(lease!)),
    leaseKept() {},
    leaseEnded() {},
    abort() {},
    tell() {},
  };
  private published = 0;

  constructor() {
    this.owner = this.serve();
  }

  publish(count: number): void {
    const tasks = Array.from({ length: count }, () => taskBytes({ id: `${this.published++}`, to: MAILBOX }));
    this.log.append(0, { subject: 'tasks', bytes: taskRecord(this.clock.now(), ...tasks), id: '' }, () => {});
    this.clock.advance(100);
  }

  attach(window: number, agent = 'ann'): void {
    const spec = { number: 1, listener: false, maxWindow: 100, attachedAt: 0, types: ANY, taskIds: ANY };
    this.workers.push(this.owner.attach(MAILBOX, { ...spec, sink: this.sink, agent, window }));
  }

  detach(index: number): void {
    for (const worker of this.workers.splice(index, 1)) this.owner.detach(worker);
  }

  complete(index: number): void {
    const { holders, endings } = this.owner;
    for (const lease of this.leases.splice(index, 1))
      endings.succeed(holders.held(lease, SESSION), '', undefined, this.clock.now());
    this.owner.settled(() => {});
  }

  /** Another owner takes over, and is told what the session holds and where it is attached. */
  changeOwner(): void {
    this.clock.advance(100);
    this.owner.stop();
    this.owner = this.serve();
    expect(this.owner.reconcile(this.sink, this.leases, 'all')).toEqual([]);
    for (const { window, spec } of this.workers.splice(0)) this.attach(window, spec.agent);
  }

  /** Who works on each of its tasks, according to the owner. */
  executors(): string[] {
    const { holders } = this.owner;
    return this.leases.map((lease) => holders.executor(holders.held(lease, SESSION)));
  }

  private serve(): Owner {
    const owner = new Owner(ownerOptions({ clock: this.clock, log: this.log }));
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    this.clock.advance(100);
    return owner;
  }
}

describe('a task that came through an attachment that is gone', () => {
  test('counts in the window of another one of its session, and is still the work of its own agent', () => {
    const program = new Program();
    program.attach(1, 'ann');
    program.publish(1);
    program.attach(1, 'bob');
    program.detach(0);
    program.publish(1);
    expect(program.executors()).toEqual(['ann']);
    program.complete(0);
    expect(program.executors()).toEqual(['bob']);
  });

  test('does not make all leases of its session be looked at again when thousands go', () => {
    const program = new Program();
    for (let worker = 0; worker < 2000; worker++) program.attach(1);
    program.publish(2000);
    const looks = jest.spyOn(program.owner.holders, 'heldBy');
    for (let worker = 0; worker < 2000; worker++) program.detach(0);
    for (let worker = 0; worker < 2000; worker++) program.attach(1);
    expect(looks).toHaveBeenCalledTimes(1);
    expect(program.workers.every(({ inFlight }) => inFlight === 1)).toBe(true);
  });
});

describe('what a session held at the former owner', () => {
  test('fills the windows of all its workers, so that none gets more than it has asked for', () => {
    const program = new Program();
    for (const agent of ['ann', 'bob', 'cat']) program.attach(2, agent);
    program.publish(10);
    program.changeOwner();
    expect(program.workers.map(({ inFlight }) => inFlight)).toEqual([2, 2, 2]);
    expect(program.leases).toHaveLength(6);
  });

  test('is the work of its agent also beyond the window, and nothing new comes before there is room', () => {
    const program = new Program();
    program.attach(3);
    program.publish(10);
    program.workers[0]!.resize(1);
    program.changeOwner();
    expect(program.executors()).toEqual(['ann', 'ann', 'ann']);
    const held = [0, 0, 0].map((first) => (program.complete(first), program.leases.length));
    expect(held).toEqual([2, 1, 1]);
  });
});

test('a session gets new tasks until its windows are full, and no further, whoever comes and goes', () => {
  const step = fc.tuple(fc.constantFrom('attach', 'detach', 'complete', 'change owner'), fc.nat(11));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const program = new Program();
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

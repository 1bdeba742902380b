import { expect, test } from '@jest/globals';
import type { Consumer, Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { NamespaceScheduler } from '../../../../../src/broker/owner/delivery/namespace-scheduler.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const PAYLOAD = Buffer.alloc(1024);
const ENDLESS = 1_000_000;

/** One owner with backlogs in several namespaces, and workers with unlimited windows. */
class SchedulerFixture {
  /** The namespace of each delivery, in order. */
  readonly delivered: string[] = [];
  /** How many more deliveries the shared link accepts. */
  room = Infinity;
  private readonly clock = new VirtualClock();
  private readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  private readonly owner: Owner;
  private readonly wanted: { readonly namespace: string; readonly mailbox: string }[] = [];
  private readonly consumers: Consumer[] = [];

  constructor(weights: Readonly<Record<string, number>>) {
    const { clock, log } = this;
    const scheduler = new NamespaceScheduler(clock, (namespace) => weights[namespace]!);
    this.owner = new Owner(ownerOptions({ clock, log, scheduler, recoveryGraceUntil: () => clock.now() }));
  }

  /** Queues `tasks` tasks in a mailbox of the namespace, and plans a worker for it. */
  add(namespace: string, mailbox: string, tasks: number): void {
    const to = qualified(namespace, mailbox);
    const entries = Array.from({ length: tasks }, (_, index) =>
      taskBytes({ id: `${index}`, to, payload: PAYLOAD }),
    );
    const bytes = taskRecord(this.clock.now(), ...entries);
    this.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    this.wanted.push({ namespace, mailbox: to });
  }

  /** Attaches all workers, then starts delivering. */
  begin(): void {
    const { owner, clock } = this;
    owner.follow(() => owner.begin(0, () => {}));
    clock.advance(100);
    for (const { namespace, mailbox } of this.wanted) this.consumers.push(this.worker(namespace, mailbox));
    owner.deliver();
    clock.advance(0);
  }

  /** Gives the link more room, and resumes all workers in a fixed order. */
  drained(room: number): void {
    this.room = room;
    for (const consumer of this.consumers) this.owner.resume(consumer);
    this.clock.advance(0);
  }

  /** How many of the first deliveries each namespace got. */
  counts(among: number): Readonly<Record<string, number>> {
    const counts: Record<string, number> = {};
    for (const name of this.delivered.slice(0, among)) counts[name] = (counts[name] ?? 0) + 1;
    return counts;
  }

  private worker(namespace: string, mailbox: string): Consumer {
    const sink = {
      id: `${this.consumers.length}`.padStart(16, '0'),
      ready: () => this.room > 0,
      deliver: () => {
        this.room--;
        this.delivered.push(namespace);
      },
    };
    return this.owner.attach(mailbox, {
      sink: sink as unknown as Sink,
      number: 1,
      agent: mailbox,
      listener: false,
      window: ENDLESS,
      maxWindow: ENDLESS,
      attachedAt: 0,
      types: new Set(),
      taskIds: new Set(),
    });
  }
}

test('a namespace with ten times the tasks and mailboxes gets only half of the deliveries while another one waits', () => {
  const fixture = new SchedulerFixture({ greedy: 1, modest: 1 });
  for (let mailbox = 0; mailbox < 10; mailbox++) fixture.add('greedy', `${mailbox}`, 1000);
  fixture.add('modest', '0', 1000);
  fixture.begin();
  const { greedy = 0, modest } = fixture.counts(fixture.delivered.lastIndexOf('modest') + 1);
  expect(modest).toBe(1000);
  expect(greedy).toBeGreaterThan(850);
  expect(greedy).toBeLessThan(1150);
  expect(fixture.delivered).toHaveLength(11_000);
});

test('deliveries follow the weights of namespaces, including the default namespace', () => {
  const fixture = new SchedulerFixture({ '': 3, tenant: 1 });
  fixture.add('tenant', 'a', 3000);
  fixture.add('', 'a', 3000);
  fixture.begin();
  const { tenant = 0, '': rest = 0 } = fixture.counts(3000);
  expect(rest / tenant).toBeGreaterThan(2.5);
  expect(rest / tenant).toBeLessThan(3.5);
});

test('a namespace does not get all the room of a link just because it is resumed first', () => {
  const fixture = new SchedulerFixture({ first: 1, second: 1 });
  fixture.add('first', 'a', 5000);
  fixture.add('second', 'a', 5000);
  fixture.room = 0;
  fixture.begin();
  for (let time = 0; time < 5; time++) fixture.drained(1000);
  const { first = 0, second = 0 } = fixture.counts(5000);
  expect(first + second).toBe(5000);
  expect(Math.abs(first - second)).toBeLessThan(500);
});

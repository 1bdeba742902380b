import { deepEqual } from 'node:assert/strict';
import type { Consumer, Sink } from '../../src/broker/owner/delivery/consumer.ts';
import { Owner } from '../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../src/log/memory.ts';
import type { TaskFields } from '../../src/wire/native/task-scan.ts';
import { readTaskFields } from '../../src/wire/native/task-scan.ts';
import type { LeaseId } from '../../src/wire/native/lease.ts';
import { copyLeaseId } from '../../src/wire/native/lease.ts';
import { VirtualClock } from './clock.ts';
import { ownerOptions } from './owner.ts';
import { taskBytes, taskRecord } from './tasks.ts';

const SESSION = '00000000000000a1';
const MAILBOX = 'type:ask';

/** A session with workers for one capability, and the owner of its mailbox. */
export class WorkersFixture {
  /** The leases that the session holds, oldest first. */
  readonly leases: LeaseId[] = [];
  /** All delivered tasks, in order. */
  readonly delivered: TaskFields[] = [];
  readonly workers: Consumer[] = [];
  owner: Owner;
  private readonly clock = new VirtualClock();
  private readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  private readonly sink: Sink = {
    session: SESSION,
    incarnation: 1,
    client: '',
    ready: () => true,
    deliver: ({ lease, bytes, start, end }) => {
      this.leases.push(copyLeaseId(lease!));
      this.delivered.push(readTaskFields(bytes.subarray(start, end)));
    },
    leaseKept() {},
    leaseEnded() {},
    abort() {},
    sendProgress() {},
  };
  private published = 0;

  constructor() {
    this.owner = this.serve();
  }

  /** Publishes tasks, whose ids count from 0. */
  publish(count: number, typeOf = (_index: number): string => ''): void {
    const tasks = Array.from({ length: count }, (_, index) =>
      taskBytes({ id: `${this.published++}`, to: MAILBOX, type: typeOf(index) }),
    );
    this.log.append(0, { subject: 'tasks', bytes: taskRecord(this.clock.now(), ...tasks), id: '' }, () => {});
    this.clock.advance(100);
  }

  attach(window: number, agent = 'ann', types: Iterable<string> = []): void {
    const filters = { types: new Set(types), taskIds: new Set<string>() };
    const spec = { number: 1, listener: false, maxWindow: 100, attachedAt: 0, ...filters };
    this.workers.push(this.owner.attach(MAILBOX, { ...spec, sink: this.sink, agent, window }));
  }

  detach(index: number): void {
    for (const worker of this.workers.splice(index, 1)) this.owner.detach(worker);
  }

  complete(index: number): void {
    const { leaseTable, transitions } = this.owner;
    for (const lease of this.leases.splice(index, 1))
      transitions.succeed(leaseTable.slotOfHeld(lease, SESSION), '', undefined, this.clock.now());
    this.owner.settled(() => {});
  }

  /** Starts a new owner, and restores the session's leases and attachments on it. */
  changeOwner(): void {
    this.clock.advance(100);
    this.owner.stop();
    this.owner = this.serve();
    deepEqual(this.owner.reconcile(this.sink, this.leases, 'all'), []);
    for (const { window, spec } of this.workers.splice(0)) this.attach(window, spec.agent, spec.types);
  }

  /** The executor of each lease, according to the owner. */
  executors(): string[] {
    const { leaseTable } = this.owner;
    return this.leases.map((lease) => leaseTable.executor(leaseTable.slotOfHeld(lease, SESSION)));
  }

  private serve(): Owner {
    const owner = new Owner(ownerOptions({ clock: this.clock, log: this.log }));
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    this.clock.advance(100);
    return owner;
  }
}

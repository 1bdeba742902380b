import { setImmediate } from 'node:timers/promises';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import type { HubOptions } from '../../../src/client/hub/hub.ts';
import type { Handler } from '../../../src/client/index.ts';
import { MIN_QUIET_MS } from '../../../src/client/steps/time-limits.ts';
import type { Idle, Settlement, Write } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { StreamEvent } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema, WaitEnd } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { JournalHeader } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker, leaseNo } from './fake-broker.ts';

type NewEvent = NonNullable<MessageInitShape<typeof StreamEventSchema>['event']>;

/** A fake broker that keeps the events of one task. Each wait ends by its time as soon as the task is suspended. */
export class JournalBroker extends FakeBroker {
  readonly events: StreamEvent[] = [];
  /** All writes that the worker has sent. */
  readonly writes: Write[] = [];
  /** Whether the worker crashes now. Asked before and after each write is stored, and before a settlement is. */
  crashes = (): boolean => false;
  private header: JournalHeader | undefined;
  private attempt = 1;
  private deliveries = 0;
  private continuesAttempt = false;
  private hasWritten = false;

  /** All chunks of output. */
  get chunks(): string[] {
    return this.events.flatMap(({ event }) =>
      event.case === 'output' ? String(event.value.value.value) : [],
    );
  }

  /** Runs all promise callbacks before each callback of the clock, as Node does. Muting depends on that order. */
  override async settle(): Promise<void> {
    do await setImmediate();
    while (this.clock.tick());
  }

  async work(handler: Handler, options?: Partial<HubOptions>): Promise<void> {
    const worker = (await this.connected(options)).work('w', handler);
    await this.settle();
    await worker;
  }

  /** Delivers the task, with all its events unless `firstPage` is less. */
  deliver(firstPage = Infinity): void {
    const { events, continuesAttempt } = this;
    const serialized = events.slice(0, firstPage).map((event) => toBinary(StreamEventSchema, event));
    const journal = { events: serialized, eventCount: events.length, continuesAttempt, header: this.header };
    const task = { id: 't1', to: 'w', continuation: events.length > 0 ? { journal } : undefined };
    this.hasWritten = false;
    this.link.deliver(1, leaseNo(++this.deliveries), task, this.attempt);
  }

  /** Delivers the task, and stores its writes until it is settled. Returns undefined after a crash. */
  async run(): Promise<Settlement | undefined> {
    this.deliver();
    return this.serve();
  }

  /** Like {@link run}, for a task that is already delivered. */
  async serve(): Promise<Settlement | undefined> {
    while (await this.hasFrames()) {
      for (const frame of this.link.frames.splice(0)) {
        for (const { batch, writes } of frame.write) {
          this.writes.push(...writes);
          if (this.crashes()) return this.crash();
          for (const write of writes) this.store(write);
          if (this.crashes()) return this.crash();
          this.link.send({ writeAck: [{ batch }] });
        }
        const settlement = frame.settle[0]?.settlements[0];
        if (settlement) return this.crashes() ? this.crash() : this.settled(settlement);
      }
    }
    throw new Error('the worker does not settle its task');
  }

  /** Aborts the lease, and lets the handler unwind. */
  async abort(): Promise<void> {
    this.link.send({ abort: [{ lease: leaseNo(this.deliveries), reason: 'the lease is lost' }] });
    await this.settle();
  }

  /** A handler that waits must be quiet for a moment before its task is suspended. */
  private async hasFrames(): Promise<boolean> {
    await this.settle();
    if (this.link.frames.length === 0) await this.pass(MIN_QUIET_MS);
    return this.link.frames.length > 0;
  }

  private async crash(): Promise<undefined> {
    await this.abort();
    this.link.frames.length = 0;
    this.endAttempt();
    return undefined;
  }

  private store({ number, chunks, parts, steps, entries }: Write): void {
    if (number === 0) return;
    this.beginWriting();
    for (const value of chunks) this.add({ case: 'output', value });
    for (const value of parts) this.add({ case: 'stepPart', value });
    for (const value of steps) this.add({ case: 'step', value });
    for (const { entry } of entries) {
      if (entry.case === 'header') this.header = entry.value;
      if (entry.case === 'handOver') this.add(entry);
      if (entry.case === 'openWait') this.add({ case: 'waitOpened', value: entry.value });
    }
  }

  private settled(settlement: Settlement): Settlement {
    const { verdict } = settlement;
    if (verdict.case === 'failed') this.endAttempt();
    else if (verdict.case === 'released' && verdict.value.suspension?.idle)
      this.suspend(verdict.value.suspension.idle);
    return settlement;
  }

  private suspend({ waits, event }: Idle): void {
    this.beginWriting();
    this.add({ case: 'suspended', value: event ?? {} });
    for (const id of waits) this.add({ case: 'waitEnded', value: { id, end: WaitEnd.ELAPSED } });
    this.continuesAttempt = true;
  }

  private beginWriting(): void {
    if (!this.hasWritten && !this.continuesAttempt) this.add({ case: 'attempt', value: {} });
    this.hasWritten = true;
    this.continuesAttempt = false;
  }

  private endAttempt(): void {
    this.attempt++;
    this.continuesAttempt = false;
  }

  private add(event: NewEvent): void {
    this.events.push(create(StreamEventSchema, { event }));
  }
}

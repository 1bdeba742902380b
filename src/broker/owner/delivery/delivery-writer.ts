import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { Delivery, NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import {
  continuationOf,
  REDELIVERED,
  withContinuation,
  withoutContinuation,
} from '../../../wire/native/streams/continuation.ts';
import { asReplayed } from '../../../wire/native/tasks/replayed-task.ts';
import { afterLabels } from '../../../wire/native/tasks/task-labels.ts';
import { afterLineage } from '../../../wire/native/tasks/task-lineage.ts';
import { entryBodyStart } from '../../../wire/records/entry.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { Requeues } from '../tasks/requeues.ts';
import type { OwnerTraces } from '../base/traces.ts';
import { mayHaveChildren } from '../base/task-fields.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { Prefetcher } from './prefetcher.ts';

/** The fixed cost of a delivery in addition to the size of its task, in bytes. */
const DELIVERY_OVERHEAD = 256;

/** Options of {@link DeliveryWriter}. */
export interface DeliveryWriterOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly watchBuffer: WatchBuffer;
  readonly prefetcher: Prefetcher;
  readonly requeues: Requeues;
  readonly metrics: Metrics;
  /** `undefined`: nothing is traced. */
  readonly traces: OwnerTraces | undefined;
}

/** Writes deliveries to the sinks of attachments. */
export class DeliveryWriter {
  /** The bytes delivered since the last {@link reset}. */
  sent = 0;
  private readonly options: DeliveryWriterOptions;
  private readonly delivery = new Delivery();

  constructor(options: DeliveryWriterOptions) {
    this.options = options;
  }

  /** Leases the task to the worker, and delivers it. */
  lease(slot: number, worker: Consumer, now: number): void {
    const { state, leaseTable, watchBuffer, prefetcher, requeues, metrics, traces } = this.options;
    const lease = leaseTable.grant(slot, worker, now);
    if (!lease) return;
    requeues.delivered(slot, lease);
    this.write(slot, worker, lease);
    prefetcher.clear(slot);
    watchBuffer.record(slot, TaskState.RUNNING);
    metrics.delivered.add();
    if (lease.delivery > 1) metrics.redelivered.add();
    else metrics.routing.observe((now - state.tasks.accepted[slot]!) / 1000);
    if (traces !== undefined && state.tasks.kind[slot] === Kind.task) this.trace(traces, slot, worker);
  }

  /** Delivers a copy of the task, without a lease. */
  copy(slot: number, listener: Consumer): void {
    this.write(slot, listener, undefined);
  }

  /** Call after each run. Drops the reference to the last record, which may be large. */
  reset(): void {
    this.sent = 0;
    this.delivery.bytes = NO_BYTES;
  }

  private trace(traces: OwnerTraces, slot: number, worker: Consumer): void {
    const { tasks, batches } = this.options.state;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    traces.delivered(bytes, entryBodyStart(bytes, offset), offset + tasks.length[slot]!, {
      shard: this.options.shard,
      session: worker.session,
      attempt: tasks.attempts[slot]! + 1,
      acceptedMs: tasks.accepted[slot]!,
    });
  }

  private write(slot: number, consumer: Consumer, lease: LeaseId | undefined): void {
    const { tasks, batches, streams } = this.options.state;
    const { delivery } = this;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    this.sent += this.options.state.entryBytes(slot) + DELIVERY_OVERHEAD;
    delivery.attachment = consumer.spec.number;
    delivery.lease = lease;
    delivery.attempt = tasks.attempts[slot]! + 1;
    delivery.acceptedMs = tasks.accepted[slot]!;
    delivery.isResult = tasks.kind[slot] === Kind.result;
    delivery.bytes = bytes;
    delivery.start = entryBodyStart(bytes, offset);
    delivery.end = offset + tasks.length[slot]!;
    const stream = streams.get(slot);
    const isRedelivered = mayHaveChildren(this.options.state, slot);
    const continues = stream !== undefined || isRedelivered;
    let body = this.options.prefetcher.bodyOf(slot);
    if (continues)
      body ??= withContinuation(
        asReplayed(bytes.subarray(delivery.start, delivery.end), stream?.ledger),
        stream ? continuationOf(stream, this.options.events.earlierOutput(slot), isRedelivered) : REDELIVERED,
      );
    if (body) {
      // A listener may read the mailbox, but perhaps not the task's state and inputs.
      delivery.bytes = lease || !continues ? body : withoutContinuation(body);
      delivery.start = 0;
      delivery.end = delivery.bytes.length;
    }
    if (delivery.isResult) delivery.start = afterLabels(delivery.bytes, delivery.start, delivery.end);
    else if (tasks.flags[slot]! & Flag.child)
      delivery.start = afterLineage(delivery.bytes, delivery.start, delivery.end);
    consumer.sink.deliver(delivery);
  }
}

/** The unary calls that a worker makes with the lease of a task. */
import { create } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { unlessAborted } from '../../std/timeout.ts';
import type {
  HeldLease,
  ReadWaitEndsResponse,
  ReserveCostResponse,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker,
  HeldLeaseSchema,
  ReadJournalRequestSchema,
  ReadWaitEndsRequestSchema,
  ReserveCostRequestSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { StreamEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Delivery } from '../connection/delivery.ts';
import { isTransient } from '../tasks/failures.ts';
import { LEASE_CALL_TIMEOUT_MS, MAX_LEASE_CALL_PAUSE_MS, MIN_LEASE_CALL_PAUSE_MS } from './time-limits.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

const RETRY = { initialMs: MIN_LEASE_CALL_PAUSE_MS, maxMs: MAX_LEASE_CALL_PAUSE_MS };
/** Failures in a row after which a warning is logged. Fewer are normal when a shard moves. */
const WARNING_FAILURES = 8;

/** A task that a worker holds. */
export interface LeasedTask {
  /** The mailbox that the worker is attached to. */
  readonly mailbox: string;
  readonly taskId: string;
  readonly delivery: Delivery;
  /** Ends the calls, which reject with its reason. */
  readonly signal: AbortSignal;
}

/** Returns at least one of the events that follow the number `after`. */
export function readPage(
  after: number,
  task: LeasedTask,
  deps: StreamDependencies,
  omitOutput = false,
): Promise<StreamEvent[]> {
  const { mailbox, taskId } = task;
  return callUntilAborted(task, deps, async (lease) => {
    const request = create(ReadJournalRequestSchema, { mailbox, taskId, lease, after, omitOutput });
    const { events } = await deps.session.call(Broker.method.readJournal, request, LEASE_CALL_TIMEOUT_MS);
    if (events.length === 0) throw new HubError('unavailable', 'the journal is incomplete');
    return events;
  });
}

/** See `Broker.ReadWaitEnds`. */
export function readWaitEnds(
  after: number,
  task: LeasedTask,
  deps: StreamDependencies,
): Promise<ReadWaitEndsResponse> {
  return callUntilAborted(task, deps, (lease) => {
    const request = create(ReadWaitEndsRequestSchema, { mailbox: task.mailbox, lease, after });
    return deps.session.call(Broker.method.readWaitEnds, request, LEASE_CALL_TIMEOUT_MS);
  });
}

/**
 * Resolves when the estimate of a step is reserved. A wait for a limit of the task's fairness key runs in `withoutSlot`.
 *
 * @throws HubError `exhausted` if the budget has no room.
 */
export async function reserveCost(
  step: string,
  cost: number,
  task: LeasedTask & { readonly withoutSlot: (wait: () => Promise<void>) => Promise<void> },
  deps: StreamDependencies,
): Promise<void> {
  const reserve = (lease: HeldLease): Promise<ReserveCostResponse> => {
    const request = create(ReserveCostRequestSchema, { mailbox: task.mailbox, lease, step, cost });
    return deps.session.call(Broker.method.reserveCost, request, LEASE_CALL_TIMEOUT_MS);
  };
  for (;;) {
    const { reserved, waitsForKey } = await callUntilAborted(task, deps, reserve);
    if (reserved) return;
    if (waitsForKey) break;
  }
  await task.withoutSlot(async () => {
    while (!(await callUntilAborted(task, deps, reserve)).reserved);
  });
}

/** A new owner answers `aborted` until the session has reported the lease. If the lease is lost, the job is aborted. */
async function callUntilAborted<T>(
  { mailbox, taskId, delivery, signal }: LeasedTask,
  { session, clock, random, logger }: StreamDependencies,
  call: (lease: HeldLease) => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    signal.throwIfAborted();
    try {
      const lease = create(HeldLeaseSchema, { sessionId: session.id, lease: delivery.leaseBytes });
      return await unlessAborted(call(lease), signal);
    } catch (thrown) {
      const error = toHubError(thrown);
      if (error.code !== 'aborted' && !isTransient(error)) throw error;
      if (attempt === WARNING_FAILURES)
        logger.warn(
          { mailbox, task: taskId, code: error.code },
          `a task with steps waits for its broker: ${error.message}`,
        );
      await sleep(clock, error.retryAfterMs ?? backoff(attempt, RETRY, random.float()), signal);
    }
  }
}

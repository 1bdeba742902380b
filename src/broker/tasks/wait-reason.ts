import type { MessageInitShape } from '@bufbuild/protobuf';
import { bareName } from '../../core/namespace.ts';
import { replayVersionOf } from '../../core/shard/journal-summary.ts';
import { acceptsType } from '../../core/shard/subscription.ts';
import { Flag, State } from '../../core/shard/task-table.ts';
import { openWaits } from '../../core/shard/task-waits.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import type { TaskWaitSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Consumer } from '../owner/queues/consumer.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { awaitsSubtasks, openSleep, timeoutOf } from '../owner/base/open-wait.ts';
import { addresseeOf, claimantOf, fieldsOf } from '../owner/base/task-fields.ts';
import type { OwnerView } from '../owner/view.ts';

/** What a task is waiting for, as the API shows it. */
type Wait = MessageInitShape<typeof TaskWaitSchema>;

/** The limit for counting the tasks ahead. */
const MAX_AHEAD = 100_000;
/** How many workers that are set aside are named. */
const MAX_NAMED = 10;

/** What a live task is waiting for; `undefined` for a dead letter. */
export function waitOf(owner: OwnerView, slot: number, now: number): Wait | undefined {
  const { state } = owner;
  const { ready, subscriptions, leaseTable } = owner.queues;
  const { uncommitted } = owner.log;
  const { attempts } = owner.tasks;
  const { tasks, types } = state;
  if (tasks.state[slot] === State.dead) return undefined;
  const mailbox = addresseeOf(owner.state, slot);
  if (uncommitted.transition[slot] === PendingTransition.ending) return { cause: WaitCause.ENDING, mailbox };
  if (tasks.state[slot] === State.suspended) {
    const timeoutAt = timeoutOf(state, slot);
    return {
      cause: WaitCause.INPUT,
      handlerWaits: true,
      mailbox,
      ...(timeoutAt < Infinity && { untilMs: milliseconds(timeoutAt) }),
    };
  }
  const error = attempts.failureOf(slot);
  if (leaseTable.isLeased(slot)) {
    const cause = causeOfHeld(owner, slot);
    return {
      cause,
      ...throttledKeyOf(owner, slot, cause),
      mailbox,
      error,
      heldSinceMs: milliseconds(leaseTable.since(slot)),
      holderGone: !leaseTable.consumer(slot) && leaseTable.agentOf(leaseTable.holderOf(slot), slot) === '',
    };
  }
  const throttledMs = throttledFor(owner, slot, now);
  const dueAt = ready.has(slot) ? 0 : tasks.notBefore[slot]!;
  const untilMs = dueAt > now || throttledMs === Infinity ? dueAt : now + throttledMs;
  const workers = subscriptions.workers(tasks.mailbox[slot]!);
  const type = types.text(tasks.type[slot]!);
  const accepting = workers.filter((worker) => acceptsType(worker, type) && canContinue(owner, slot, worker));
  const cause = causeOf(owner, slot, now);
  const setAside = owner.delivery.chooser.setAsideFor(slot, tasks.mailbox[slot]!, now);
  return {
    cause,
    handlerWaits: cause === WaitCause.SLEEP && !isRetryDelay(owner, slot),
    mailbox,
    error,
    ahead: ready.has(slot) ? ready.ahead(slot, MAX_AHEAD) : 0,
    blockedBy: ready.isBlocked(slot) ? blockerOf(owner, slot) : '',
    workers: workers.length,
    willing: accepting.length,
    credit: accepting.reduce((sum, { credit }) => sum + credit, 0),
    setAside: setAside.slice(0, MAX_NAMED).map(({ spec }) => bareName(spec.agent)),
    ...throttledKeyOf(owner, slot, cause),
    ...(cause === WaitCause.CREDIT && avoidanceOf(owner, slot, accepting, now)),
    ...(untilMs > now && cause !== WaitCause.SUBTASKS ? { untilMs: milliseconds(untilMs) } : {}),
  };
}

/** How many of these workers are free, although the task waits for credit, and until when the task avoids them. */
function avoidanceOf(owner: OwnerView, slot: number, workers: readonly Consumer[], now: number): Wait {
  const free = workers.filter(({ credit }) => credit > 0);
  if (free.length === 0) return {};
  const choice = owner.delivery.chooser.choice(slot, owner.state.tasks.mailbox[slot]!, now);
  const delayMs = free.reduce((least, worker) => Math.min(least, choice.avoidsForMs(worker)), Infinity);
  return delayMs === Infinity
    ? { avoided: free.length, awaitsTrial: true }
    : { avoided: free.length, avoidedUntilMs: milliseconds(now + delayMs) };
}

/** What a task that a worker holds is waiting for. */
export function causeOfHeld({ state, queues }: OwnerView, slot: number): WaitCause {
  const gate = queues.throttling.existingGate(state.mailboxes.name(state.tasks.mailbox[slot]!));
  if (gate?.waitsForCost(slot)) return WaitCause.STEP_COST;
  return queues.leaseTable.windows.isWaiting(slot) ? WaitCause.SUBTASKS : WaitCause.WORK;
}

/** What a queued, delayed or suspended task is waiting for. Cheap enough to call for each task of a list. */
export function causeOf(owner: OwnerView, slot: number, now: number): WaitCause {
  const { state } = owner;
  const { ready, subscriptions } = owner.queues;
  const { tasks, types } = state;
  if (tasks.state[slot] === State.suspended) return WaitCause.INPUT;
  if (!ready.has(slot) && state.streams.get(slot)?.journal.hold) return WaitCause.HELD;
  if (!ready.has(slot) && openSleep(state, slot, now)) return WaitCause.SLEEP;
  if (!ready.has(slot) && awaitsSubtasks(state, slot, now)) return WaitCause.SUBTASKS;
  if (owner.queues.outages.isPostponed(slot)) return WaitCause.OUTAGE;
  if (tasks.notBefore[slot]! > now && !ready.has(slot))
    // An imported task has attempts, but no deliveries in this cluster.
    return tasks.deliveries[slot]! + tasks.attempts[slot]! > 0 ? WaitCause.BACKOFF : WaitCause.DELAY;
  if (owner.log.uncommitted.transition[slot] === PendingTransition.migrating) return WaitCause.OWNER;
  if (owner.queues.throttling.isPaused(tasks.mailbox[slot]!)) return WaitCause.PAUSED;
  const workers = subscriptions.workers(tasks.mailbox[slot]!);
  const canDeliver = owner.delivery.dispatcher.canDeliver(now);
  // A drained broker has sent its workers away, and admits no new one.
  if (workers.length === 0) return canDeliver ? WaitCause.NO_WORKER : WaitCause.OWNER;
  const type = types.text(tasks.type[slot]!);
  const isWilling = (worker: Consumer): boolean =>
    acceptsType(worker, type) && canContinue(owner, slot, worker);
  if (!workers.some(isWilling))
    return workers.some((worker) => acceptsType(worker, type)) ? WaitCause.OLD_WORKERS : WaitCause.TYPE;
  if (ready.isBlocked(slot)) return WaitCause.SERIAL_KEY;
  if (!canDeliver) return WaitCause.OWNER;
  if (owner.queues.throttling.gate(tasks.mailbox[slot]!)?.isProbing) return WaitCause.OUTAGE;
  if (throttledFor(owner, slot, now) > 0) return WaitCause.THROTTLE;
  const free = workers.filter((worker) => worker.credit > 0 && isWilling(worker));
  if (free.length === 0) return WaitCause.CREDIT;
  const isSuspect = (tasks.flags[slot]! & Flag.suspect) !== 0;
  if (isSuspect && !free.some(({ session }) => owner.delivery.poisonDetector.accepts(session, now)))
    return WaitCause.SUSPECT;
  const tiers = owner.delivery.chooser.tiers(slot, tasks.mailbox[slot]!, now);
  if (!tiers.some((tier) => tier === undefined || free.some(tier))) return WaitCause.CREDIT;
  return owner.deliveryBlocked ? WaitCause.LOG : WaitCause.TURN;
}

function isRetryDelay({ state }: OwnerView, slot: number): boolean {
  const waits = openWaits(state.streams.get(slot)!.journal);
  return waits.length > 0 && waits.every(({ kind }) => kind === 'retry');
}

function canContinue({ state }: OwnerView, slot: number, { sink }: Consumer): boolean {
  return (sink.replayVersion ?? 0) >= replayVersionOf(state.streams.get(slot)?.journal);
}

/** The id of the other task that has the serial key of a blocked task, or ''. */
function blockerOf({ state, queues }: OwnerView, slot: number): string {
  const holder = queues.serialKeys.queueOf(slot)?.holder ?? slot;
  return holder === slot ? '' : fieldsOf(state, holder).id;
}

/** How long the throttle of the task's mailbox blocks deliveries, in milliseconds. */
function throttledFor(owner: OwnerView, slot: number, now: number): number {
  if (!owner.delivery.dispatcher.canDeliver(now)) return 0;
  const { state, queues } = owner;
  const gate = queues.throttling.gate(state.tasks.mailbox[slot]!);
  if (!gate) return 0;
  const { cost } = fieldsOf(state, slot);
  return Math.max(gate.wait(cost, claimantOf(state, slot)), gate.keys.find(slot)?.wait(cost) ?? 0);
}

/** Names the fairness key of the task, if a limit per key is the cause of its wait. */
function throttledKeyOf(
  { state, queues }: OwnerView,
  slot: number,
  cause: WaitCause,
): { throttledKey?: string } {
  const key = queues.throttling
    .existingGate(state.mailboxes.name(state.tasks.mailbox[slot]!))
    ?.keys.find(slot);
  if (!key) return {};
  const isCause =
    cause === WaitCause.THROTTLE
      ? key.wait(fieldsOf(state, slot).cost) > 0
      : cause === WaitCause.STEP_COST && key.hasClaims;
  return isCause ? { throttledKey: key.name } : {};
}

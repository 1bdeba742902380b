/**
 * The time limits of the step logic.
 *
 * A limit has the same name in each SDK, apart from its case and its unit. It also has the same value, unless its
 * comment says otherwise. docs/internals/glossary.md defines the terms. The defaults of the
 * retry options are with those options. `MAX_WAIT_MS` is in src/wire, because the broker uses it too.
 */

// The order of outcomes.

/**
 * How long a replay waits for a recorded call before it holds a new call, or gives up the recorded order. The handler may
 * be doing its own I/O before that call, but a deployment may also have removed the call.
 */
export const STALL_DELAY_MS = 3_000;

/**
 * Replaces `STALL_DELAY_MS` for a call that a correct handler may skip. Example: charge fails, and the handler calls
 * the step notify. In the next attempt, charge succeeds, so notify is never called. This happens in ordinary retries,
 * so the delay is short.
 */
export const OPTIONAL_CALL_DELAY_MS = 250;

// Changed handlers.

/** A concurrent call gets twice the time that the earlier runs have taken, between `STALL_DELAY_MS` and this limit. */
export const MAX_BRANCH_DELAY_MS = 60_000;

/** An upload can't be sent twice, so it waits this long for the other branches before it asks whether it is new. */
export const UPLOAD_DELAY_MS = 250;

/**
 * A held task is delivered again after this time, plus up to as much jitter. The task then finds a worker with matching
 * code soon after a rollback, but does not keep the other workers busy.
 */
export const HOLD_DELAY_MS = 2_000;

/**
 * An idle parent asks the broker whether its sub-tasks wait, one sub-task at a time. A round is the time for looking up
 * all of them. The round doubles with each check, so that slow sub-tasks cost the broker few calls, and a new request
 * resets it. Two lookups are at least `FIRST_LOOKUP_ROUND_MS` apart.
 */
export const FIRST_LOOKUP_ROUND_MS = 1_000;
export const MAX_LOOKUP_ROUND_MS = 30_000;

// Quiet periods: how long a handler must stay idle before its task is suspended. The longest one that applies is used.

/**
 * The usual case: the handler awaits a wait, and does nothing else. The period is short, because readers see a question
 * only at the suspension.
 */
export const MIN_QUIET_MS = 10;

/**
 * The waits may have lost a race. Example: a step wins against a sleep, and the handler continues with its own I/O.
 * Only the abandoned sleep is pending, so the handler looks idle.
 */
export const LOSER_QUIET_MS = 500;

/**
 * The broker is about to end a wait, for example because its input has arrived before the call. A suspension would only
 * cost a replay. The period runs out only if the broker is slow. Each SDK has another value, for no known reason.
 */
export const INPUT_QUIET_MS = 2_000;

/**
 * Sub-tasks are pending beside the waits. The next run must request each of them again, so the period grows with their
 * number, between these bounds.
 */
export const QUIET_PER_REQUEST_MS = 100;
export const MIN_REQUEST_QUIET_MS = 1_000;
export const MAX_REQUEST_QUIET_MS = 60_000;

/**
 * Replaces the period for pending sub-tasks if the worker is stopping, or if this run has asked a question, which readers
 * see only at the suspension.
 */
export const QUESTION_QUIET_MS = 250;

/**
 * The handler awaits only sub-tasks. The end of any of them replays the handler, so the period doubles with each such
 * suspension. A fan-out is then replayed a few times, whatever its size. A stopping worker does not wait for this period.
 */
export const PARENT_QUIET_MS = 10_000;

/**
 * After a premature suspension, the next period is the time that the handler has worked without a call, times the
 * factor, plus the margin. The period grows because the next run repeats that work, and may be slower.
 */
export const PREMATURE_QUIET_FACTOR = 2;
export const PREMATURE_QUIET_MARGIN_MS = 1_000;

/**
 * The check for idleness visits each pending call. So a handler with many pending calls must first be quiet for this
 * long. Otherwise a fan-out would pay for a check after each outcome.
 */
export const IDLE_CHECK_DELAY_MS = 10;

// Unwinding.

/**
 * How long a scope may take to end after the suspension. Code that has swallowed the error may never end. Go has a
 * shorter limit than the other SDKs, and raises it after a long quiet period. No reason is known for the difference.
 */
export const UNWINDING_TIMEOUT_MS = 30_000;

// Tries and waits.

/**
 * The longest delay between two tries that passes in the worker, which saves a replay. A longer delay is a wait, which
 * frees the worker.
 */
export const MAX_LOCAL_DELAY_MS = 5_000;

/** How long the body of a step may take to stop after its timeout. Otherwise no try follows. */
export const STOP_DELAY_MS = 1_000;

/** Limits the delay that a service requests, so that a wrong Retry-After header can't postpone a task for days. */
export const MAX_RETRY_AFTER_MS = 3_600_000;

/**
 * How often a run checks whether its running steps have ended, if its worker is stopping or its task is held. The
 * release of the task is late by at most this time.
 */
export const GATE_CHECK_INTERVAL_MS = 50;

// Calls to the broker.

/**
 * The pause after a failed call with the task's lease doubles between these bounds. A moved shard is soon available
 * again, but an outage may last. Go uses the backoff of its connection.
 */
export const MIN_LEASE_CALL_PAUSE_MS = 50;
export const MAX_LEASE_CALL_PAUSE_MS = 2_000;

/**
 * Longer than a broker holds a reservation that waits for a throttle, whatever the connection's `callMs`. The other
 * SDKs use the fixed timeout of their unary calls.
 */
export const LEASE_CALL_TIMEOUT_MS = 30_000;

// Warnings.

/**
 * How long requests may block all slots of a worker before a possible deadlock is logged. Shorter blocks are normal
 * under load. The check repeats at the interval.
 */
export const BLOCKED_WARNING_DELAY_MS = 5_000;
export const BLOCKED_CHECK_INTERVAL_MS = 1_000;

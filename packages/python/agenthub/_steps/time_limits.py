"""The time limits of the step logic.

A limit has the same name in each SDK, apart from its case and its unit. It also has the same value, unless its comment
says otherwise. docs/internals/glossary.md defines the terms. The defaults of the retry options
are with those options.

Import the module instead of its names, so that a test can patch a limit in one place.
"""

# The order of outcomes.

# How long a replay waits for a recorded call before it gives up the recorded order. The handler may be doing its own
# I/O before that call, but a deployment may also have removed the call.
STALL_DELAY_S = 3.0

# Replaces STALL_DELAY_S for a call that a correct handler may skip. Example: charge fails, and the handler calls the
# step notify. In the next attempt, charge succeeds, so notify is never called. This happens in ordinary retries, so the
# delay is short.
OPTIONAL_CALL_DELAY_S = 0.25

# Example: `asyncio.timeout(60)` encloses a step of 50 s, and cancels the next step after 10 s. A replay skips the first
# step, so the second step is cancelled only after 60 s. The replay therefore adds the durations of skipped steps to
# STALL_DELAY_S, up to this limit. The other SDKs repeat a recorded timeout without the program's timer.
MAX_SKIPPED_TIME_S = 600

# How many iterations of its event loop a handler gets to react to an outcome. An outcome needs several iterations to
# pass through `gather` or `wait`.
LOOP_TURNS = 20

# How often a pause checks that its event loop still runs. `asyncio.run` in a thread may return before those iterations.
LOOP_CHECK_INTERVAL_S = 0.5

# How long a thread may react to an outcome before its scope gets the next outcome. A replay has both outcomes of a race
# at once, so the loser could otherwise overtake the winner. TypeScript waits for one iteration of the event loop
# instead. No reason is known for the difference between Python and Go.
TURN_PAUSE_S = 0.02

# Replaces TURN_PAUSE_S after the outcome of a sub-task. If more calls are pending than FULL_PAUSES, the pause shrinks
# in proportion, so that a large fan-out stays fast.
SUBTASK_TURN_PAUSE_S = 0.005
FULL_PAUSES = 4

# How long outcomes wait for further calls of threads. Example: a thread requests A and then B, and B has won in an
# earlier run. The replay must not hand over A before the thread has requested B.
NEXT_CALL_PAUSE_S = 0.005

# A thread that waits for the GIL, a lock or short I/O has not reacted yet, so its pause is extended in these
# increments. One fan-out shares the extensions, so that branches with their own I/O stay concurrent. Go sees only
# whether any goroutine of the process is busy, and limits each extension by CPU time.
TURN_EXTENSION_S = 0.01
MAX_TURN_EXTENSIONS = 100

# On a busy machine, a thread that is blocked for a sub-task may wake only after TURN_PAUSE_S. So its pause begins when
# the thread has woken. The scope waits at most this long for that.
WAKE_UP_TIMEOUT_S = 2.0

# Changed handlers.

# A new call or a return waits STALL_DELAY_S for the next recorded call. If that call was concurrent, its branch may
# first repeat slow work, so the wait lasts twice as long as the task has run, up to this limit.
MAX_PATIENCE_S = 60.0

# A held task is delivered again after this time, plus up to as much jitter. The task then finds a worker with matching
# code soon after a rollback, but does not keep the other workers busy.
HOLD_DELAY_MS = 2000

# An idle parent asks the broker whether its sub-tasks wait, one sub-task at a time. A round is the time for looking up
# all of them. The round doubles with each check, so that slow sub-tasks cost the broker few calls, and a new request
# resets it. Two lookups are at least FIRST_LOOKUP_ROUND_S apart.
FIRST_LOOKUP_ROUND_S = 1.0
MAX_LOOKUP_ROUND_S = 30.0

# Quiet periods: how long a handler must stay idle before its task is suspended. The longest one that applies is used.

# The usual case: the handler awaits a wait, and does nothing else. The period is short, because readers see a question
# only at the suspension.
MIN_QUIET_S = 0.01

# Another asyncio task or thread has the wait, so the handler itself may be working. TypeScript can't tell branches
# apart, and observes whether the wait is awaited instead. No reason is known for the difference between Python and Go.
ASIDE_QUIET_S = 0.075

# The waits may have lost a race. Example: a step wins against a sleep, and the handler continues with its own I/O. Only
# the abandoned sleep is pending, so the handler looks idle.
LOSER_QUIET_S = 0.5

# The broker is about to end a wait, for example because its input has arrived before the call. A suspension would only
# cost a replay. The period runs out only if the broker is slow. Each SDK has another value, for no known reason.
INPUT_QUIET_S = 3.0

# Sub-tasks are pending beside the waits. The next run must request each of them again, so the period grows with their
# number, between these bounds.
QUIET_PER_REQUEST_S = 0.1
MIN_REQUEST_QUIET_S = 1.0
MAX_REQUEST_QUIET_S = 60.0

# Replaces the period for pending sub-tasks if the worker is stopping, or if this run has asked a question, which readers
# see only at the suspension.
QUESTION_QUIET_S = 0.25

# The handler awaits only sub-tasks. The end of any of them replays the handler, so the period doubles with each such
# suspension. A fan-out is then replayed a few times, whatever its size. A stopping worker does not wait for this period.
PARENT_QUIET_S = 10.0

# The handler waits in `receive` after many outcomes. The input may be on the way, so the run waits about as long as a
# replay of those outcomes would take, up to the maximum. The other SDKs lack this period, for no known reason.
QUIET_PER_OUTCOME_S = 0.0001
MAX_OUTCOME_QUIET_S = 0.25

# After a premature suspension, the next period is the time that the handler has worked without a call, times the
# factor, plus the margin. The period grows because the next run repeats that work, and may be slower.
PREMATURE_QUIET_FACTOR = 2
PREMATURE_QUIET_MARGIN_MS = 1000

# A suspension loses the timer of `asyncio.timeout`. If that timer is due this soon after the last activity, the task
# keeps its worker until then, plus the margin in which the timer fires. A later timer fails the task.
MAX_LOCAL_TIMEOUT_S = 5.0
LOCAL_TIMEOUT_MARGIN_S = 0.02

# The check for idleness visits each pending call, so each of them delays the check by this much. A large fan-out is
# then checked less often.
IDLE_CHECK_DELAY_PER_CALL_S = 0.0001

# Unwinding.

# How long a handler may take to react to the suspension, before its task is settled without it. Code that has swallowed
# the error may never end. Go has a shorter limit than the other SDKs, and raises it after a long quiet period. No
# reason is known for the difference.
UNWINDING_TIMEOUT_S = 30

# Shortens UNWINDING_TIMEOUT_S once a wait has ended, because the task could continue. Example: a branch puts inputs
# into a queue, and the suspension ends only that branch. The handler, which reads the queue, never reacts. The other
# SDKs don't poll for the ends of waits while they unwind.
UNWINDING_TIMEOUT_AFTER_WAIT_END_S = 1

# A thread that acts this soon after another one has got the suspension may be reacting to it, as in a cleanup. A later
# action shows that the suspension was premature. TypeScript allows one iteration of the event loop instead. No reason
# is known for the difference between Python and Go.
REACTION_TIME_S = 0.25

# Tries and waits.

# The longest delay between two tries that passes in the worker, which saves a replay. A longer delay is a wait, which
# frees the worker.
MAX_LOCAL_DELAY_MS = 5000

# How long a coroutine may clean up after the timeout of its step. If it still runs then, no further try follows.
STOP_DELAY_S = 1.0

# Limits the delay that a service requests, so that a wrong Retry-After header can't postpone a task for days.
MAX_RETRY_AFTER_MS = 3_600_000

# The longest sleep or timeout that the broker accepts: ten years.
MAX_WAIT_S = 3650 * 24 * 3600

# How often a run checks whether its running steps have ended, if its worker is stopping or its task is held. The
# release of the task is late by at most this time.
GATE_CHECK_INTERVAL_S = 0.05

# Calls to the broker.

# The pause after a failed call with the task's lease doubles between these bounds. A moved shard is soon available
# again, but an outage may last. Go uses the backoff of its connection.
MIN_LEASE_CALL_PAUSE_S = 0.05
MAX_LEASE_CALL_PAUSE_S = 2.0

# Warnings.

# How long requests may block all slots of a worker before a possible deadlock is logged. Shorter blocks are normal
# under load. The check repeats at the interval.
BLOCKED_WARNING_DELAY_S = 5.0
BLOCKED_CHECK_INTERVAL_S = 1.0

# How long the lambda of a step may block the event loop before that is logged. Such a lambda should only create an
# awaitable.
BLOCKING_LAMBDA_S = 0.5

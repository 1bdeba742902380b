package agenthub

import "time"

// This file has the time limits of the step logic.
//
// A limit has the same name in each SDK, apart from its case and its unit. It also has the same value, unless its
// comment says otherwise. docs/internals/glossary.md defines the terms. The defaults of the
// retry options are with those options.

// The order of outcomes.
const (
	// How long a replay waits for a recorded call before it gives up the recorded order. The handler may be doing its own
	// I/O before that call, but a deployment may also have removed the call.
	stallDelay = 3 * time.Second

	// Replaces stallDelay for a call that a correct handler may skip. Example: charge fails, and the handler calls the step
	// notify. In the next attempt, charge succeeds, so notify is never called. This happens in ordinary retries, so the
	// delay is short.
	optionalCallDelay = 250 * time.Millisecond

	// A replay lets the handler cancel the loser of a select again, because an earlier error could win that select. The
	// replay waits as long as the call was pending originally, up to this limit, plus optionalCallDelay.
	maxCancellationDelay = time.Second

	// How long a goroutine may react to an outcome before its scope gets the next outcome. A replay has both outcomes of a
	// race at once, so the loser could otherwise overtake the winner. TypeScript waits for one iteration of the event loop
	// instead. No reason is known for the difference between Python and Go. New goroutines get the same time for their
	// first calls.
	turnPause = 10 * time.Millisecond

	// On a busy machine, the winner's goroutine may not run at all during turnPause. So the pause continues while
	// goroutines are busy, until the process has used turnCPU, or maxTurnExtension has passed. Python can inspect the
	// thread that has the outcome, and extends its pause while that thread runs.
	turnCPU          = 30 * time.Millisecond
	maxTurnExtension = 200 * time.Millisecond

	// A pause ends early when all other goroutines are blocked. The runtime's counts are approximate, so they must show
	// that for this long.
	minTurnPause = 20 * time.Microsecond

	// Timers are too coarse for short pauses, so a pause polls for up to maxPollingPause. After that, it sleeps for
	// pollingSleep between its checks, to free the processor.
	maxPollingPause = 200 * time.Microsecond
	pollingSleep    = time.Millisecond
)

// Changed handlers.
const (
	// A new call waits for stallDelay until other goroutines have made their recorded calls. If those were concurrent, it waits
	// up to twice as long as the earlier runs have lasted, within this limit.
	maxPatience = time.Minute

	// Replaces that time for a sub-task with an upload, which waits before it is known to be new.
	uploadPatience = 250 * time.Millisecond

	// How often such a call checks whether it may start, besides when the last recorded call comes.
	dueCheckInterval = 50 * time.Millisecond

	// A held task is delivered again after this time, plus up to as much jitter. The task then finds a worker with matching
	// code soon after a rollback, but does not keep the other workers busy.
	holdDelay = 2 * time.Second

	// An idle parent asks the broker whether its sub-tasks wait, one sub-task at a time. A round is the time for looking up
	// all of them. The round doubles with each check, so that slow sub-tasks cost the broker few calls, and a new request
	// resets it. Two lookups are at least firstLookupRound apart.
	firstLookupRound = time.Second
	maxLookupRound   = 30 * time.Second

	// Ends a lookup that gets no response, so that the rounds continue. The other SDKs use the timeout of their connection.
	lookupTimeout = 30 * time.Second

	// How often a stopping worker looks up the sub-tasks of a waiting parent, and how many of them each time. More lookups load
	// the broker, and fewer delay the shutdown.
	strandedCheckInterval = 250 * time.Millisecond
	strandedLookups       = 8
)

// Quiet periods: how long a handler must stay idle before its task is suspended. The longest one that applies is used.
const (
	// The usual case: the handler awaits a wait, and does nothing else. The period is short, because readers see a question
	// only at the suspension.
	minQuiet = 10 * time.Millisecond

	// Another goroutine has the wait, so the handler itself may be working. TypeScript can't tell branches apart, and
	// observes whether the wait is awaited instead. No reason is known for the difference between Python and Go.
	asideQuiet = 100 * time.Millisecond

	// The waits may have lost a race. Example: a step wins against a sleep, and the handler continues with its own I/O.
	// Only the abandoned sleep is pending, so the handler looks idle.
	loserQuiet = 500 * time.Millisecond

	// The broker is about to end a wait, for example because its input has arrived before the call. A suspension would only
	// cost a replay. The period runs out only if the broker is slow. Each SDK has another value, for no known reason.
	inputQuiet = time.Second

	// Sub-tasks are pending beside the waits. The next run must request each of them again, so the period grows with their
	// number, between these bounds.
	quietPerRequest = 100 * time.Millisecond
	minRequestQuiet = time.Second
	maxRequestQuiet = time.Minute

	// Replaces the period for pending sub-tasks if this run has asked a question, which readers see only at the suspension.
	questionQuiet = 250 * time.Millisecond

	// The handler awaits only sub-tasks. The end of any of them replays the handler, so the period doubles with each such
	// suspension. A fan-out is then replayed a few times, whatever its size. A stopping worker does not wait for this period.
	parentQuiet = 10 * time.Second

	// After a premature suspension, the next period is the time that the handler has worked without a call, times the
	// factor, plus the margin. The period grows because the next run repeats that work, and may be slower.
	prematureQuietFactor = 2
	prematureQuietMargin = time.Second

	// How often a run with pending waits looks for changes that no call reports, such as the cancellation of a running
	// step.
	idleCheckInterval = 100 * time.Millisecond
)

// Unwinding.
const (
	// How long a handler may take to react to the suspension, before its task is settled without it. Code that has
	// swallowed the error may never end. Go has a shorter limit than the other SDKs, and raises it after a long quiet
	// period. No reason is known for the difference.
	unwindingTimeout = 10 * time.Second

	// The handler gets at least this many quiet periods to react, if that is longer than unwindingTimeout.
	unwindingQuietFactor = 2

	// A goroutine that acts this soon after another one has got the suspension may be reacting to it, as in a cleanup. A
	// later action shows that the suspension was premature. TypeScript allows one iteration of the event loop instead. No
	// reason is known for the difference between Python and Go.
	reactionTime = 50 * time.Millisecond
)

// Tries and waits.
const (
	// The longest delay between two tries that passes in the worker, which saves a replay. A longer delay is a wait, which
	// frees the worker.
	maxLocalDelay = 5 * time.Second

	// How long a body may take to return after its timeout. A longer limit delays the error of a body that ignores its ctx.
	stopDelay = time.Second

	// Limits the delay that a service requests, so that a wrong Retry-After header can't postpone a task for days.
	maxRetryAfter = time.Hour

	// The longest sleep or timeout that the broker accepts: ten years.
	maxWait = 3650 * 24 * time.Hour

	// How often a run checks whether its running steps have ended, if its worker is stopping or its task is held. The
	// release of the task is late by at most this time.
	gateCheckInterval = 50 * time.Millisecond
)

// Calls to the broker.
const (
	// The pause after the broker has refused a poll for the ends of waits, so that the poll does not spin. The other SDKs
	// don't repeat a refused poll.
	refusedPollPause = time.Second
)

// How long requests may block all slots of a worker before a possible deadlock is logged. Shorter blocks are normal
// under load. It is a variable for tests.
var blockedWarningDelay = 5 * time.Second

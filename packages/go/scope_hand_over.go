package agenthub

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// turn is the time in which a scope reacts to one outcome, and gets no other.
type turn struct {
	limit, cpu time.Duration
	branch     branch
	before     *scheduler
	// Set as the last action of the call. A channel would wake another thread, which might then overtake the caller.
	returnedAt atomic.Pointer[time.Time]
	isAwaited  bool
}

func (t *turn) await() {
	for start := time.Now(); t.returnedAt.Load() == nil; runtime.Gosched() {
		if time.Since(start) > maxPollingPause {
			time.Sleep(pollingSleep)
		}
	}
	t.before.letRun(t.returnedAt.Load().Add(t.limit), t.cpu)
}

// advance makes all moves that the order allows. Like everything in this file, it needs the lock of the session.
func (s *scope) advance() {
	s.job.touch()
	if s.stall != nil {
		s.stall.Stop()
		s.stall = nil
	}
	for s.isOrdered() && !s.job.suspended && !s.job.isHeld() && s.job.output.ctx.Err() == nil {
		move, ordered := s.order.next()
		switch {
		case move == moveNone:
		case move == moveSkip || move == moveStall:
			s.awaitProgress(move)
		case s.turn != nil:
			s.awaitTurn(s.turn)
		case move == moveGather:
			s.gather()
		case move == moveStart:
			ordered.isStarted = true
			s.calls[ordered.id].signal()
			continue
		default:
			s.handOver(s.calls[ordered.id])
			continue
		}
		return
	}
}

func (s *scope) awaitTurn(t *turn) {
	if !t.isAwaited {
		t.isAwaited = true
		s.advanceAfter(t.await, func() {
			if s.turn == t {
				s.turn = nil
			}
		})
	}
}

func (s *scope) gather() {
	if calls := s.order.calls; !s.isGathering {
		s.isGathering = true
		s.advanceAfter(letGoroutinesRun, func() { s.isGathering, s.order.gathered = false, calls })
	}
}

func letGoroutinesRun() { readScheduler().letRun(time.Now().Add(turnPause), turnCPU) }

func (s *scope) advanceAfter(pause, then func()) {
	go func() {
		pause()
		s.job.session.mu.Lock()
		defer s.job.session.mu.Unlock()
		then()
		s.advance()
	}()
}

// awaitProgress makes a move that passes over missing calls, unless the scope advances first.
func (s *scope) awaitProgress(move move) {
	delay := stallDelay
	if move == moveSkip {
		delay = optionalCallDelay
	} else if due := &s.replay.due; len(due.all) > 0 && due.skipping == 0 {
		// Items may come in another order in every run, so they get only the short delay.
		delay = s.patience()
	}
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		s.job.session.mu.Lock()
		defer s.job.session.mu.Unlock()
		switch {
		case s.stall != timer || !s.isOrdered() || s.job.isHeld():
			return
		case s.job.uploads > 0:
			// A sub-task becomes a call after its upload.
		case move == moveSkip:
			s.order.skipOptional()
		default:
			s.replay.skipped = s.replay.due.blocking(callLabel{}).oldest()
			s.order.giveUp()
		}
		s.advance()
	})
	s.stall = timer
}

// handOver gives a call its outcome, and records the order if necessary.
func (s *scope) handOver(c *scopeCall) {
	j := s.job
	// Example: the handler cancels a Receive that has lost a select, just as its input arrives. Nobody would read that
	// input, so the call counts as cancelled, and the next Receive gets the input.
	if c.kind == callWait && c.entry == nil && s.order.head() == nil && c.isConcurrent && c.ctx.Err() != nil && !c.isFixed {
		c.cancellation = c.ctx.Err()
	}
	if c.cancellation != nil && c.entry == nil && !s.recordsCancellations() {
		c.interrupt(withCause(c.ctx, c.cancellation))
		c.withdraw()
		return
	}
	if record := s.order.handOver(&c.orderedCall, c.cancellation != nil); record != nil {
		if c.cancellation != nil {
			record.CancelledAfterMs, record.TimedOut = proto.Uint32(milliseconds(time.Since(c.calledAt))), c.cancellation == context.DeadlineExceeded
		}
		s.recordEntry(record, true)
	} else if c.hasDeadline && c.entry == nil && s.order.head() == nil {
		// Example: a request ends before its deadline, and the deadline has passed when the task is replayed. The journal
		// lacks the results of sub-tasks, so only this entry makes the replay ignore the deadline.
		s.recordEntry(&pb.HandOver{Id: c.id, Position: uint32(s.order.handed - 1), Calls: uint32(s.order.calls)}, false)
	}
	if c.cancellation != nil {
		c.withdraw()
		s.mute.pass(s.order.handed, c.id, 0)
	} else {
		s.mute.pass(s.order.handed, c.id, j.journal.numbers[c.id])
		s.callsAtOutcome = s.order.calls
		if c.branch != mainBranch && c.name.parts[0] != "receive" {
			s.looseEnds.callsAtRace = s.order.calls
		}
	}
	c.handed = s.order.handed
	if s.replay.waiting > 0 && (c.kind == callStep || j.journal.calls.known[c.id]) {
		s.noteReplayed()
	}
	if c.isConcurrent {
		s.beginTurn(c)
	}
	c.complete()
}

// beginTurn shortens the turns while the scope makes no call, so that a large fan-out stays fast in a busy process.
func (s *scope) beginTurn(c *scopeCall) {
	limit := turnPause
	if !s.job.recorder.hasJournal || c.cancellation == context.Canceled {
		limit = maxPollingPause
	}
	s.silentTurns++
	turns := time.Duration(s.silentTurns)
	c.turn = &turn{limit: max(limit/turns, minTurnPause), cpu: turnCPU / turns, branch: c.branch, before: readScheduler()}
	s.turn = c.turn
}

// endTurn applies a new call. Only a call of the goroutine that has got the outcome shows that it has reacted.
func (s *scope) endTurn(caller branch) {
	s.silentTurns = 0
	if s.turn != nil && s.turn.branch == caller && s.turn.returnedAt.Load() != nil {
		s.turn = nil
	}
}

// recordsCancellations is false if a cancellation may have a cause that the next run lacks.
func (s *scope) recordsCancellations() bool { return !s.failures.hasUnrecorded && !s.isCancelled() }

func (s *scope) recordEntry(record *pb.HandOver, needsJournal bool) {
	if s.mayRepeat {
		s.job.journal.extend().addEntry(record)
	}
	s.job.recordOutcome(bufferedRecord{entry: record}, needsJournal)
}

package agenthub

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

const (
	// How often a run is repeated at one position, because the handler was still working.
	maxPrematureSuspensions = 2
	// A goroutine loops if it makes so many calls after the suspension, or repeats a wait so often.
	maxRefusedCalls, maxRefusedWaits = 1000, 3
	// The pool of a parent may go on to each of its remaining items, of which a tree has at most so many.
	extraCallsOfParent = 10_000
)

// errSettledAsIdle ends the context of a suspended handler. It tells a late call from one that the handler has cancelled.
var errSettledAsIdle = errors.Join(context.Canceled, errSuspended)

// suspension is the state of a run that has ended because it was only waiting. It is guarded by the lock of the session, which
// the caller of a function in this file holds.
type suspension struct {
	idle  *pb.Idle
	at    time.Time
	quiet time.Duration
	// The number of earlier premature suspensions at this position.
	mistakes int
}

// isOfParent reports whether the task is suspended for sub-tasks alone. s may be nil.
func (s *suspension) isOfParent() bool { return s != nil && len(s.idle.Waits) == 0 }

// unwinding is how a scope behaves after the suspension.
type unwinding struct {
	// The goroutines that know of the suspension, and when the last call has returned its error.
	informed   map[branch]bool
	lastReturn time.Time
	// The refused calls by goroutine, and the refused waits by name.
	calls map[branch]int
	waits map[string]int
}

// suspend ends all pending calls, so that the handler returns.
func (j *job) suspend(found *idleness) {
	j.suspended = true
	// The waits may need the effect of a postponed step, and a question would commit its output.
	for _, s := range found.scopes {
		if s.postponement != nil {
			j.handler.postponement, j.idle.isRestarting = s.postponement, true
			j.handler.refusals++
		}
	}
	if !j.idle.isRestarting {
		j.suspension = &suspension{found.message(j), time.Now(), found.quiet, found.earlierMistakes(j)}
	}
	for _, s := range found.scopes {
		for _, c := range s.calls {
			if c.body == nil || c.ctx.Err() == nil || slices.Contains(found.scopes, c.body) {
				put(&s.unwinding.informed, c.branch, true)
				c.interrupt(errSuspended)
			}
		}
	}
	if j.waits.cancel != nil {
		j.waits.cancel(errSuspended)
	}
	if j.idle.hasConcurrentWait || j.idle.isRestarting {
		go j.awaitUnwinding(max(unwindingTimeout, unwindingQuietFactor*found.quiet))
	}
}

// outlastsDeadline reports whether a wait would end after a deadline that the program has set, for it or for a step around it.
// A suspension would lose that deadline.
func (c *scopeCall) outlastsDeadline(duration time.Duration) bool {
	for each := c; each != nil; each = each.scope.step {
		// The timeout of an enclosing step is meant to start again.
		inherited, _ := cmp.Or(each.scope.ctx, context.Background()).Deadline()
		if deadline, ok := each.ctx.Deadline(); ok && !deadline.Equal(inherited) && time.Until(deadline) < duration {
			return true
		}
	}
	return false
}

// awaitUnwinding settles the task of a handler that is working, or has dropped the error of its wait. It takes the lock.
func (j *job) awaitUnwinding(limit time.Duration) {
	if sleep(j.output.ctx, limit) {
		j.session.mu.Lock()
		defer j.session.mu.Unlock()
		if !j.output.ended {
			j.log().Warn("a handler has not returned after the suspension of its task: return the error of a wait, also from a goroutine")
			j.notePremature()
			j.unlocked(j.settleWithoutHandler)
		}
	}
}

// refuseCall answers a call after the suspension. It ends the goroutine of a loop that ignores the error.
func (s *scope) refuseCall(c *scopeCall) error {
	u := &s.unwinding
	s.noteAction(c.ctx, c.branch)
	put(&u.calls, c.branch, u.calls[c.branch]+1)
	isLooping := u.calls[c.branch] > maxRefusedCalls
	if s.job.suspension.isOfParent() {
		// The goroutine of the next item reacts to this refusal.
		isLooping, u.lastReturn = u.calls[c.branch] > maxRefusedCalls+extraCallsOfParent, time.Now()
	}
	if c.kind == callWait {
		name := hashParts(append(c.name.parts, c.name.key))
		put(&u.waits, name, u.waits[name]+1)
		// A loop that starts a new goroutine for each wait looks like a fan-out, so the higher limit applies to it.
		isLooping = isLooping || u.waits[name] > maxRefusedCalls || min(u.waits[name], u.calls[c.branch]) > maxRefusedWaits
	}
	if isLooping {
		s.job.client.warnOnce("a handler keeps calling after the suspension of its task, so its goroutine is ended: return the error of a wait")
		s.job.unlocked(s.job.settleWithoutHandler)
		runtime.Goexit()
	}
	return errSuspended
}

// refuseOutput answers output or state after the suspension. That of other goroutines, such as a heartbeat, proves nothing.
func (s *scope) refuseOutput(ctx context.Context) error {
	if currentBranch() == mainBranch {
		s.noteAction(ctx, mainBranch)
	}
	return errSuspended
}

// noteReturn applies the end of a handler or a body after the suspension.
func (s *scope) noteReturn(err error) {
	if _, isUnwinding := find[*suspendError](err); !isUnwinding && (err == nil || classify(err).kind != kindCancellation) {
		s.noteAction(context.Background(), mainBranch)
	}
}

// noteAction decides whether a goroutine reacts to the suspension, or was still working.
func (s *scope) noteAction(ctx context.Context, actor branch) {
	j, u := s.job, &s.unwinding
	if j.suspension == nil || u.informed == nil || u.informed[actor] || (ctx.Err() != nil && !errors.Is(context.Cause(ctx), errSuspended)) {
		return
	}
	u.informed[actor] = true
	isPrompt := u.lastReturn.IsZero() || time.Since(u.lastReturn) < reactionTime
	// Example: a goroutine gets the error of its wait, and the handler makes a call just after that. The call may be a
	// cleanup, or follow unrelated work. It counts as work the first time, which costs one more run. Taking work for a
	// cleanup would leave the task suspended for a wait that the handler has abandoned.
	// After a long quiet period, work is unlikely to end at this moment.
	hasWaited := len(j.journal.premature) > 0 || (j.suspension.isOfParent() && j.suspension.quiet >= parentQuiet)
	mayBeWorking := !hasWaited && actor == mainBranch && !j.output.ended
	if !isPrompt || mayBeWorking {
		j.notePremature()
	}
}

// notePremature makes the broker deliver the task again at once, or else warns.
func (j *job) notePremature() {
	switch s := j.suspension; {
	case s == nil || s.idle.Event.QuietMs > 0:
	case s.mistakes >= maxPrematureSuspensions || j.output.ended:
		j.warn(warningOfLateCall())
	default:
		worked := s.quiet + time.Since(s.at)
		s.idle.Event.QuietMs = milliseconds(prematureQuietFactor*worked + prematureQuietMargin)
	}
}

// settleWithoutHandler settles a suspended task, and ends the context of its handler. The caller holds no lock.
func (j *job) settleWithoutHandler() {
	s := j.session
	s.mu.Lock()
	j.handler.closed = true
	s.mu.Unlock()
	refusal := j.finish()
	settlement, err := j.endSteps(errSuspended)
	if refusal != nil {
		err = refusal
	}
	if err != nil {
		settlement = failure(describe(err), false)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settle(j.lease, settlement)
	j.slot.release()
}

package agenthub

import (
	"context"
	"strings"
	"time"
)

// stepGate blocks the steps that a stopping worker may not finish, and requeues the task when its running steps have ended.
// It is guarded by the lock of the session, which the caller of a function in this file holds.
type stepGate struct {
	grace *gracePeriod
	// When each try has started whose outcome is not stored yet.
	running map[*scope]time.Time
	// The longest duration so far, by the number of steps around a step.
	longest        map[int]time.Duration
	hasReadJournal bool
	// The scopes around the blocked steps.
	blocked map[*scope]bool
}

// pass returns nil if a step may start in the scope. Otherwise it blocks until the run ends.
func (g *stepGate) pass(outer *scope) error {
	if err := outer.job.awaitHold(); err != nil {
		return err
	}
	if g.grace == nil || g.grace.start.IsZero() {
		return nil
	}
	if !g.hasReadJournal {
		g.hasReadJournal = true
		for id, step := range outer.job.journal.steps {
			g.note(strings.Count(id, "/"), time.Duration(step.GetDurationMs())*time.Millisecond)
		}
	}
	if !g.grace.admits(time.Now(), g.longest[outer.depth], g.running[outer]) {
		if g.blocked == nil {
			g.requeueWhenIdle(outer.job)
		}
		for s := outer; s != nil; s = s.outer {
			put(&g.blocked, s, true)
		}
	}
	return g.awaitAbortIfBlocked(outer)
}

// awaitAbortIfBlocked ignores the program's contexts: a timeout must not become the outcome of a step that had no chance to run.
func (g *stepGate) awaitAbortIfBlocked(s *scope) error {
	if !g.blocked[s] {
		return nil
	}
	ctx := s.job.output.ctx
	s.job.unlocked(func() { <-ctx.Done() })
	return context.Cause(ctx)
}

func (g *stepGate) started(body *scope) { put(&g.running, body, time.Now()) }

func (g *stepGate) ended(body *scope) {
	g.note(body.depth-1, time.Since(g.running[body]))
	delete(g.running, body)
}

func (g *stepGate) note(depth int, took time.Duration) {
	put(&g.longest, depth, max(g.longest[depth], took))
}

func (g *stepGate) requeueWhenIdle(j *job) {
	time.AfterFunc(gateCheckInterval, func() {
		j.session.mu.Lock()
		defer j.session.mu.Unlock()
		switch {
		case j.output.ctx.Err() != nil:
		case g.isWorking() || j.output.hasPendingRecords():
			g.requeueWhenIdle(j)
		default:
			j.session.settle(j.lease, release(0))
		}
	})
}

func (g *stepGate) isWorking() bool {
	for body := range g.running {
		if !g.blocked[body] && !new(idleness).survey(body) {
			return true
		}
	}
	return false
}

// hasBodyThatCanEnd is for a held run, whose calls get no more outcomes. Nothing waits for a body that ignores its cancellation.
func (g *stepGate) hasBodyThatCanEnd() bool {
	for body := range g.running {
		if body.ended || (!body.hasPendingCalls() && !body.isCancelled()) {
			return true
		}
	}
	return false
}

package agenthub

import (
	"context"
	"strings"
	"time"
)

const gateCheckInterval = 50 * time.Millisecond

// stepGate holds the steps that a stopping worker may not finish, and requeues the task when its running steps have ended.
// It is guarded by the lock of the session, which the caller of a function in this file holds.
type stepGate struct {
	grace *gracePeriod
	// When each try has started whose outcome is not stored yet.
	running map[*scope]time.Time
	// The longest duration so far, by the number of steps around a step.
	longest        map[int]time.Duration
	hasReadJournal bool
	// The scopes around the held steps.
	holding map[*scope]bool
}

// pass returns nil if a step may start in the scope. Otherwise it blocks until the task is aborted.
func (g *stepGate) pass(outer *scope) error {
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
		if g.holding == nil {
			g.requeueWhenIdle(outer.job)
		}
		for s := outer; s != nil; s = s.outer {
			put(&g.holding, s, true)
		}
	}
	return g.awaitAbortIfHolding(outer)
}

// awaitAbortIfHolding ignores the program's contexts: a timeout must not become the outcome of a step that had no chance to run.
func (g *stepGate) awaitAbortIfHolding(s *scope) error {
	if !g.holding[s] {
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
		if !g.holding[body] && !new(idleness).survey(body) {
			return true
		}
	}
	return false
}

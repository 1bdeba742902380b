package agenthub

import (
	"context"
	"fmt"
)

// callback is a running OnProgress or OnQuestion of a sub-task. A replay may not call these callbacks, so the calls
// inside them get no position. Otherwise the replay would wait for calls that never come.
type callback struct {
	request *scopeCall
	// Identifies the question, so that the calls for the next one don't get these outcomes. Empty for progress.
	question string
}

// wrapCallbacks makes the callbacks of a request known to its scope while they run. The caller holds the lock of the session.
func (c *scopeCall) wrapCallbacks(options *SubtaskOptions) (wrapped RequestOptions) {
	s := c.scope
	enter := func(question string) (leave func()) {
		caller := currentBranch()
		s.job.update(func() { put(&s.callbacks, caller, &callback{c, question}) })
		return func() { s.job.update(func() { delete(s.callbacks, caller) }) }
	}
	if options.OnProgress != nil {
		wrapped.OnProgress = func(progress Progress) {
			defer enter("")()
			options.OnProgress(progress)
		}
	}
	if options.OnQuestion != nil {
		wrapped.OnQuestion = func(ctx context.Context, question Question) (any, error) {
			defer enter(fmt.Sprint(c.name.parts[1], "/", ctx.Value(questionKey{})))()
			return options.OnQuestion(ctx, question)
		}
	}
	c.hasCallbacks = options.OnProgress != nil || options.OnQuestion != nil
	if c.hasCallbacks && !s.hasCallbacks {
		s.hasCallbacks = true
		for id, due := range s.replay.due.all {
			// The calls of a callback are concurrent, but a journal of replay version 1 does not say so.
			if !due.isSubtask() && (due.isConcurrent || due.isUnfinishedStep() || s.job.beganInVersion1()) {
				s.replay.due.remove(id)
			}
		}
	}
	return wrapped
}

// needsWorker reports whether a request would miss something while its task is suspended.
func (c *scopeCall) needsWorker() bool {
	return (c.hasDeadline || c.hasCallbacks) && c.callbackCalls == 0
}

package agenthub

import (
	"context"
	"fmt"
	"runtime"
)

// inStepBody calls a body, and leaves a frame on the stack for [enclosingBodies].
//
//go:noinline
func inStepBody(run func()) { run() }

var stepBodyFrame = func() uintptr {
	var frames [1]uintptr
	inStepBody(func() { runtime.Callers(2, frames[:]) })
	return frames[0]
}()

// enclosingBodies counts the bodies of steps that the SDK has called in this goroutine, and that have not returned.
func enclosingBodies() (bodies int) {
	var frames [64]uintptr
	for skip, count := 2, len(frames); count == len(frames); skip += count {
		count = runtime.Callers(skip, frames[:])
		for _, frame := range frames[:count] {
			if frame == stepBodyFrame {
				bodies++
			}
		}
	}
	return bodies
}

// checkContext fails the task if the body of an inner step makes a call with the ctx of this scope. A running step alone proves
// nothing, because another goroutine of the scope may work beside it. The caller holds the lock of the session.
func (s *scope) checkContext(call string) error {
	if len(s.running) == 0 || s.job.output.ended || enclosingBodies() <= s.depth {
		return nil
	}
	return s.job.refuse(false, fmt.Sprintf("the body of %s has called %s with a ctx from outside the step; "+
		"name the body's parameter ctx, and pass that on", s.runningStepName(), call))
}

// runningStepName names no step if several names are possible.
func (s *scope) runningStepName() (name string) {
	for _, step := range s.running {
		if name != "" && name != step.name.parts[1] {
			return "a step"
		}
		name = step.name.parts[1]
	}
	return fmt.Sprintf("step %q", name)
}

// tryOf returns the try of the innermost step of ctx, for a call that has no task. It takes the lock.
//
// Such a call returns no error, so only a panic keeps a body from using an empty key. The step recovers from it.
func tryOf(ctx context.Context, call string) stepTry {
	if j, ok := ctx.Value(jobKey{}).(*job); ok {
		s := j.scopeOf(ctx)
		j.session.mu.Lock()
		defer j.session.mu.Unlock()
		if err := s.checkContext(call); err != nil {
			panic(err)
		}
	}
	try, _ := ctx.Value(tryKey{}).(stepTry)
	return try
}

package agenthub

import (
	"context"
	"errors"
	"fmt"

	pb "agenthub/agenthubv1"
)

// How many steps may be nested.
const maxStepDepth = 16

var errStepEnded = errors.New("agenthub: this ctx belongs to a step that has ended: use the ctx of the handler or of a running step")

// scopeKey is the context key of the innermost step.
type scopeKey struct{}

// scope is one execution of a handler, or of a step. It is guarded by the lock of the session.
type scope struct {
	job *job
	// The enclosing scope, the ID, the nesting level and the context of a step. All are zero for the handler.
	outer *scope
	id    string
	depth int
	ctx   context.Context

	stepIDs  stepIDs
	childIDs childIDs
	// The number of steps and waits that have begun directly in this scope.
	begun int
	// Those of its steps that have not returned, and those that have failed.
	running  map[*scope]bool
	failures []stepFailure
	// The ID of the last question that has timed out, and the value of begun then.
	timeoutID    string
	timeoutBegun int
	// closed: the body has returned, so no step may begin. ended: the running steps have returned, too.
	closed, ended bool

	// The chunks and the cost of a step, including those of the steps inside it.
	chunks uint32
	cost   *uint32
}

type stepFailure struct {
	id  string
	err *StepError
	// The value of scope.begun when the error was returned.
	begun int
}

// scopeOf returns the innermost step of ctx, or else the scope of the handler.
func (j *job) scopeOf(ctx context.Context) *scope {
	if step, ok := ctx.Value(scopeKey{}).(*scope); ok && step.job == j {
		return step
	}
	return &j.handler
}

// beginStep returns the scope of a step in this scope. Call its leave method afterwards.
func (s *scope) beginStep(ctx context.Context, name, key string) (*scope, error) {
	s.job.session.mu.Lock()
	defer s.job.session.mu.Unlock()
	if s.depth == maxStepDepth {
		return nil, misuse(fmt.Errorf("agenthub: step %q is inside %d other steps, which is the limit", name, maxStepDepth))
	}
	id, err := s.begin(ctx, nameOfStep(name, key))
	if err != nil {
		return nil, err
	}
	step := &scope{job: s.job, outer: s, id: id, depth: s.depth + 1, ctx: ctx, childIDs: childIDs{step: id}}
	if s.job.journal.has(id) {
		// Readers must get all repeated chunks of a step or none, whatever happens to the caller's ctx.
		step.ctx = s.job.output.ctx
	}
	if s.running == nil {
		s.running = map[*scope]bool{}
	}
	s.running[step] = true
	return step, nil
}

// begin admits a step or a wait, and returns its ID. The caller holds the lock of the session.
func (s *scope) begin(ctx context.Context, name stepName) (string, error) {
	j := s.job
	id, err := s.stepIDs.next(s.id, name)
	switch {
	case err != nil:
		return "", misuse(err)
	case j.output.ctx.Err() != nil:
		return "", context.Cause(j.output.ctx)
	case j.badResult != nil:
		return "", j.badResult
	case s.closed && s.outer != nil:
		return "", misuse(errStepEnded)
	case s.closed || j.output.ended:
		return "", errors.New("agenthub: the handler of this task has returned, so no step can begin")
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case j.suspended:
		return "", errSuspended
	}
	if !j.journal.has(id) {
		if s.outer == nil && j.wait != nil {
			return "", j.awaitSuspension(ctx)
		}
		if refusal := j.session.checkStepsSupported(); refusal != nil {
			return "", misuse(refusal)
		}
	}
	j.muted = j.muted && j.journal.precedesTarget(id)
	s.begun++
	return id, nil
}

// emit appends a chunk to the output of the task, unless readers already have it.
func (s *scope) emit(ctx context.Context, chunk *pb.Content) error {
	j := s.job
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	if err := j.output.awaitRoom(ctx); err != nil {
		return err
	}
	if err := s.checkActive(); err != nil {
		return err
	}
	if s.outer == nil && j.muted {
		return nil
	}
	for step := s; step.outer != nil; step = step.outer {
		step.chunks++
	}
	j.output.addChunk(chunk)
	return nil
}

// checkActive fails if the step has ended, or the handler is suspended. The caller holds the lock of the session.
func (s *scope) checkActive() error {
	for step := s; step.outer != nil; step = step.outer {
		if step.ended {
			return misuse(errStepEnded)
		}
	}
	if s.job.suspended {
		return errSuspended
	}
	return nil
}

// addCost adds to the cost of the step, the enclosing steps and the delivery. The caller holds the lock of the session.
func (s *scope) addCost(cost int64) {
	for step := s; step.outer != nil; step = step.outer {
		step.cost = plusCost(step.cost, cost)
	}
	s.job.session.addCost(s.job.lease, cost)
}

// awaitSteps blocks until the running steps of the scope have returned or were cancelled, or ctx is done. The caller holds
// the lock of the session.
func (s *scope) awaitSteps(ctx context.Context) {
	o := &s.job.output
	for step := s.uncancelledStep(); step != nil && ctx.Err() == nil && o.ctx.Err() == nil; step = s.uncancelledStep() {
		waiting, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(step.ctx, cancel)
		_ = o.await(waiting, func() bool { return !s.running[step] })
		stop()
		cancel()
	}
}

// uncancelledStep returns any running step whose context has not ended, or nil.
func (s *scope) uncancelledStep() *scope {
	for step := range s.running {
		if step.ctx.Err() == nil {
			return step
		}
	}
	return nil
}

// close ends the scope after its body has returned with err. It waits for the running steps, and discards the failures
// that must run again. The caller holds the lock of the session.
func (s *scope) close(err error) {
	if s.closed {
		return
	}
	s.closed = true
	s.awaitSteps(s.job.output.ctx)
	s.ended = true
	if err == nil || (len(s.failures) == 0 && s.timeoutID == "") || s.job.output.ctx.Err() != nil {
		return
	}
	kind := classify(err).kind
	if kind == kindSuspend {
		return
	}
	raised, raisedTimeout := map[*StepError]bool{}, false
	walk(err, func(err error) {
		raisedTimeout = raisedTimeout || err == ErrAnswerTimeout
		if failure, ok := err.(*StepError); ok {
			raised[failure] = true
		}
	})
	for _, failure := range s.failures {
		// A later step or wait may depend on the error, unless the error itself has ended the scope.
		if raised[failure.err] || !s.hasHandled(failure.id, failure.begun) {
			s.job.output.addStep(&pb.Step{Id: failure.id, Name: failure.err.Step, State: pb.StepState_STEP_STATE_DISCARDED})
		}
	}
	// A replay of the dead letter asks again, but a retry does not.
	if s.timeoutID != "" && kind == kindPermanent && (raisedTimeout || !s.hasHandled(s.timeoutID, s.timeoutBegun)) {
		s.job.output.addStep(&pb.Step{Id: s.timeoutID, State: pb.StepState_STEP_STATE_DISCARDED})
	}
}

// hasHandled reports whether this run or an earlier one has continued with another step or wait after the error of id.
// begun is the value of s.begun when the error was returned.
func (s *scope) hasHandled(id string, begun int) bool {
	return begun < s.begun || s.job.journal.continuesAfter(id)
}

// endBody ends a step whose body has returned with err. It returns the event of the step, with its ID, chunks and cost.
func (s *scope) endBody(err error, estimate int64) *pb.Step {
	s.job.session.mu.Lock()
	defer s.job.session.mu.Unlock()
	s.close(err)
	if s.cost == nil && estimate > 0 {
		s.addCost(estimate)
	}
	return &pb.Step{Id: s.id, ChunkCount: s.chunks, Cost: s.cost}
}

// fail notes the recorded error of a step in the enclosing scope, and returns it.
func (s *scope) fail(err *StepError) error {
	s.job.session.mu.Lock()
	defer s.job.session.mu.Unlock()
	s.outer.failures = append(s.outer.failures, stepFailure{s.id, err, s.outer.begun})
	return err
}

// leave removes a step from the running ones.
func (s *scope) leave() {
	s.job.session.mu.Lock()
	defer s.job.session.mu.Unlock()
	s.closed, s.ended = true, true
	delete(s.outer.running, s)
	s.job.output.notify()
}

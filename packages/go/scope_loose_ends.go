package agenthub

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "agenthub/agenthubv1"
)

// errLateCall ends with the text of context.Canceled, by which the stand-in for a recorded error matches it.
var errLateCall = fmt.Errorf("its handler has returned; wait for the goroutine before the handler returns: %w", context.Canceled)

// looseEnds has what a run needs to report the work that its handler leaves behind. It is guarded by the lock of the session,
// which the caller of a function in this file holds unless the function takes it.
type looseEnds struct {
	// Whether any call has returned to the handler, and whether one has returned to another goroutine of it.
	hasOutcome, mayHaveRaced bool
	// The handler has returned its result.
	hasSucceeded bool
	// By ID: the mailboxes of the published sub-tasks that end with this task, and that the handler has not requested since.
	published map[string]string
}

func (l *looseEnds) noteReturn(c *scopeCall) {
	if s := c.scope; s.outer == nil && !s.closed && c.callback == nil {
		l.hasOutcome, l.mayHaveRaced = true, l.mayHaveRaced || c.branch != mainBranch
	}
}

func (l *looseEnds) noteSubtask(c *scopeCall, child *pb.Task) {
	if c.kind == callRequest {
		delete(l.published, child.Id)
	} else if !child.Parent.Detached {
		put(&l.published, child.Id, child.To)
	}
}

// mayBeLeft reports whether a right handler may return without the outcome of a call. Go does not show who reads an outcome, so
// this holds for any call that may have lost a race, and for a timer or a listener beside the handler's other calls.
func (l *looseEnds) mayBeLeft(c *scopeCall) bool {
	kind := c.name.parts[0]
	return l.mayHaveRaced || c.callback != nil || (l.hasOutcome && (kind == "sleep" || kind == "receive"))
}

// unawaitedCalls returns the pending calls of a handler that has returned with err, in the order of the calls.
func (s *scope) unawaitedCalls(err error) (calls []*scopeCall) {
	j := s.job
	if s.outer != nil || err != nil || j.suspended || j.isHeld() || j.idle.isRestarting || j.output.ctx.Err() != nil {
		return nil
	}
	j.looseEnds.hasSucceeded = true
	for _, c := range s.calls {
		outlivesTask := c.kind == callPublish && c.name.isDetached
		if c.ctx.Err() == nil && !outlivesTask && !j.looseEnds.mayBeLeft(c) {
			calls = append(calls, c)
		}
	}
	slices.SortFunc(calls, func(a, b *scopeCall) int { return a.calledAt.Compare(b.calledAt) })
	return calls
}

// warnOfUnawaited follows the end of the running steps, because a step that succeeds has lost nothing.
func (j *job) warnOfUnawaited(calls []*scopeCall) {
	for _, c := range calls {
		switch {
		case j.output.ctx.Err() != nil || j.isHeld():
		case c.kind == callStep && c.failure != nil:
			j.warn(warningOfUnobserved(describeCall(c.name)))
		case c.kind != callStep || c.interruption != nil:
			j.warn(warningOfUnawaited(describeCall(c.name)))
		}
	}
}

// warnOfOrphans asks the broker which published sub-tasks the result of the handler cancels. It takes the lock.
func (j *job) warnOfOrphans() {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	if len(j.looseEnds.published) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(j.output.ctx, orphanLookupTimeout)
	defer cancel()
	query := &pb.GetTaskTreeRequest{Mailbox: j.delivery.Task.To, TaskId: j.lease.taskID}
	var tree *pb.GetTaskTreeResponse
	j.unlocked(func() { tree, _ = pb.NewBrokerClient(j.client).GetTaskTree(ctx, query) })
	for _, each := range tree.GetTasks() {
		if to, ok := j.looseEnds.published[each.Id]; ok && isUnfinished(each) && j.output.ctx.Err() == nil {
			j.warn(warningOfOrphan(to))
		}
	}
}

func isUnfinished(task *pb.TreeTask) bool {
	switch task.State {
	case pb.TaskState_TASK_STATE_QUEUED, pb.TaskState_TASK_STATE_DELAYED, pb.TaskState_TASK_STATE_RUNNING, pb.TaskState_TASK_STATE_SUSPENDED:
		return task.WaitsFor != pb.WaitCause_WAIT_CAUSE_ENDING
	}
	return false
}

// refuseLate returns the error of a call after the handler's return. It also logs it, because a goroutine that nobody waits for
// has no place for its error.
func (c *scopeCall) refuseLate() error {
	j := c.scope.job
	err := j.lateError(describeCall(c.name))
	if l := &j.looseEnds; l.hasSucceeded && !l.mayBeLeft(c) && !j.recorder.warned[errLateCall.Error()] {
		put(&j.recorder.warned, errLateCall.Error(), true)
		j.log().Warn("a call has not started", "kind", "unawaited", "error", err)
	}
	return err
}

// lateError keeps the cause with which the broker has aborted the task.
func (j *job) lateError(call string) error {
	err := fmt.Errorf("agenthub: %s is too late for task %q: %w", call, j.lease.taskID, errLateCall)
	if cause := cmp.Or(context.Cause(j.output.ctx), context.Canceled); cause != context.Canceled {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// explainLate names the task and the call in the refusal of late output or state.
func (j *job) explainLate(call string, err error) error {
	if err == errHandlerEnded {
		return j.lateError(call)
	}
	return err
}

// stepEndedError is the error of a call with the ctx of a step that has ended.
func (j *job) stepEndedError(call string) error {
	return misuse(fmt.Errorf("%s is too late for task %q: %w", call, j.lease.taskID, errStepEnded))
}

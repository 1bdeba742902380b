package agenthub

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	pb "agenthub/agenthubv1"
)

// The field in the refusal of a sub-task that the task does not have.
const onlyIfExistsField = "task.parent.only_if_exists"

// earlierChildren stands in for the markers of a task whose journal shows no sub-tasks. The caller of a function in this file
// holds the lock of the session.
type earlierChildren struct {
	lookUp sync.Once
	// The IDs of this run's sub-tasks.
	called map[string]bool
	// The mailboxes to which this run has sent a key. Such a loop may skip its other items.
	loops map[string]bool
	// The sub-tasks of earlier runs, and by mailbox those that this run has not repeated.
	listed map[string]*pb.TreeTask
	left   map[string]callSet
}

// mayHaveUnmarkedChildren is false for a handler that resumes by itself, because that may skip them.
func (j *job) mayHaveUnmarkedChildren() bool {
	task := j.changes.task
	return j.mayHaveRun() && !j.journal.calls.showsSubtasks && task.State == nil && len(task.Inputs) == 0
}

func (j *job) mayHaveRun() bool {
	continuation := j.delivery.Task.GetContinuation()
	return j.delivery.Attempt > 1 || continuation.GetJournal() != nil || continuation.GetRedelivered()
}

// hasPayloadID reports whether the call is a sub-task that another payload would turn into a new one.
func (c *scopeCall) hasPayloadID() bool {
	return c.isSubtask() && c.name.subtaskKey == "" && !c.name.isCleanup && !c.name.isUpload
}

func (c *scopeCall) noteChild() {
	j, children, id := c.scope.job, &c.scope.job.changes.children, c.name.parts[1]
	if !j.mayHaveUnmarkedChildren() {
		return
	}
	put(&children.called, id, true)
	left := children.left[c.name.mailbox]
	before := len(left)
	delete(left, id)
	if c.name.subtaskKey != "" && !children.loops[c.name.mailbox] {
		put(&children.loops, c.name.mailbox, true)
		maps.DeleteFunc(left, func(other string, _ *recordedCall) bool { return children.listed[other].HasKey })
	}
	if len(left) < before {
		c.scope.noteReplayed()
	}
	if c.hasPayloadID() {
		j.unlocked(func() { children.lookUp.Do(j.listChildren) })
	}
}

// listChildren takes the lock. If the lookup fails, no child blocks a call.
func (j *job) listChildren() {
	ctx, cancel := context.WithTimeout(j.output.ctx, lookupTimeout)
	defer cancel()
	tree, _ := pb.NewBrokerClient(j.client).GetTaskTree(ctx, &pb.GetTaskTreeRequest{Mailbox: j.delivery.Task.To, TaskId: j.lease.taskID})
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	children := &j.changes.children
	unsuccessful := []pb.TaskState{
		pb.TaskState_TASK_STATE_FAILED, pb.TaskState_TASK_STATE_DEAD, pb.TaskState_TASK_STATE_CANCELLED, pb.TaskState_TASK_STATE_EXPIRED,
	}
	for number, child := range tree.GetTasks() {
		if child.Depth != 1 || child.AcceptedAtMs < j.delivery.AcceptedAtMs || slices.Contains(unsuccessful, child.State) {
			continue
		}
		put(&children.listed, child.Id, child)
		if children.called[child.Id] || (child.HasKey && children.loops[child.Mailbox]) {
			continue
		}
		left := children.left[child.Mailbox]
		put(&left, child.Id, &recordedCall{callLabel: callLabel{"request", child.Mailbox, ""}, number: number})
		put(&children.left, child.Mailbox, left)
	}
}

func (c *scopeCall) blockingChildren() callSet {
	if children := &c.scope.job.changes.children; c.hasPayloadID() && children.listed[c.name.parts[1]] == nil {
		return children.left[c.name.mailbox]
	}
	return nil
}

// publishGuarded publishes a sub-task, unless it is new and must not start. An older SDK has written no markers, so only the broker
// knows whether it is new. publish runs without the lock.
func (c *scopeCall) publishGuarded(child *pb.Task, publish func() Receipt) (receipt Receipt) {
	s, j := c.scope, c.scope.job
	send := func(onlyIfExists bool) (isRefused bool) {
		child.Parent.OnlyIfExists = onlyIfExists
		j.unlocked(func() { receipt = publish() })
		refusal, _ := receipt.Err.(*Error)
		return refusal != nil && refusal.Field == onlyIfExistsField
	}
	// The ID of an upload without a key is known only when the upload has ended, in any order.
	mark := func() {
		if c.isAdmitted = true; !c.name.isUpload || c.name.subtaskKey != "" {
			c.mark()
		}
	}
	isBlocked := func() bool { return !s.isExempt() && len(c.blocking()) > 0 }
	c.noteChild()
	if c.name.isUpload && isBlocked() {
		pause, cancel := context.WithTimeout(context.Background(), uploadPatience)
		defer cancel()
		_ = j.output.await(pause, func() bool { return !isBlocked() })
	}
	// An upload can't be sent twice.
	if isBlocked() && (!c.name.isUpload || j.holdsOnChange()) {
		if !send(true) {
			if receipt.Err == nil {
				mark()
			}
			return receipt
		}
		if c.name.isUpload {
			s.diverge(c.name.label().String()+" is new to this task, but the handler has not repeated its recorded calls", "", "")
			return receipt
		}
		if receipt.Err = cmp.Or(c.checkChange(), c.ctx.Err(), j.checkRunning()); receipt.Err != nil {
			return receipt
		}
	}
	mark()
	send(false)
	return receipt
}

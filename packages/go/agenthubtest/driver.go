package agenthubtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"agenthub"
)

const (
	pause = 10 * time.Millisecond
	// How many lists in a row must show no activity. The end of a sub-task takes a moment to reach its parent.
	quietLists = 4
	// How long a reply waits for the suspension, which tests the replay, and how long an obstacle must last.
	patience = time.Second
)

var unfinished = []agenthub.TaskState{agenthub.StateQueued, agenthub.StateDelayed, agenthub.StateRunning, agenthub.StateSuspended}

// driver leads one task to its end: it sends the scripted answers, ends sleeps, and restarts the workers.
type driver struct {
	setup
	namespace string
	client    *agenthub.Client
	probe     *probe
	deadline  time.Time
	// When a task last had something to do, and the number of lists since then.
	activeAt   time.Time
	quietLists int
}

// follow returns all events when the task has ended. The workers have stopped when it returns.
func (d *driver) follow(stream *agenthub.Stream, first, afterCrash StartWorkers) ([]agenthub.Event, error) {
	d.Timeout = cmp.Or(d.Timeout, time.Minute)
	d.deadline = time.Now().Add(d.Timeout)
	reading, stop := context.WithCancel(d.ctx)
	defer stop()
	var events []agenthub.Event
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for event, err := range stream.All(reading) {
			d.probe.fail(err)
			events = append(events, event)
		}
	}()
	err := d.runWorkers(first, ended)
	if err == errCrashed {
		err = d.runWorkers(afterCrash, ended)
	}
	if err == nil && len(d.probe.mistake) > 0 {
		err = <-d.probe.mistake
	}
	if err != nil {
		return nil, err
	}
	return events, nil
}

func (d *driver) runWorkers(start StartWorkers, ended <-chan struct{}) error {
	workers, err := connectWorkers(d.setup, d.namespace, d.probe)
	if err != nil {
		return err
	}
	defer workers.stop()
	start(workers)
	for d.activeAt = time.Now(); !workers.hasCrashed.Load(); {
		select {
		case <-ended:
			return nil
		case err := <-d.probe.mistake:
			return err
		case <-time.After(pause):
			d.probe.fail(d.advance())
		}
	}
	return errCrashed
}

// advance ends the waits that it can.
func (d *driver) advance() error {
	start := time.Now()
	var tasks []*agenthub.TaskInfo
	for task, err := range d.client.ListTasks(d.ctx, agenthub.TaskQuery{States: unfinished}) {
		if err != nil {
			return err
		}
		if !strings.HasPrefix(task.Mailbox, "reply:") {
			tasks = append(tasks, task)
		}
	}
	if start.After(d.deadline) {
		return fmt.Errorf("the task has not ended within the Timeout of %v:%s", d.Timeout, describeTasks(tasks))
	}
	tree, err := d.client.TaskTree(d.ctx, d.probe.root.mailbox, d.probe.root.id)
	if err != nil {
		return unlessOutdated(err)
	}
	isActive := false
	for _, task := range tasks {
		isActive = d.reply(task) || d.wake(task, false) || d.hasWork(task, tree) || isActive
	}
	if d.quietLists++; !isActive && d.quietLists >= quietLists {
		slices.SortFunc(tasks, func(a, b *agenthub.TaskInfo) int { return b.AcceptedAt.Compare(a.AcceptedAt) })
		isActive = slices.ContainsFunc(tasks, func(task *agenthub.TaskInfo) bool { return d.wake(task, true) })
	}
	if isActive {
		d.activeAt, d.quietLists = time.Now(), 0
	} else if d.quietLists >= quietLists && start.Sub(d.activeAt) > patience {
		return d.obstacleIn(tasks)
	}
	return nil
}

func (d *driver) hasWork(task *agenthub.TaskInfo, tree *agenthub.TaskTree) bool {
	if task.State == agenthub.StateRunning {
		// Only the tree says whether a running handler works, or waits for sub-tasks.
		return !slices.ContainsFunc(tree.Tasks, func(each agenthub.TreeTask) bool { return each.ID == task.ID && each.WaitsFor == "subtasks" })
	}
	// A task that a worker has had is queued or delayed only briefly.
	return d.probe.withWaits(task.Mailbox, task.ID, func(*scriptedWaits) bool { return !isWaiting(task) }) ||
		(task.State == agenthub.StateQueued && !lacksWorker(task))
}

// reply sends the task's oldest reply when it is due, and reports whether the task had a reply.
func (d *driver) reply(task *agenthub.TaskInfo) bool {
	var oldest reply
	hasReply := d.probe.withWaits(task.Mailbox, task.ID, func(waits *scriptedWaits) bool {
		if len(waits.unsent) > 0 {
			oldest = waits.unsent[0]
		}
		return len(waits.unsent) > 0
	})
	if hasReply && (task.State == agenthub.StateSuspended || (oldest.wait.Id != "" && time.Since(oldest.since) >= patience)) {
		d.probe.fail(unlessOutdated(d.send(task, oldest)))
	}
	return hasReply
}

func (d *driver) send(task *agenthub.TaskInfo, unsent reply) error {
	wait, value := unsent.wait, unsent.value
	options := &agenthub.AnswerOptions{Name: wait.InputName}
	if wait.Id != "" {
		steps, err := d.client.Steps(d.ctx, task.Mailbox, task.ID)
		i := slices.IndexFunc(steps, func(each agenthub.StepInfo) bool { return each.ID == wait.Id && each.State == agenthub.StepWaiting })
		if i < 0 {
			return err
		}
		if wait.InputName == "" {
			options.Question = steps[i].Number
		}
	} else if task.Question != nil {
		options.Question = task.Question.Number
	}
	if !d.probe.withWaits(task.Mailbox, task.ID, func(waits *scriptedWaits) bool { _, ok := waits.take(wait.Id); return ok }) {
		return nil
	}
	if named, ok := value.(OnBehalfOf); ok {
		value, options.OnBehalfOf = named.Value, named.User
	}
	if _, err := d.client.Answer(d.ctx, task.Mailbox, task.ID, value, options); err != nil {
		return fmt.Errorf("the broker refuses %#v for %s: %w", value, quoted(contentOf(wait.Question)), err)
	}
	return nil
}

func (d *driver) wake(task *agenthub.TaskInfo, isLastResort bool) bool {
	skip := func(waits *scriptedWaits) bool { return waits.skipSleep(isLastResort) }
	isDue := isWaiting(task) && d.probe.withWaits(task.Mailbox, task.ID, skip)
	if isDue {
		d.probe.fail(unlessOutdated(d.client.Wake(d.ctx, task.Mailbox, task.ID)))
	}
	return isDue
}

func (d *driver) obstacleIn(tasks []*agenthub.TaskInfo) error {
	for _, task := range tasks {
		switch {
		case task.Requester == "":
			// Nobody waits for a task that was only published.
		case lacksWorker(task):
			return fmt.Errorf("%s has no worker for task %s", task.Mailbox, task.ID)
		case task.Question != nil && task.Question.InputName != "":
			return fmt.Errorf("%s waits for the input '%s': add a value or ErrAnswerTimeout to Inputs", task.Mailbox, task.Question.InputName)
		}
	}
	return nil
}

func isWaiting(task *agenthub.TaskInfo) bool {
	return task.State == agenthub.StateSuspended || task.WaitsFor == "sleep"
}

func lacksWorker(task *agenthub.TaskInfo) bool {
	return task.WaitsFor == "no-worker" || task.WaitsFor == "type"
}

func describeTasks(tasks []*agenthub.TaskInfo) (lines string) {
	for _, task := range tasks {
		lines += fmt.Sprintf("\n  task %s of %s is %v", task.ID, task.Mailbox, task.State)
	}
	return lines
}

// unlessOutdated drops the error about a task that has ended or continued since it was listed.
func unlessOutdated(err error) error {
	var refusal *agenthub.Error
	if errors.As(err, &refusal) && (refusal.Code == codes.NotFound || refusal.Code == codes.FailedPrecondition) {
		return nil
	}
	return err
}

package agenthub

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These tests cover what the SDK does with keys. test/conformance/keys covers how the broker schedules by them.

// keyedMailbox is a new mailbox of the shared broker. Its handler ignores aborts, and runs the task "block" until
// proceed is called.
type keyedMailbox struct {
	t       *testing.T
	client  *Client
	name    string
	blocked chan context.Context
	done    chan struct{}
	proceed func()
	mu      sync.Mutex
	events  []string
}

func newKeyedMailbox(t *testing.T) *keyedMailbox {
	m := &keyedMailbox{t: t, name: "type:" + rand.Text(), blocked: make(chan context.Context, 1), done: make(chan struct{})}
	m.client, m.proceed = connectAgent(t, address, rand.Text()), sync.OnceFunc(func() { close(m.done) })
	context.AfterFunc(t.Context(), m.proceed)
	return m
}

func (m *keyedMailbox) work(concurrency int) {
	startWorker(m.t, connectAgent(m.t, address, rand.Text()), m.name, func(ctx context.Context, task *Task) (any, error) {
		m.record("+" + task.ID)
		defer m.record("-" + task.ID)
		if task.ID == "block" {
			m.blocked <- ctx
			<-m.done
		}
		return nil, nil
	}, &WorkOptions{Concurrency: concurrency})
}

func (m *keyedMailbox) record(event string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = append(m.events, event)
}

func (m *keyedMailbox) expectEvents(want string) {
	m.t.Helper()
	var got []string
	until(m.t, want, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		got = slices.Clone(m.events)
		return len(got) >= len(strings.Fields(want))
	})
	if strings.Join(got, " ") != want {
		m.t.Errorf("got %v, want %s", got, want)
	}
}

// turn returns a task with the serial key "ann".
func (m *keyedMailbox) turn(id string, ifBusy BusyPolicy) TaskInput {
	return TaskInput{To: m.name, ID: id, SerialKey: "ann", IfBusy: ifBusy}
}

func (m *keyedMailbox) publish(tasks ...TaskInput) {
	m.t.Helper()
	if _, err := m.client.PublishBatch(m.t.Context(), tasks); err != nil {
		m.t.Fatal(err)
	}
}

// request starts a request, and returns the channel of its error.
func (m *keyedMailbox) request(task TaskInput) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := m.client.Request(m.t.Context(), task, nil)
		ended <- err
	}()
	return ended
}

func (m *keyedMailbox) untilWaitingForKey(id string) {
	m.t.Helper()
	until(m.t, id+" waits for its key", func() bool {
		info, err := m.client.GetTask(m.t.Context(), m.name, id, nil)
		return err == nil && info.WaitsFor == "serial-key"
	})
}

// deliver works on count tasks, one at a time.
func (m *keyedMailbox) deliver(count int) (tasks []*Task) {
	delivered := make(chan *Task)
	startWorker(m.t, m.client, m.name, func(_ context.Context, task *Task) (any, error) {
		select {
		case delivered <- task:
		case <-m.done:
		}
		return nil, nil
	}, &WorkOptions{Concurrency: 1})
	for range count {
		tasks = append(tasks, <-delivered)
	}
	return tasks
}

func fairnessKeysOf(tasks []*Task) (keys string) {
	for _, each := range tasks {
		keys += each.FairnessKey
	}
	return keys
}

func expectCancelled(t *testing.T, err error, why string) {
	t.Helper()
	var failed *TaskFailedError
	if !errors.As(err, &failed) || failed.Result.Outcome != OutcomeCancelled || failed.Result.Error != why {
		t.Errorf("got %v, want %s", err, why)
	}
}

func isRejection(err error) bool {
	var refusal *Error
	return errors.As(err, &refusal) && status.Code(err) == codes.AlreadyExists && refusal.Field == "task.serial_key"
}

func TestReplaceCancelsTheWaitingTaskAndWaitsForTheRunningOne(t *testing.T) {
	m := newKeyedMailbox(t)
	m.work(10)
	running := m.request(m.turn("block", 0))
	<-m.blocked
	draft := m.request(m.turn("draft", 0))
	m.untilWaitingForKey("draft")
	m.publish(m.turn("final", BusyReplace))
	expectCancelled(t, <-draft, "replaced by task final")
	m.proceed()
	if err := <-running; err != nil {
		t.Error(err)
	}
	m.expectEvents("+block -block +final -final")
}

func TestInterruptedHandlerKeepsTheKeyUntilItReturns(t *testing.T) {
	m := newKeyedMailbox(t)
	m.work(10)
	running := m.request(m.turn("block", 0))
	handlerCtx := <-m.blocked
	m.publish(m.turn("stop", BusyInterrupt))
	expectCancelled(t, <-running, "interrupted by task stop")
	<-handlerCtx.Done()
	m.untilWaitingForKey("stop")
	m.proceed()
	m.expectEvents("+block -block +stop -stop")
}

func TestRejectedTaskFailsWithAlreadyExistsAndItsIDStaysFree(t *testing.T) {
	m, ctx := newKeyedMailbox(t), t.Context()
	m.publish(m.turn("first", 0))
	for _, late := range []TaskInput{m.turn("", BusyReject), m.turn("late", BusyReject)} {
		errs := map[string]error{}
		_, errs["Publish"] = m.client.Publish(ctx, late)
		_, errs["Request"] = m.client.Request(ctx, late, nil)
		_, errs["Stream"] = m.client.Stream(ctx, late)
		for name, err := range errs {
			if !isRejection(err) {
				t.Errorf("%s with the ID %q: %v", name, late.ID, err)
			}
		}
	}
	if _, err := m.client.Cancel(ctx, m.name, "first"); err != nil {
		t.Fatal(err)
	}
	m.work(1)
	mustRequest(t, m.client, m.turn("late", BusyReject))
	m.expectEvents("+late -late")
}

func TestReceiptsTellARejectedTaskFromADuplicate(t *testing.T) {
	m := newKeyedMailbox(t)
	m.publish(m.turn("first", BusyReject))
	free := TaskInput{To: m.name, ID: "free", SerialKey: "bob", IfBusy: BusyReject}
	receipts, err := m.client.PublishBatch(t.Context(), []TaskInput{m.turn("first", BusyReject), m.turn("late", BusyReject), free})
	if !isRejection(err) || !isRejection(receipts[1].Err) || receipts[1].Duplicate == DuplicateYes {
		t.Fatalf("got %v, %v", receipts, err)
	}
	if receipts[0] != (Receipt{ID: "first", Duplicate: DuplicateYes}) || receipts[2] != (Receipt{ID: "free", Duplicate: DuplicateNo}) {
		t.Errorf("got %v", receipts)
	}
}

func TestFairnessKeyGetsAsManyDeliveriesPerTurnAsItsWeight(t *testing.T) {
	m := newKeyedMailbox(t)
	heavy, light := []TaskInput{{To: m.name, FairnessKey: "a", FairnessWeight: 3}}, []TaskInput{{To: m.name, FairnessKey: "b"}}
	m.publish(append(slices.Repeat(heavy, 6), slices.Repeat(light, 3)...)...)
	if got := fairnessKeysOf(m.deliver(9)); got != "aaabaaabb" {
		t.Errorf("got %s", got)
	}
}

func TestPublishedSubtasksAndCleanupsInheritTheFairnessKey(t *testing.T) {
	parent, children := newKeyedMailbox(t), newKeyedMailbox(t)
	startWorker(t, parent.client, parent.name, func(ctx context.Context, task *Task) (any, error) {
		if _, err := task.Publish(ctx, TaskInput{To: children.name}, nil); err != nil {
			return nil, err
		}
		_, err := task.Cleanup(ctx, TaskInput{To: children.name}, &CleanupOptions{On: []Outcome{OutcomeSucceeded}})
		return nil, err
	}, nil)
	mustRequest(t, parent.client, TaskInput{To: parent.name, FairnessKey: "a"})
	if got := fairnessKeysOf(children.deliver(2)); got != "aa" {
		t.Errorf("got %q", got)
	}
}

func TestLookupsAndHandlersSeeTheKeysOfTasksAndSchedules(t *testing.T) {
	for _, repeat := range []*Repeat{nil, {Cron: "* * * * * *"}} {
		m := newKeyedMailbox(t)
		m.publish(TaskInput{To: m.name, ID: "a", SerialKey: "ann", FairnessKey: "acme", AffinityKey: "gpu", Repeat: repeat})
		info, err := m.client.GetTask(t.Context(), m.name, "a", nil)
		if err != nil || info.SerialKey != "ann" || info.FairnessKey != "acme" {
			t.Errorf("got %+v, %v", info, err)
		}
		if task := m.deliver(1)[0]; task.SerialKey != "ann" || task.FairnessKey != "acme" || task.AffinityKey != "gpu" {
			t.Errorf("got %+v", task)
		}
		if _, err := m.client.Cancel(t.Context(), m.name, "a"); err != nil {
			t.Error(err)
		}
	}
}

func TestInvalidKeyOptionIsNamedInTheError(t *testing.T) {
	m := newKeyedMailbox(t)
	for want, task := range map[string]TaskInput{
		"IfBusy needs a SerialKey":           {IfBusy: BusyReject},
		"or BusyReject, not 5":               {SerialKey: "a", IfBusy: 5},
		"FairnessWeight needs a FairnessKey": {FairnessWeight: 2},
		"from 1 to 1000, not -1":             {FairnessKey: "a", FairnessWeight: -1},
		"from 1 to 1000, not 1001":           {FairnessKey: "a", FairnessWeight: 1001},
		"SerialKey is not UTF-8":             {SerialKey: "\xff"},
		"FairnessKey is not UTF-8":           {FairnessKey: "\xff"},
		"AffinityKey is not UTF-8":           {AffinityKey: "\xff"},
	} {
		task.To = m.name
		if _, err := m.client.Publish(t.Context(), task); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

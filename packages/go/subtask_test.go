package agenthub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

func TestSubtaskIDsMatchThoseOfTheOtherSDKs(t *testing.T) {
	parent := &pb.Delivery{Task: &pb.Task{To: "type:plan", Id: "t1"}, AcceptedAtMs: 1700000000000}
	child := &pb.Task{To: "type:search", Type: "q", Payload: []byte(`{"x":1}`)}
	var ids childIDs
	if got := ids.next(parent, child, "a"); got != "e6f02aafdac2e99e998af1feecf9f4b1" {
		t.Error(got)
	}
	ids.next(parent, child, "")
	ids.next(parent, &pb.Task{To: child.To, Type: child.Type}, "")
	if got := ids.next(parent, child, ""); got != "37156136050a76ecb1379425948c17df" {
		t.Error(got)
	}
}

func TestInvalidSubtasksAreRefusedWithTheCause(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	for cause, input := range map[string]TaskInput{
		"Key": {To: "a", ID: "mine"}, "broadcast": {To: "*"}, "schedule": {To: "a", Repeat: &Repeat{}}, "Budget": {To: "a", Budget: -1},
	} {
		if _, err := handler.Request(t.Context(), input, nil); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v", cause, err)
		}
	}
	if _, err := new(Task).Request(t.Context(), TaskInput{To: "a"}, nil); err == nil || !strings.Contains(err.Error(), "handler") {
		t.Error(err)
	}
}

func TestRequestGetsTheKeptResultOfAPublishedSubtask(t *testing.T) {
	m := newKeyedMailbox(t)
	startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return task.Payload, nil
		}
		options := &SubtaskOptions{Key: "early"}
		if _, err := task.Publish(ctx, TaskInput{To: m.name, Payload: "published", KeepResult: true}, options); err != nil {
			return nil, err
		}
		result, err := task.Request(ctx, TaskInput{To: m.name}, options)
		if err != nil {
			return nil, Permanent(err)
		}
		return result.Payload, nil
	}, nil)
	if result := mustRequest(t, m.client, TaskInput{To: m.name}); string(result.Payload) != "published" {
		t.Error(result)
	}
}

func TestHandlersThatAskTheirOwnCapabilityFinishWithinTheLimit(t *testing.T) {
	for _, each := range []struct {
		concurrency, limit int
		throttle           string
	}{{1, 1, ""}, {2, 2, ""}, {4, 1, "1"}} {
		t.Run(fmt.Sprint(each), func(t *testing.T) {
			m := newKeyedMailbox(t)
			if each.throttle != "" {
				if _, err := m.client.SetThrottle(t.Context(), m.name, each.throttle); err != nil {
					t.Fatal(err)
				}
				defer m.client.RemoveThrottle(t.Context(), m.name)
			}
			var running atomic.Int32
			compute := func() {
				if count := int(running.Add(1)); count > each.limit {
					t.Errorf("%d handlers are running", count)
				}
				time.Sleep(time.Millisecond)
				running.Add(-1)
			}
			startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
				compute()
				if task.Parent != nil {
					return task.Payload, nil
				}
				result, err := task.Request(ctx, TaskInput{To: m.name, Payload: task.ID}, nil)
				if err != nil {
					return nil, err
				}
				compute()
				return result.Payload, nil
			}, &WorkOptions{Concurrency: each.concurrency})
			var requests sync.WaitGroup
			for i := range 10 {
				requests.Go(func() {
					id := fmt.Sprint(i)
					if result, err := m.client.Request(t.Context(), TaskInput{To: m.name, ID: id}, nil); err != nil || string(result.Payload) != id {
						t.Error(result, err)
					}
				})
			}
			requests.Wait()
		})
	}
}

func TestRetriedParentGetsItsResultsInAnotherOrder(t *testing.T) {
	m := newKeyedMailbox(t)
	var runs atomic.Int32
	startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return fmt.Sprint(string(task.Payload), runs.Add(1)), nil
		}
		calls := [][2]string{{"", "a"}, {"", "a"}, {"", "b"}, {"key", "c"}}
		if task.Attempt > 1 {
			calls = [][2]string{{"key", "changed"}, {"", "b"}, {"", "a"}, {"", "a"}}
		}
		for _, call := range calls {
			result, err := task.Request(ctx, TaskInput{To: m.name, Payload: call[1]}, &SubtaskOptions{Key: call[0]})
			if err != nil {
				return nil, Permanent(err)
			}
			m.record(string(result.Payload))
		}
		if task.Attempt == 1 {
			return nil, errors.New("once more")
		}
		return nil, nil
	}, nil)
	mustRequest(t, m.client, TaskInput{To: m.name, Backoff: time.Millisecond})
	m.expectEvents("a1 a2 b3 c4 c4 b3 a1 a2")
}

func TestCancelReachesAGrandchildButNotADetachedChild(t *testing.T) {
	m := newKeyedMailbox(t)
	started := make(chan runningHandler, 2)
	startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
		switch task.Type {
		case "root":
			if _, err := task.Publish(ctx, TaskInput{To: m.name, Type: "detached"}, &SubtaskOptions{Detached: true}); err != nil {
				t.Error(err)
			}
			return task.Request(ctx, TaskInput{To: m.name, Type: "child"}, nil)
		case "child":
			return task.Request(ctx, TaskInput{To: m.name, Type: "grandchild"}, nil)
		}
		started <- runningHandler{Task: task, ctx: ctx}
		<-ctx.Done()
		return nil, nil
	}, &WorkOptions{Grace: -1})
	const traceID = "0af7651916cd43dd8448eb211c80319c"
	headers := map[string]string{"traceparent": "00-" + traceID + "-b7ad6b7169203331-01"}
	m.publish(TaskInput{To: m.name, ID: "root", Type: "root", ContextID: "talk", Headers: headers})
	detached, grandchild := <-started, <-started
	if detached.Type != "detached" {
		detached, grandchild = grandchild, detached
	}
	want := Parent{Mailbox: m.name, ID: grandchild.Parent.ID, RootMailbox: m.name, RootID: "root", Depth: 2}
	if *grandchild.Parent != want || grandchild.ContextID != "talk" || !detached.Parent.Detached {
		t.Errorf("%+v, %q, %+v", grandchild.Parent, grandchild.ContextID, detached.Parent)
	}
	if got := trace.SpanContextFromContext(grandchild.ctx).TraceID().String(); got != traceID {
		t.Error(got)
	}
	until(t, "the root waits for sub-tasks", func() bool {
		tree, err := m.client.TaskTree(t.Context(), m.name, "root")
		return err == nil && tree.Tasks[0].WaitsFor == "subtasks"
	})
	if cancelled, err := m.client.Cancel(t.Context(), m.name, "root"); !cancelled {
		t.Fatal(err)
	}
	<-grandchild.ctx.Done()
	if info, err := m.client.GetTask(t.Context(), m.name, detached.ID, nil); err != nil || info.State != StateRunning {
		t.Error(info, err)
	}
}

func expectLimit(t *testing.T, err error, limit string) {
	t.Helper()
	if refusal := (*Error)(nil); !errors.As(err, &refusal) || refusal.Code != codes.ResourceExhausted || refusal.Limit != limit {
		t.Errorf("got %v, want the limit %s", err, limit)
	}
}

func TestBudgetRefusesASubtaskAndTheTreeShowsTheCost(t *testing.T) {
	m := newKeyedMailbox(t)
	startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return nil, task.ReportCost(70)
		}
		if _, err := task.Request(ctx, TaskInput{To: m.name, Type: "child", Cost: 10}, nil); err != nil {
			return nil, Permanent(err)
		}
		_, err := task.Request(ctx, TaskInput{To: m.name, Cost: 40}, nil)
		expectLimit(t, err, "task.budget")
		return task.Budget, nil
	}, nil)
	if got := mustRequest(t, m.client, TaskInput{To: m.name, ID: "root", Type: "root", Budget: 100}).Payload; string(got) != "100" {
		t.Errorf("the handler saw a budget of %s", got)
	}
	tree, err := m.client.TaskTree(t.Context(), m.name, "root")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, each := range tree.Tasks {
		got = append(got, fmt.Sprintf("%d %s %s %d %t %d", each.Depth, each.Type, each.State, each.Cost, each.CostReported, each.TotalCost))
	}
	if want := []string{"0 root succeeded 0 false 70", "1 child succeeded 70 true 70"}; !slices.Equal(got, want) || tree.Budget != 100 {
		t.Errorf("got %q with a budget of %d, want %q", got, tree.Budget, want)
	}
	if _, err := m.client.TaskTree(t.Context(), m.name, "unknown"); status.Code(err) != codes.NotFound {
		t.Error(err)
	}
}

func TestRunawayRecursionEndsAtTheDepthLimit(t *testing.T) {
	m := newKeyedMailbox(t)
	startWorker(t, m.client, m.name, func(ctx context.Context, task *Task) (any, error) {
		result, err := task.Request(ctx, TaskInput{To: m.name}, nil)
		if err != nil {
			expectLimit(t, err, "limits.treeDepth")
			return task.Parent.Depth, nil
		}
		return result.Payload, nil
	}, &WorkOptions{Concurrency: 1})
	if got := mustRequest(t, m.client, TaskInput{To: m.name}).Payload; string(got) != "16" {
		t.Errorf("the deepest task has the depth %s", got)
	}
}

func TestStoppedWorkerRequeuesAWaitingParentAndKeepsItsSubtask(t *testing.T) {
	m, children := newKeyedMailbox(t), newKeyedMailbox(t)
	waiting := make(chan struct{}, 2)
	parent := func(ctx context.Context, task *Task) (any, error) {
		options := &SubtaskOptions{OnProgress: func(Progress) { waiting <- struct{}{} }}
		result, err := task.Request(context.Background(), TaskInput{To: children.name}, options)
		if err == nil {
			m.record(fmt.Sprint(task.Attempt, "/", result.Attempts))
		}
		return nil, err
	}
	startWorker(t, children.client, children.name, func(_ context.Context, task *Task) (any, error) {
		children.record("run")
		task.Progress(1, "", nil)
		<-children.done
		return nil, nil
	}, nil)
	m.publish(TaskInput{To: m.name})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		<-waiting
		stop()
	}()
	if err := m.client.Work(ctx, m.name, parent, &WorkOptions{Grace: -1}); err != nil {
		t.Fatal(err)
	}
	children.proceed()
	startWorker(t, connectAgent(t, address, "successor"), m.name, parent, nil)
	m.expectEvents("1/1")
	children.expectEvents("run")
}

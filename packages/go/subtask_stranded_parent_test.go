package agenthub

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	pb "agenthub/agenthubv1"
	"agenthub/internal/testhooks"
)

// relay requests a sub-task when gate is closed, and returns the number of its attempt.
func relay(to string, started chan<- bool, gate <-chan bool) Handler {
	return func(ctx context.Context, task *Task) (any, error) {
		started <- true
		<-gate
		return task.Attempt, errorOf(task.Request(ctx, TaskInput{To: to}, nil))
	}
}

func TestStoppingWorkerRequeuesAParentWhoseSubtaskItNoLongerTakes(t *testing.T) {
	for _, name := range []string{"signal", "close", "step", "chain"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			parent, middle, child := rand.Text(), rand.Text(), rand.Text()
			closing, other := connectAgent(t, address, rand.Text()), connectAgent(t, address, rand.Text())
			started, gate := make(chan bool, 10), make(chan bool)
			handler := relay(child, started, gate)
			switch inner := handler; name {
			case "chain":
				startWorker(t, other, middle, inner, nil)
				handler = relay(middle, started, gate)
			case "step":
				handler = func(ctx context.Context, task *Task) (any, error) {
					return Step(ctx, task, "delegate", func(ctx context.Context) (any, error) { return inner(ctx, task) }, nil)
				}
			}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var working atomic.Int32
			for mailbox, handler := range map[string]Handler{parent: handler, child: echo} {
				working.Add(1)
				go func() {
					defer working.Add(-1)
					closing.Work(ctx, mailbox, handler, &WorkOptions{Grace: endless})
				}()
			}
			t.Cleanup(closing.abort)
			input := TaskInput{To: parent, ID: "task", KeepResult: true, Requester: other.agent}
			if _, err := other.Publish(t.Context(), input); err != nil {
				t.Fatal(err)
			}
			<-started
			untilSession(t, closing, "both workers are attached", func(s *session) bool { return len(s.attachments) == 2 })
			if name == "close" {
				// A closing client needs its reply mailbox already.
				mustRequest(t, closing, TaskInput{To: child})
				go closing.Close()
			} else {
				stop()
			}
			until(t, "the worker of the sub-task has stopped", func() bool { return working.Load() == 1 })
			close(gate)
			until(t, "the worker of the parent has stopped", func() bool { return working.Load() == 0 })
			startWorker(t, other, parent, handler, nil)
			startWorker(t, other, child, echo, nil)
			if attempt := string(mustRequest(t, other, input).Payload); attempt != "1" {
				t.Errorf("the parent has ended in attempt %s", attempt)
			}
		})
	}
}

func TestStoppingWorkerFinishesAParentWhoseSubtaskItHasNeverServed(t *testing.T) {
	t.Parallel()
	var lookups atomic.Int32
	count := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if query, ok := request.(*pb.GetTaskRequest); ok && query.Explain {
			lookups.Add(1)
		}
		return invoke(ctx, method, request, reply, conn, options...)
	}
	hooks := testhooks.Hooks{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}}
	closing, err := Connect(testhooks.With(t.Context(), hooks), address, &Options{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer closing.Close()
	parent, child, other := rand.Text(), rand.Text(), connectAgent(t, address, rand.Text())
	started, gate := make(chan bool, 1), make(chan bool)
	close(gate)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var working sync.WaitGroup
	working.Go(func() { closing.Work(ctx, parent, relay(child, started, gate), &WorkOptions{Grace: endless}) })
	input := TaskInput{To: parent, ID: "task", KeepResult: true, Requester: other.agent}
	if _, err := other.Publish(t.Context(), input); err != nil {
		t.Fatal(err)
	}
	<-started
	stop()
	until(t, "the worker has asked again", func() bool { return lookups.Load() > 1 })
	startWorker(t, other, child, echo, nil)
	mustRequest(t, other, input)
	working.Wait()
}

package agenthub

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

func echo(_ context.Context, task *Task) (any, error) { return task.Payload, nil }

// until waits for a condition that another goroutine makes true.
func until(t *testing.T, what string, is func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !is(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
	}
}

func TestResultAndProgressReachTheRequester(t *testing.T) {
	counter, author := connectAgent(t, address, "counter"), connectAgent(t, address, "author")
	startWorker(t, counter, "type:count-words", func(_ context.Context, task *Task) (any, error) {
		task.Progress(50, "counting", map[string]int{"so far": 1})
		return map[string]int{"words": len(strings.Fields(string(task.Payload)))}, nil
	}, nil)

	var reports []Progress
	result, err := author.Request(t.Context(), TaskInput{To: "type:count-words", Payload: "one two three"}, func(p Progress) {
		reports = append(reports, p)
	})
	if err != nil {
		t.Fatal(err)
	}
	var count struct{ Words int }
	if err := result.Decode(&count); err != nil || count.Words != 3 || result.Executor != "counter" {
		t.Errorf("%+v, %v", result, err)
	}
	if len(reports) != 1 || reports[0].Percent != 50 || reports[0].Message != "counting" || string(reports[0].Payload) != `{"so far":1}` {
		t.Errorf("progress: %+v", reports)
	}
}

func TestDecodeReturnsThePublishedValue(t *testing.T) {
	client := connectAgent(t, address, "reader")
	startWorker(t, client, "reader", func(_ context.Context, task *Task) (any, error) {
		var text string
		err := task.Decode(&text)
		return text, err
	}, nil)
	for _, payload := range []any{"a text", json.RawMessage(`"a text"`)} {
		var text string
		if err := mustRequest(t, client, TaskInput{To: "reader", Payload: payload}).Decode(&text); text != "a text" || err != nil {
			t.Error(text, err)
		}
	}
}

func TestRequestAndHandlerOutliveKilledBroker(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	thinker, asker := connectAgent(t, b.address, "thinker"), connectAgent(t, b.address, "asker")
	begun, done := make(chan bool, 10), make(chan bool)
	startWorker(t, thinker, "type:think", func(ctx context.Context, _ *Task) (any, error) {
		begun <- true
		select {
		case <-done:
			return "thought", nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}, nil)
	go func() {
		<-begun
		b.restart(t)
		close(done)
	}()
	result := mustRequest(t, asker, TaskInput{To: "type:think"})
	if result.Attempts != 1 || len(begun) != 0 || string(result.Payload) != "thought" {
		t.Errorf("%d more calls: %+v", len(begun), result)
	}
}

func TestCallsDuringAnOutageCompleteAfterTheReconnect(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	client := connectAgent(t, b.address, "ann")
	finish := make(chan bool)
	startWorker(t, client, "ann", func(_ context.Context, task *Task) (any, error) {
		if string(task.Payload) == "slow" {
			task.Progress(1, "begun", nil)
			<-finish
		}
		return task.Payload, nil
	}, nil)
	var asking sync.WaitGroup
	request := func(text string, onProgress func(Progress)) {
		asking.Go(func() {
			result, err := client.Request(t.Context(), TaskInput{To: "ann", Payload: text}, onProgress)
			if err != nil || string(result.Payload) != text || result.Attempts != 1 {
				t.Errorf("%s: %+v, %v", text, result, err)
			}
		})
	}
	begun := make(chan bool)
	request("slow", func(Progress) { close(begun) })
	<-begun
	b.kill()
	close(finish)
	request("asked while it was away", nil)
	b.restart(t)
	asking.Wait()
}

func TestCutConnectionsLoseAndDuplicateNoTask(t *testing.T) {
	network := startProxy(t, address)
	client := connectAgent(t, network.address, "cut")
	var mu sync.Mutex
	seen := map[string]int{}
	startWorker(t, client, "cut", func(_ context.Context, task *Task) (any, error) {
		mu.Lock()
		defer mu.Unlock()
		seen[string(task.Payload)]++
		return nil, nil
	}, nil)
	var startPublishSpan sync.WaitGroup
	for n := range 300 {
		startPublishSpan.Go(func() {
			if _, err := client.Publish(t.Context(), TaskInput{To: "cut", Payload: fmt.Sprint(n)}); err != nil {
				t.Error(err)
			}
		})
		if n%50 == 49 {
			network.cut()
			time.Sleep(20 * time.Millisecond)
		}
	}
	startPublishSpan.Wait()
	until(t, "all are done", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(seen) == 300
	})
	for payload, times := range seen {
		if times != 1 {
			t.Errorf("%s was delivered %d times", payload, times)
		}
	}
}

func TestDeadConnectionIsNoticed(t *testing.T) {
	b := startBroker(t, "--session-heartbeat-ms", "300ms")
	network := startProxy(t, b.address)
	worker, asker := connectAgent(t, network.address, "worker"), connectAgent(t, b.address, "asker")
	startWorker(t, worker, "worker", func(_ context.Context, task *Task) (any, error) {
		task.Progress(1, "begun", nil)
		network.stall()
		return "done", nil
	}, nil)
	if result := mustRequest(t, asker, TaskInput{To: "worker"}); result.Attempts != 1 {
		t.Errorf("%+v", result)
	}
}

func TestHandlerErrorsDecideAboutRetries(t *testing.T) {
	client := connectAgent(t, address, "faulty")
	later := make(chan bool, 1)
	later <- true
	startWorker(t, client, "faulty", func(_ context.Context, task *Task) (any, error) {
		what := string(task.Payload)
		select {
		case <-later:
			return nil, RetryLater(time.Millisecond, errors.New("busy"))
		default:
		}
		switch {
		case what == "permanent":
			return nil, fmt.Errorf("no way: %w", Permanent(errors.New("that is no address")))
		case what == "unreadable":
			return nil, task.Decode(&struct{}{})
		case what == "unsayable":
			return func() {}, nil
		case what == "too large":
			return make([]byte, 5<<20), nil
		case what == "not UTF-8":
			return nil, Permanent(errors.New("\xff"))
		case task.Attempt > 1:
			return "done", nil
		case what == "panic":
			panic("out of luck")
		case what == "exit":
			runtime.Goexit()
		}
		return nil, errors.New("out of luck")
	}, nil)
	for what, attempts := range map[string]int{
		"error": 2, "panic": 2, "exit": 2,
		"permanent": 1, "unreadable": 1, "unsayable": 1, "too large": 1, "not UTF-8": 1,
	} {
		t.Run(what, func(t *testing.T) {
			task := TaskInput{To: "faulty", Payload: what, Backoff: time.Millisecond}
			result, err := client.Request(t.Context(), task, nil)
			if failed := (*TaskFailedError)(nil); errors.As(err, &failed) {
				result = failed.Result
			}
			if result == nil || result.Attempts != attempts || (err == nil) != (attempts == 2) {
				t.Errorf("%+v, %v", result, err)
			}
		})
	}
}

func TestFailureOfASubTaskIsPermanent(t *testing.T) {
	client := connectAgent(t, address, "outer")
	startWorker(t, client, "type:inner", func(context.Context, *Task) (any, error) {
		return nil, Permanent(errors.New("no idea"))
	}, nil)
	startWorker(t, client, "outer", func(ctx context.Context, _ *Task) (any, error) {
		return client.Request(ctx, TaskInput{To: "type:inner"}, nil)
	}, nil)
	_, err := client.Request(t.Context(), TaskInput{To: "outer"}, nil)
	if failed := (*TaskFailedError)(nil); !errors.As(err, &failed) || failed.Result.Attempts != 1 || !strings.Contains(err.Error(), "no idea") {
		t.Error(err)
	}
}

func TestCancelledRequestEndsItsHandler(t *testing.T) {
	client := connectAgent(t, address, "ponderer")
	ended := make(chan error, 1)
	startWorker(t, client, "ponderer", func(ctx context.Context, task *Task) (any, error) {
		task.Progress(1, "begun", nil)
		<-ctx.Done()
		ended <- context.Cause(ctx)
		return nil, ctx.Err()
	}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	_, err := client.Request(ctx, TaskInput{To: "ponderer"}, func(Progress) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if cause := <-ended; !strings.Contains(cause.Error(), "the request was abandoned") {
		t.Error(cause)
	}
}

func TestRequestAbandonedDuringAnOutageIsCancelledAfterTheReconnect(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	client := connectAgent(t, b.address, "hasty")
	startWorker(t, client, "type:greet", echo, nil)
	mustRequest(t, client, TaskInput{To: "type:greet"})
	b.kill()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := client.Request(ctx, TaskInput{To: "type:nothing", ID: "order-17"}, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	b.restart(t)
	until(t, "it is cancelled", func() bool {
		found, err := pb.NewBrokerClient(client).GetTask(t.Context(), &pb.GetTaskRequest{TaskId: "order-17", Mailbox: "type:nothing"})
		return err == nil && found.Task.State == pb.TaskState_TASK_STATE_CANCELLED
	})
}

func TestConcurrencyIsLimitedAndUsed(t *testing.T) {
	client := connectAgent(t, address, "sorter")
	var running, most, done atomic.Int32
	startWorker(t, client, "sorter", func(context.Context, *Task) (any, error) {
		now := running.Add(1)
		for before := most.Load(); now > before && !most.CompareAndSwap(before, now); before = most.Load() {
		}
		time.Sleep(time.Millisecond)
		running.Add(-1)
		done.Add(1)
		return nil, nil
	}, &WorkOptions{Concurrency: 7})
	tasks := make([]TaskInput, 1000)
	for i := range tasks {
		tasks[i] = TaskInput{To: "sorter"}
	}
	if _, err := client.PublishBatch(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	until(t, "all are done", func() bool { return done.Load() == 1000 })
	if most.Load() != 7 {
		t.Errorf("%d handlers at a time", most.Load())
	}
}

func TestEachTaskOfBatchHasItsOutcome(t *testing.T) {
	client := connectAgent(t, address, "reader")
	startWorker(t, client, "reader", echo, nil)
	page := strings.Repeat("x", 10_000)
	tasks := []TaskInput{{To: "notebook", ID: "first"}, {To: "dead:notebook"}}
	// Larger than any message may be.
	for range 1000 {
		tasks = append(tasks, TaskInput{To: "notebook", Payload: page})
	}
	receipts, err := client.PublishBatch(t.Context(), append(tasks, TaskInput{To: "*"}))
	var refusal *Error
	if !errors.As(err, &refusal) || status.Code(err) != codes.InvalidArgument || refusal.Field == "" || !strings.HasPrefix(err.Error(), "task 1:") {
		t.Error(err)
	}
	for i, each := range receipts {
		if (each.Err != nil) != (i == 1) || each.ID == "" {
			t.Errorf("%d: %+v", i, each)
		}
	}
	if receipts[0].ID != "first" || receipts[1002].Recipients == 0 {
		t.Errorf("%+v, %+v", receipts[0], receipts[1002])
	}
}

func TestUnavailableDurabilityIsRefused(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "--data-log", "memory")
	client, err := Connect(t.Context(), b.address, &Options{Durability: DurabilityStored, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = client.Publish(t.Context(), TaskInput{To: "notebook"})
	if refusal := (*Error)(nil); !errors.As(err, &refusal) || refusal.Field != "durability" {
		t.Error(err)
	}
}

func TestLastingRefusalIsLoggedWithItsCure(t *testing.T) {
	b := startBroker(t, "--limits-mailbox-depth", "20")
	client, logged := connectWithLog(t, b.address, "hasty")
	ctx, cancel := context.WithTimeout(t.Context(), warnOfRefusalAfter+3*time.Second)
	defer cancel()
	for err := error(nil); err == nil; {
		_, err = client.Publish(ctx, TaskInput{To: "notebook"})
	}
	var text string
	for len(logged) > 0 {
		text += <-logged
	}
	if !strings.Contains(text, "retried until their context ends") || !strings.Contains(text, "add workers") {
		t.Error(text)
	}
}

func TestTemporaryRefusalIsRetried(t *testing.T) {
	b := startBroker(t, "--limits-mailbox-depth", "20")
	client := connectAgent(t, b.address, "hasty")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	var tasks []TaskInput
	var err error
	for n := 0; err == nil; n++ {
		tasks = append(tasks, TaskInput{To: "notebook", ID: fmt.Sprint(n)})
		_, err = client.Publish(ctx, tasks[n])
	}
	if refusal := (*Error)(nil); !errors.Is(err, context.DeadlineExceeded) || !errors.As(err, &refusal) || refusal.Limit != "limits.mailboxDepth" {
		t.Error(err)
	}
	var seen sync.Map
	startWorker(t, client, "notebook", func(_ context.Context, task *Task) (any, error) {
		if _, twice := seen.LoadOrStore(task.ID, true); twice {
			t.Errorf("%s came twice", task.ID)
		}
		return nil, nil
	}, nil)
	if _, err := client.PublishBatch(t.Context(), tasks); err != nil {
		t.Error(err)
	}
	for _, each := range tasks {
		until(t, "all are done", func() bool { _, done := seen.Load(each.ID); return done })
	}
}

func TestOversizedMessagesDoNotEndTheConnection(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "--limits-task-bytes", "1KiB", "--grpc-max-message-bytes", "128KiB")
	client := connectAgent(t, b.address, "wordy")
	startWorker(t, client, "wordy", func(_ context.Context, task *Task) (any, error) {
		task.Progress(1, "", make([]byte, 200_000))
		return make([]byte, 200_000), nil
	}, nil)
	if _, err := client.Request(t.Context(), TaskInput{To: "wordy"}, nil); err == nil || !strings.Contains(err.Error(), "limits.taskBytes") {
		t.Error(err)
	}
	for _, size := range []int{2_000, 200_000} {
		_, err := client.Publish(t.Context(), TaskInput{To: "notebook", Payload: make([]byte, size)})
		if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "limits.taskBytes") {
			t.Error(err)
		}
	}
	if connections := client.session.incarnation; connections != 1 {
		t.Errorf("%d connections", connections)
	}
}

func TestStoppedWorkerFinishesOrRequeuesItsTasks(t *testing.T) {
	for _, grace := range []time.Duration{time.Minute, -1} {
		t.Run(grace.String(), func(t *testing.T) {
			first, asker := connectAgent(t, address, "first"), connectAgent(t, address, "asker")
			begun, finish := make(chan bool), make(chan bool)
			ctx, stop := context.WithCancel(t.Context())
			terminated := make(chan error)
			go func() {
				terminated <- first.Work(ctx, "type:write", func(ctx context.Context, _ *Task) (any, error) {
					close(begun)
					select {
					case <-finish:
						return "a whole text", nil
					case <-ctx.Done():
						return "half a text", nil
					}
				}, &WorkOptions{Grace: grace})
			}()
			go func() {
				<-begun
				stop()
				if grace > 0 {
					close(finish)
				}
				if err := <-terminated; err != nil {
					t.Error(err)
				}
				if grace < 0 {
					startWorker(t, asker, "type:write", func(context.Context, *Task) (any, error) { return "a whole text", nil }, nil)
				}
			}()
			result := mustRequest(t, asker, TaskInput{To: "type:write"})
			if string(result.Payload) != "a whole text" || result.Attempts != 1 || (result.Executor == "first") != (grace > 0) {
				t.Errorf("%+v", result)
			}
		})
	}
}

func TestCloseEndsEverything(t *testing.T) {
	before := runtime.NumGoroutine()
	client, err := Connect(t.Context(), address, &Options{Agent: "brief"})
	if err != nil {
		t.Fatal(err)
	}
	terminated := make(chan error)
	go func() { terminated <- client.Work(t.Context(), "brief", echo, nil) }()
	mustRequest(t, client, TaskInput{To: "brief"})
	go func() {
		_, err := client.Request(t.Context(), TaskInput{To: "type:nothing"}, nil)
		terminated <- err
	}()
	until(t, "the request waits", func() bool {
		client.session.mu.Lock()
		defer client.session.mu.Unlock()
		return len(client.inbox.waiting) > 0
	})
	client.Close()
	client.Close()
	for range 2 {
		if err := <-terminated; !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	}
	if _, err := client.Publish(t.Context(), TaskInput{To: "brief"}); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if err := client.Work(t.Context(), "brief", echo, nil); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	until(t, "no goroutine is left", func() bool { return runtime.NumGoroutine() <= before })
}

func TestKeptResultIsReturnedAgain(t *testing.T) {
	worker := connectAgent(t, address, "tool")
	var calls atomic.Int32
	startWorker(t, worker, "tool", func(_ context.Context, task *Task) (any, error) {
		if string(task.Payload) == "nonsense" {
			return nil, Permanent(errors.New("no way"))
		}
		return fmt.Sprint(calls.Add(1)), nil
	}, nil)
	for range 2 {
		planner, err := Connect(t.Context(), address, &Options{Agent: "planner"})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if result := mustRequest(t, planner, TaskInput{To: "tool", ID: "order-17", KeepResult: true}); string(result.Payload) != "1" {
				t.Errorf("%+v", result)
			}
			_, err := planner.Request(t.Context(), TaskInput{To: "tool", Payload: "nonsense", ID: "order-18", KeepResult: true}, nil)
			if failed := (*TaskFailedError)(nil); !errors.As(err, &failed) || failed.Result.Error != "no way" {
				t.Error(err)
			}
		}
		planner.Close()
	}
}

func TestRequestGetsAnEarlierResult(t *testing.T) {
	worker := connectAgent(t, address, "early")
	startWorker(t, worker, "early", echo, nil)
	task := TaskInput{To: "early", ID: rand.Text(), Payload: "done", Requester: "late"}
	if _, err := worker.Publish(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	until(t, "it is done", func() bool {
		found, err := pb.NewBrokerClient(worker).GetTask(t.Context(), &pb.GetTaskRequest{TaskId: task.ID, Mailbox: task.To})
		return err == nil && found.Task.State == pb.TaskState_TASK_STATE_SUCCEEDED
	})
	if result := mustRequest(t, connectAgent(t, address, "late"), task); string(result.Payload) != "done" {
		t.Errorf("%+v", result)
	}
}

func TestRequestFailsIfItsResultIsLost(t *testing.T) {
	firstLookupDelay, resultGrace = 100*time.Millisecond, 500*time.Millisecond
	t.Cleanup(func() { firstLookupDelay, resultGrace = 5*time.Second, 30*time.Second })

	client := connectAgent(t, address, "forgetful")
	startWorker(t, client, "forgetful", echo, nil)
	mustRequest(t, client, TaskInput{To: "forgetful", ID: "order-17"})
	if _, err := client.Request(t.Context(), TaskInput{To: "forgetful", ID: "order-17"}, nil); err == nil || !strings.Contains(err.Error(), "set KeepResult on requests that you may repeat") {
		t.Error(err)
	}

	b := startBroker(t, "--data-log", "memory")
	client = connectAgent(t, b.address, "forgetful")
	terminated := make(chan error)
	go func() {
		_, err := client.Request(t.Context(), TaskInput{To: "type:nothing"}, nil)
		terminated <- err
	}()
	until(t, "the task is there", func() bool {
		tasks, err := pb.NewBrokerClient(client).ListTasks(t.Context(), &pb.ListTasksRequest{Mailbox: "type:nothing"})
		return err == nil && len(tasks.Tasks) > 0
	})
	// When this is acknowledged, so is the request. Otherwise, it would be published again after the restart.
	if _, err := client.Publish(t.Context(), TaskInput{To: "later"}); err != nil {
		t.Fatal(err)
	}
	b.restart(t)
	if err := <-terminated; err == nil || !strings.Contains(err.Error(), "is lost") {
		t.Error(err)
	}
}

func TestResultsWaitForTheirReader(t *testing.T) {
	client := connectAgent(t, address, "librarian")
	startWorker(t, client, "type:index", echo, nil)
	if _, err := client.Publish(t.Context(), TaskInput{To: "type:index", Payload: "chapter 1", Requester: "archive"}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	attempts := 0
	err := client.Results(ctx, "archive", func(_ context.Context, result *Result) error {
		if attempts++; attempts == 1 {
			return RetryLater(time.Millisecond, errors.New("the disk is full"))
		}
		if string(result.Payload) != "chapter 1" {
			t.Errorf("%+v", result)
		}
		cancel()
		return nil
	})
	if err != nil || attempts != 2 {
		t.Errorf("%d attempts, %v", attempts, err)
	}
}

func TestWatchReportsEventsAcrossReconnects(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	p := startProxy(t, b.address)
	spy, asker := connectAgent(t, p.address, "spy"), connectAgent(t, b.address, "asker")
	ctx, cancel := context.WithCancel(t.Context())
	events, err := spy.Watch(ctx, "type:think", "hard")
	if err != nil {
		t.Fatal(err)
	}
	expect := func(expected ...string) {
		t.Helper()
		for _, each := range expected {
			event := <-events
			if output := strings.TrimSpace(fmt.Sprint(event.State, " ", event.Executor)); output != each || event.ID != "problem" {
				t.Errorf("%+v, not %s", event, each)
			}
			if event.Task != nil && string(event.Task.Payload) != "2 + 2" {
				t.Errorf("%+v", event.Task)
			}
		}
	}
	for _, each := range []TaskInput{{ID: "other"}, {ID: "problem", Type: "hard", Payload: "2 + 2"}} {
		each.To = "type:think"
		if _, err := asker.Publish(t.Context(), each); err != nil {
			t.Fatal(err)
		}
	}
	expect("queued")
	p.cut()
	startWorker(t, asker, "type:think", echo, nil)
	expect("running asker", "succeeded asker")
	cancel()
	for range events {
		t.Error("there is more after the end")
	}
	if _, err := spy.Watch(t.Context(), "*"); status.Code(err) != codes.InvalidArgument {
		t.Error(err)
	}
}

func TestListenerGetsCopiesBesideWorkers(t *testing.T) {
	p := startProxy(t, address)
	client := connectAgent(t, p.address, "listener")
	startWorker(t, client, "type:speak", echo, &WorkOptions{Types: []string{"aloud", "softly"}})
	ctx, cancel := context.WithCancel(t.Context())
	received, err := client.Listen(ctx, "type:speak", "aloud")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"one", "two"} {
		mustRequest(t, client, TaskInput{To: "type:speak", Type: "softly"})
		mustRequest(t, client, TaskInput{To: "type:speak", Type: "aloud", Payload: text})
		p.cut()
	}
	for _, text := range []string{"one", "two"} {
		if task := <-received; string(task.Payload) != text {
			t.Errorf("%+v, not %s", task, text)
		}
	}
	cancel()
	if task, isOpen := <-received; isOpen {
		t.Errorf("%+v", task)
	}
	if _, err := client.Listen(t.Context(), "*"); status.Code(err) != codes.InvalidArgument {
		t.Error(err)
	}
}

func TestTraceGoesFromRequestToHandlerAndBack(t *testing.T) {
	client := connectAgent(t, address, "thinker")
	given := map[string]string{"tenant": "acme"}
	var headers map[string]string
	startWorker(t, client, "type:think", func(ctx context.Context, task *Task) (any, error) {
		headers = task.Headers
		if string(task.Payload) == "nonsense" {
			return nil, Permanent(errors.New("no idea"))
		}
		return nil, nil
	}, nil)
	mustRequest(t, client, TaskInput{To: "type:think", Headers: given})
	if len(headers) != 1 {
		t.Errorf("without a tracer: %v", headers)
	}

	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })
	mustRequest(t, client, TaskInput{To: "type:think", Headers: given})
	if len(given) != 1 || headers["tenant"] != "acme" {
		t.Errorf("%v became %v", given, headers)
	}
	if _, err := client.Request(t.Context(), TaskInput{To: "type:think", Payload: "nonsense"}, nil); err == nil || !strings.Contains(err.Error(), "no idea") {
		t.Error(err)
	}
	until(t, "all spans end", func() bool { return len(spans.Ended()) == 6 })
	output := map[string]trace.ReadOnlySpan{}
	for _, each := range spans.Ended() {
		output[fmt.Sprint(each.Name(), " ", each.Status().Code)] = each
	}
	request, publish, process := output["request task:think Unset"], output["publish task:think Unset"], output["process task:think Unset"]
	if output["request task:think Error"] == nil || output["process task:think Error"] == nil || request == nil || publish == nil || process == nil {
		t.Fatal(output)
	}
	if len(request.Links()) != 1 || request.Links()[0].SpanContext.SpanID() != process.SpanContext().SpanID() {
		t.Errorf("linked to %v", request.Links())
	}
	if process.Parent().TraceID() != request.SpanContext().TraceID() {
		t.Errorf("%v is not in the trace of %v", process, request)
	}
}

func TestEqualScheduleChangesNothingWhateverTheOrderOfItsHeaders(t *testing.T) {
	client := connectAgent(t, address, "calendar")
	headers := map[string]string{"tenant": "acme", "user": "ann", "locale": "de", "plan": "pro"}
	task := TaskInput{To: "calendar", ID: "leap", Headers: headers, Repeat: &Repeat{Cron: "0 7 29 2 *"}}
	accepted := map[int64]bool{}
	for range 20 {
		if _, err := client.Publish(t.Context(), task); err != nil {
			t.Fatal(err)
		}
		info, err := client.GetTask(t.Context(), "calendar", "leap", nil)
		if err != nil {
			t.Fatal(err)
		}
		accepted[info.AcceptedAt.UnixMilli()] = true
	}
	if len(accepted) != 1 {
		t.Errorf("the schedule was accepted at %v", accepted)
	}
}

func TestTaskRepeats(t *testing.T) {
	client := connectAgent(t, address, "clock")
	ids := make(chan string, 10)
	startWorker(t, client, "clock", func(_ context.Context, task *Task) (any, error) {
		ids <- task.ID
		return nil, nil
	}, nil)
	task := TaskInput{To: "clock", ID: "tick", Repeat: &Repeat{Cron: "* * * * * *", TimeZone: "Asia/Tokyo"}}
	if _, err := client.Publish(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	first, second := <-ids, <-ids
	if !strings.HasPrefix(first, "tick@") || first >= second {
		t.Errorf("%s, %s", first, second)
	}
	for _, expected := range []bool{true, false} {
		if cancelled, err := client.Cancel(t.Context(), "clock", "tick"); err != nil || cancelled != expected {
			t.Errorf("%v, %v", cancelled, err)
		}
	}
	var refusal *Error
	if _, err := client.Cancel(t.Context(), "clock", ""); !errors.As(err, &refusal) || refusal.Field == "" {
		t.Errorf("%+v", err)
	}
}

func TestTimeLimitIsExtendedAndHungHandlersBlockNoOtherTask(t *testing.T) {
	abortGrace = 10 * time.Millisecond
	t.Cleanup(func() { abortGrace = 10 * time.Second })
	client := connectAgent(t, address, "patient")
	release := make(chan bool)
	startWorker(t, client, "patient", func(_ context.Context, task *Task) (any, error) {
		if string(task.Payload) == "hang" {
			<-release
		} else {
			task.Extend(time.Minute)
			time.Sleep(1500 * time.Millisecond)
		}
		return nil, nil
	}, &WorkOptions{Concurrency: 1})
	t.Cleanup(func() { close(release) })
	if _, err := client.Request(t.Context(), TaskInput{To: "patient", Payload: "hang", MaxRun: 500 * time.Millisecond, MaxAttempts: 1}, nil); !errors.As(err, new(*TaskFailedError)) {
		t.Error(err)
	}
	if result := mustRequest(t, client, TaskInput{To: "patient", MaxRun: time.Second}); result.Attempts != 1 {
		t.Errorf("%+v", result)
	}
}

func TestWorkReturnsTheRefusal(t *testing.T) {
	client := connectAgent(t, address, "nosy")
	err := client.Work(t.Context(), "dead:planner", echo, nil)
	if refusal := (*Error)(nil); !errors.As(err, &refusal) || refusal.Code != codes.InvalidArgument {
		t.Error(err)
	}
}

func TestWorkerComesBackWhenPolicyAllowsItAgain(t *testing.T) {
	t.Parallel()
	policy := filepath.Join(t.TempDir(), "policy.yaml")
	allow := func(work string) {
		rule := "rules: [{ who: [loopback], be: ['*'], publish: ['*'], work: [" + work + "] }]"
		if err := os.WriteFile(policy+".new", []byte(rule), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(policy+".new", policy); err != nil {
			t.Fatal(err)
		}
	}
	allow("type:think")
	b := startBroker(t, "--auth-policy-file", policy)
	client, output := connectWithLog(t, b.address, "ann")
	startWorker(t, client, "type:think", echo, nil)
	mustRequest(t, client, TaskInput{To: "type:think"})
	allow("")
	select {
	case line := <-output:
		if !strings.Contains(line, "until the policy allows it again") {
			t.Error(line)
		}
	case <-time.After(time.Minute):
		t.Fatal("the worker was not detached, or did not say so")
	}
	allow("type:think")
	mustRequest(t, client, TaskInput{To: "type:think"})
}

func TestDrainingBrokerIsLeftAndFoundAgain(t *testing.T) {
	b := startBroker(t, "--session-heartbeat-ms", "300ms")
	client := connectAgent(t, b.address, "thinker")
	startWorker(t, client, "type:think", echo, nil)
	mustRequest(t, client, TaskInput{To: "type:think"})
	conn, err := grpc.NewClient(b.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	admin := pb.NewAdminClient(conn)
	if _, err := admin.Drain(t.Context(), &pb.DrainRequest{}); err != nil {
		t.Fatal(err)
	}
	until(t, "all have left", func() bool {
		left, err := admin.Drain(t.Context(), &pb.DrainRequest{Status: true})
		return err == nil && left.SessionsLeft == 0
	})
	if _, err := admin.Drain(t.Context(), &pb.DrainRequest{Cancel: true}); err != nil {
		t.Fatal(err)
	}
	mustRequest(t, client, TaskInput{To: "type:think"})
}

func TestSessionContinuesWithNewTokenOverTLS(t *testing.T) {
	dir := t.TempDir()
	tokens, cert, key := filepath.Join(dir, "tokens"), filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	write := func(path string, content []byte) {
		// Atomically, as a kubelet does.
		err := os.WriteFile(path+".new", content, 0o600)
		if err = cmp.Or(err, os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	server := httptest.NewTLSServer(nil)
	server.Close()
	private, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	write(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	write(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	write(tokens, []byte("the-former-token\n"))
	b := startBroker(t, "--tls-cert-file", cert, "--tls-key-file", key, "--auth-tokens-file", tokens,
		"--session-heartbeat-ms", "100ms", "--session-grace-ms", "2s")

	trusted := x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	options := &Options{Agent: "thinker", Token: "unknown", Logger: quiet, TLS: &tls.Config{RootCAs: trusted}}
	var refusal *Error
	if _, err := Connect(t.Context(), b.address, options); !errors.As(err, &refusal) || refusal.Code != codes.Unauthenticated {
		t.Error(err)
	}
	renewed := make(chan bool)
	options.TokenSource = func(context.Context) (string, error) {
		token, err := os.ReadFile(tokens)
		if string(token) == "the-current-token\n" {
			close(renewed)
		}
		return string(token), err
	}
	client, err := Connect(t.Context(), b.address, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	startWorker(t, client, "type:think", func(_ context.Context, task *Task) (any, error) {
		task.Progress(1, "begun", nil)
		<-renewed
		return nil, nil
	}, nil)
	result, err := client.Request(t.Context(), TaskInput{To: "type:think"}, func(Progress) {
		write(tokens, []byte("the-current-token\n"))
	})
	if err != nil || result.Attempts != 1 {
		t.Errorf("%+v, %v", result, err)
	}
}

func TestConnectTriesEachAddressAndReportsTheError(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody := listener.Addr().String()
	listener.Close()
	for range 4 {
		client := connectAgent(t, nobody+", "+address, "")
		client.Close()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err = Connect(ctx, nobody, &Options{Logger: quiet})
	if !errors.Is(err, context.DeadlineExceeded) || !regexp.MustCompile(nobody+".*refused.*agenthub serve").MatchString(err.Error()) {
		t.Error(err)
	}
}

func TestHTTPErrorFromProxyIsRetried(t *testing.T) {
	var asked atomic.Int32
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		http.NotFound(w, r)
	})}
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(listener)
	defer server.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		until(t, "it tries again", func() bool { return asked.Load() > 1 })
		cancel()
	}()
	if _, err := Connect(ctx, listener.Addr().String(), &Options{Logger: quiet}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestRequestWithoutWorkerIsLogged(t *testing.T) {
	firstLookupDelay = 10 * time.Millisecond
	t.Cleanup(func() { firstLookupDelay = 5 * time.Second })
	client, output := connectWithLog(t, address, "novice")
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		if line := <-output; !strings.Contains(line, "has no worker") || !strings.Contains(line, "mailbox=summarize") {
			t.Error(line)
		}
		cancel()
	}()
	client.Request(ctx, TaskInput{To: "summarize"}, nil)
}

// connectWithLog connects an agent until the test ends, and returns its log lines.
func connectWithLog(t *testing.T, address, agent string) (*Client, <-chan string) {
	t.Helper()
	output := make(lines, 100)
	client, err := Connect(t.Context(), address, &Options{Agent: agent, Logger: slog.New(slog.NewTextHandler(output, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client, output
}

type lines chan string

func (l lines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestConcurrentTaskLookupsAreLimited(t *testing.T) {
	firstLookupDelay = time.Millisecond
	t.Cleanup(func() { firstLookupDelay = 5 * time.Second })
	idle := &idleBroker{}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterBrokerServer(server, idle)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	client := connectAgent(t, listener.Addr().String(), "planner")
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	for range 200 {
		waiting.Go(func() { client.Request(ctx, TaskInput{To: "type:write"}, nil) })
	}
	until(t, "all of them have looked", func() bool { return idle.questions.Load() >= 200 })
	cancel()
	waiting.Wait()
	if most := idle.most.Load(); most > maxLookups {
		t.Errorf("%d asked at once", most)
	}
}

// idleBroker accepts all tasks, completes none, and counts concurrent GetTask calls.
type idleBroker struct {
	pb.UnimplementedBrokerServer
	now, most, questions atomic.Int32
}

func (b *idleBroker) Connect(stream pb.Broker_ConnectServer) error {
	output := &pb.ServerFrame{Welcome: &pb.Welcome{SessionId: "s", Level: minFeatureLevel, Limits: &pb.Limits{TaskBytes: 1 << 20, BatchTasks: 100, FrameBytes: 1 << 20}}}
	for {
		frame, err := stream.Recv()
		if err != nil {
			return nil
		}
		for _, each := range frame.Attach {
			output.Attached = append(output.Attached, &pb.Attached{Attachment: each.Attachment})
		}
		for _, each := range frame.Publish {
			output.PublishAck = append(output.PublishAck, &pb.PublishAck{Batch: each.Batch})
		}
		for _, each := range frame.Cancel {
			output.Cancel = append(output.Cancel, &pb.CancelAnswer{Call: each.Call})
		}
		if err := stream.Send(output); err != nil {
			return err
		}
		output = &pb.ServerFrame{}
	}
}

func (b *idleBroker) GetTask(context.Context, *pb.GetTaskRequest) (*pb.GetTaskResponse, error) {
	now := b.now.Add(1)
	defer b.now.Add(-1)
	for most := b.most.Load(); now > most && !b.most.CompareAndSwap(most, now); most = b.most.Load() {
	}
	time.Sleep(time.Millisecond)
	b.questions.Add(1)
	return &pb.GetTaskResponse{Task: &pb.TaskView{State: pb.TaskState_TASK_STATE_QUEUED}}, nil
}

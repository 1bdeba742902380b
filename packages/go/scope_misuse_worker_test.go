package agenthub

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"
)

// With this variable, the test binary is the worker process of TestMisuses.
const misuseBrokerVariable = "MISUSE_TEST_BROKER"

const (
	misuseMailbox, echoMailbox, unservedMailbox = "type:misuse", "type:misuse-echo", "type:misuse-unserved"

	brief, endless = time.Millisecond, time.Hour
)

// handlerCall is a row of the table: a function that takes a handler's task or ctx.
type handlerCall struct {
	// run ends after about this long, if the call can wait.
	run func(ctx context.Context, task *Task, lasts time.Duration) error
	// How messages name the call.
	label string
	// It can be pending when the handler returns; it belongs to the step of its ctx; it fails after the handler's return.
	waits, hasScope, failsLate bool
}

func waitingCall(label string, run func(context.Context, *Task, time.Duration) error) handlerCall {
	return handlerCall{run: run, label: label, waits: true, hasScope: true, failsLate: true}
}

func answerCall[T any](label string, call func(context.Context, *Task, string, *AskOptions) (T, error)) handlerCall {
	return waitingCall(label, func(ctx context.Context, task *Task, lasts time.Duration) error {
		if _, err := call(ctx, task, "ok", &AskOptions{Timeout: lasts}); err != ErrAnswerTimeout {
			return err
		}
		return nil
	})
}

func promptCall(label string, run func(context.Context, *Task) error) handlerCall {
	var call handlerCall
	call.run = func(ctx context.Context, task *Task, _ time.Duration) error { return run(ctx, task) }
	call.label, call.hasScope, call.failsLate = label, true, true
	return call
}

func harmlessCall(run func(context.Context, *Task)) handlerCall {
	return handlerCall{run: func(ctx context.Context, task *Task, _ time.Duration) error {
		run(ctx, task)
		return nil
	}}
}

func (c handlerCall) scoped(label string) handlerCall {
	c.label, c.hasScope = label, true
	return c
}

func (c handlerCall) unscoped() handlerCall {
	c.hasScope = false
	return c
}

var handlerCalls = map[string]handlerCall{
	"Step": waitingCall(`step("inner")`, func(ctx context.Context, task *Task, lasts time.Duration) error {
		return do(ctx, task, "inner", &StepOptions{Key: keyOfBranch(ctx)}, func(ctx context.Context) error {
			if lasts == brief {
				return nil
			}
			pollJob(task, func(j *job) bool { return j.handler.closed || ctx.Err() != nil })
			return errOutage
		})
	}),
	"Ask": answerCall("ask()", func(ctx context.Context, task *Task, text string, options *AskOptions) (bool, error) {
		return Ask[bool](ctx, task, text+keyOfBranch(ctx), options)
	}),
	"AskWithSender": answerCall("ask()", func(ctx context.Context, task *Task, text string, options *AskOptions) (Answered[bool], error) {
		return AskWithSender[bool](ctx, task, text+keyOfBranch(ctx), options)
	}),
	"Receive": answerCall(`receive("ok`, func(ctx context.Context, task *Task, name string, options *AskOptions) (bool, error) {
		return Receive[bool](ctx, task, name+keyOfBranch(ctx), options)
	}),
	"ReceiveWithSender": answerCall(`receive("ok`, func(ctx context.Context, task *Task, name string, options *AskOptions) (Answered[bool], error) {
		return ReceiveWithSender[bool](ctx, task, name+keyOfBranch(ctx), options)
	}),
	"Sleep": waitingCall("sleep()", func(ctx context.Context, task *Task, lasts time.Duration) error {
		return task.Sleep(ctx, lasts, &SleepOptions{Key: keyOfBranch(ctx)})
	}),
	"Request": waitingCall(`request("type:misuse-`, func(ctx context.Context, task *Task, lasts time.Duration) error {
		to := map[time.Duration]string{brief: echoMailbox, endless: unservedMailbox}[lasts]
		return errorOf(task.Request(ctx, TaskInput{To: to, Payload: keyOfBranch(ctx)}, nil))
	}),
	"TakeInputs": promptCall(`takeInputs("note`, func(ctx context.Context, task *Task) error {
		return errorOf(TakeInputs[string](ctx, task, "note"+keyOfBranch(ctx)))
	}),
	"TakeInputsWithSender": promptCall(`takeInputs("note`, func(ctx context.Context, task *Task) error {
		return errorOf(TakeInputsWithSender[string](ctx, task, "note"+keyOfBranch(ctx), nil))
	}),
	"Publish": promptCall(`publish("type:misuse-echo")`, func(ctx context.Context, task *Task) error {
		return errorOf(task.Publish(ctx, TaskInput{To: echoMailbox}, &SubtaskOptions{Detached: true}))
	}),
	"Cleanup": promptCall(`cleanup("type:misuse-echo")`, func(ctx context.Context, task *Task) error {
		return errorOf(task.Cleanup(ctx, TaskInput{To: echoMailbox}, nil))
	}),
	"Emit":              promptCall("Emit", func(ctx context.Context, task *Task) error { return task.Emit(ctx, "a") }),
	"Save":              promptCall("Save", func(ctx context.Context, task *Task) error { return task.Save(ctx, "a") }).unscoped(),
	"StepKey":           harmlessCall(func(ctx context.Context, _ *Task) { StepKey(ctx) }).scoped("StepKey"),
	"StepAttempt":       harmlessCall(func(ctx context.Context, _ *Task) { StepAttempt(ctx) }).scoped("StepAttempt"),
	"ReportCostContext": harmlessCall(func(ctx context.Context, task *Task) { task.ReportCostContext(ctx, 1) }).scoped("ReportCostContext"),
	"ReportCost":        harmlessCall(func(_ context.Context, task *Task) { task.ReportCost(1) }),
	"Progress":          harmlessCall(func(_ context.Context, task *Task) { task.Progress(1, "", nil) }),
	"Extend":            harmlessCall(func(_ context.Context, task *Task) { task.Extend(endless) }),
	"Decode":            harmlessCall(func(_ context.Context, task *Task) { task.Decode(new(string)) }),
	"Occurrence":        harmlessCall(func(_ context.Context, task *Task) { task.Occurrence() }),
	"Size":              harmlessCall(func(_ context.Context, task *Task) { task.Size() }),
	"Open":              harmlessCall(func(ctx context.Context, task *Task) { task.Open(ctx).Close() }),
	"LogFields":         harmlessCall(func(ctx context.Context, _ *Task) { LogFields(ctx) }),
	"IsReplaying":       harmlessCall(func(ctx context.Context, _ *Task) { IsReplaying(ctx) }),
}

type branchKey struct{}

func keyOfBranch(ctx context.Context) string {
	key, _ := ctx.Value(branchKey{}).(string)
	return key
}

func pollJob(task *Task, ready func(*job) bool) {
	for isReady := false; !isReady; time.Sleep(time.Millisecond) {
		task.job.session.mu.Lock()
		isReady = ready(task.job)
		task.job.session.mu.Unlock()
	}
}

// startPending starts a call in a goroutine for each key, and returns when all are pending. The task is not suspended meanwhile.
func startPending(ctx context.Context, task *Task, call handlerCall, keys ...string) {
	task.job.update(func() { task.job.uploads++ })
	for _, key := range keys {
		go call.run(context.WithValue(ctx, branchKey{}, key), task, endless)
	}
	pollJob(task, func(j *job) bool { return len(j.handler.calls) == len(keys) })
}

// usage is a column of the table: a right or a wrong way to make a call.
type usage struct {
	run func(ctx context.Context, task *Task, call handlerCall) error
	// Whether it is only for calls that can be pending.
	needsWait bool
	// A part of the error with which the task fails if the call belongs to a scope, or empty.
	cure string
	// The call comes after the handler's return.
	isLate bool
}

var usages = map[string]usage{
	"not awaited": {needsWait: true, cure: "wait for that goroutine", run: func(ctx context.Context, task *Task, call handlerCall) error {
		startPending(ctx, task, call, "")
		return nil
	}},
	"not awaited in a loop": {needsWait: true, cure: "wait for that goroutine", run: func(ctx context.Context, task *Task, call handlerCall) error {
		startPending(ctx, task, call, "a", "b")
		return nil
	}},
	"after the return": {isLate: true, run: func(ctx context.Context, task *Task, call handlerCall) error {
		context.AfterFunc(ctx, func() {
			err := call.run(ctx, task, brief)
			task.job.log().Warn("late", "error", err, "isCanceled", errors.Is(err, context.Canceled))
		})
		return nil
	}},
	"with the handler's ctx in a body": {cure: "name the body's parameter ctx", run: func(ctx context.Context, task *Task, call handlerCall) error {
		return do(ctx, task, "outer", nil, func(context.Context) error { return call.run(ctx, task, brief) })
	}},
	"with the handler's ctx in a limited body": {cure: "name the body's parameter ctx", run: func(ctx context.Context, task *Task, call handlerCall) error {
		return do(ctx, task, "outer", &StepOptions{Timeout: endless}, func(context.Context) error { return call.run(ctx, task, brief) })
	}},
	"with the ctx of the enclosing body": {cure: "name the body's parameter ctx", run: func(ctx context.Context, task *Task, call handlerCall) error {
		return do(ctx, task, "outer", nil, func(ctx context.Context) error {
			return do(ctx, task, "middle", nil, func(context.Context) error { return call.run(ctx, task, brief) })
		})
	}},

	"in its body": {run: func(ctx context.Context, task *Task, call handlerCall) error {
		return do(ctx, task, "outer", nil, func(ctx context.Context) error { return call.run(ctx, task, brief) })
	}},
	"beside a running step": {run: func(ctx context.Context, task *Task, call handlerCall) error {
		started, ended := make(chan bool), make(chan error, 1)
		go func() {
			<-started
			ended <- call.run(ctx, task, brief)
		}()
		return do(ctx, task, "outer", nil, func(context.Context) error {
			close(started)
			return <-ended
		})
	}},
	"awaited together": {run: func(ctx context.Context, task *Task, call handlerCall) error {
		branch := func(key string) func(context.Context) error {
			return func(ctx context.Context) error {
				return call.run(context.WithValue(ctx, branchKey{}, key), task, brief)
			}
		}
		return concurrently(ctx, branch("a"), branch("b"))
	}},
	"awaited later": {needsWait: true, run: func(ctx context.Context, task *Task, call handlerCall) error {
		ended := make(chan error, 1)
		go func() { ended <- call.run(ctx, task, brief) }()
		if err := do(ctx, task, "outer", nil, func(context.Context) error { return nil }); err != nil {
			return err
		}
		return <-ended
	}},
	"cancelled": {needsWait: true, run: func(ctx context.Context, task *Task, call handlerCall) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		startPending(ctx, task, call, "")
		return nil
	}},
	"loser of a race": {needsWait: true, run: func(ctx context.Context, task *Task, call handlerCall) error {
		startPending(ctx, task, call, "")
		won := make(chan error)
		go func() { won <- do(ctx, task, "winner", nil, func(context.Context) error { return nil }) }()
		return <-won
	}},
}

// runMisuseWorker works until its standard input ends. The payload of a task names its call and its usage.
func runMisuseWorker(address string) {
	ctx, stop := context.WithCancel(context.Background())
	client, err := Connect(ctx, address, &Options{Logger: slog.New(slog.NewJSONHandler(os.Stdout, nil))})
	if err != nil {
		panic(err)
	}
	defer client.Close()
	var working sync.WaitGroup
	working.Go(func() { client.Work(ctx, echoMailbox, echo, nil) })
	working.Go(func() {
		client.Work(ctx, misuseMailbox, func(ctx context.Context, task *Task) (any, error) {
			call, name, _ := strings.Cut(string(task.Payload), "/")
			return nil, usages[name].run(ctx, task, handlerCalls[call])
		}, nil)
	})
	io.Copy(io.Discard, os.Stdin)
	stop()
	working.Wait()
}

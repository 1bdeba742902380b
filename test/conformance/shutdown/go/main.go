// The worker of ../workers.ts, which shuts down as docs/guides/workers.md describes.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"agenthub"
)

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func handle(ctx context.Context, task *agenthub.Task) (any, error) {
	if err := task.Emit(ctx, "started "); err != nil {
		return nil, err
	}
	for !exists(string(task.Payload)) {
		if task.ID != "stubborn" && ctx.Err() != nil {
			return nil, ctx.Err()
		}
		time.Sleep(20 * time.Millisecond)
	}
	if task.ID == "offline" {
		return "started ", nil
	}
	answer, err := task.Request(ctx, agenthub.TaskInput{To: "helper"}, nil)
	if err != nil {
		return nil, err
	}
	return "started " + string(answer.Payload), task.Emit(ctx, string(answer.Payload))
}

func reach(task *agenthub.Task, name string) error {
	path := string(task.Payload) + "." + task.ID
	calls, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = calls.WriteString(name + " ")
	for !exists(path + "." + name) {
		time.Sleep(20 * time.Millisecond)
	}
	return errors.Join(err, calls.Close())
}

// withSteps returns the handler of ../steps.ts.
func withSteps(grace time.Duration) agenthub.Handler {
	return func(ctx context.Context, task *agenthub.Task) (any, error) {
		call := func(ctx context.Context, name string) error {
			_, err := agenthub.Step(ctx, task, name, func(context.Context) (any, error) { return nil, reach(task, name) }, nil)
			return err
		}
		if err := reach(task, "start"); err != nil {
			return nil, err
		}
		var options agenthub.StepOptions
		if task.ID == "limited" {
			options.Timeout = grace * 7 / 10
		}
		beside := make(chan error)
		go func() { beside <- call(ctx, "beside") }()
		_, err := agenthub.Step(ctx, task, "tool", func(ctx context.Context) (any, error) {
			return nil, errors.Join(call(ctx, "first"), task.Emit(ctx, "text"), call(ctx, "second"))
		}, &options)
		if errors.Join(err, <-beside) != nil || call(ctx, "last") != nil {
			_ = call(context.WithoutCancel(ctx), "undo")
			return "undone", nil
		}
		return "done", nil
	}
}

func main() {
	grace, err := time.ParseDuration(os.Args[1] + "s")
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := agenthub.Connect(ctx, "", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	handler, concurrency := handle, 2
	if os.Getenv("STEPS") != "" {
		handler, concurrency = withSteps(grace), 10
	}
	if err := client.Work(ctx, "jobs", handler, &agenthub.WorkOptions{Concurrency: concurrency, Grace: grace}); err != nil {
		log.Panic(err)
	}
}

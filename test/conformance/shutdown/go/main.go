// The worker of ../workers.ts, which shuts down as docs/guides/workers.md describes.
package main

import (
	"context"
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
	if err := client.Work(ctx, "jobs", handle, &agenthub.WorkOptions{Concurrency: 2, Grace: grace}); err != nil {
		log.Panic(err)
	}
}

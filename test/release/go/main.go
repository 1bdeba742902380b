// Command main uses the Go SDK as a program written for release 0.1.0 does, and prints what happens. Its argument is
// the address of a broker. It has no module of its own: the tests build it in the module of the SDK under test.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"agenthub"
)

const mailbox = "type:file"

var (
	started    = make(chan struct{})
	aborted    = make(chan struct{})
	wasBusy    atomic.Bool
	executions atomic.Int32
)

func work(ctx context.Context, task *agenthub.Task) (any, error) {
	switch text := string(task.Payload); {
	case text == "busy" && !wasBusy.Swap(true):
		return nil, agenthub.RetryLater(10*time.Millisecond, errors.New("busy"))
	case text == "flaky" && task.Attempt == 1:
		return nil, errors.New("try again")
	case text == "invalid":
		return nil, agenthub.Permanent(errors.New("invalid input"))
	case text == "endless":
		close(started)
		<-ctx.Done()
		close(aborted)
	case text == "once":
		executions.Add(1)
	}
	task.Progress(50, "working", nil)
	return fmt.Sprintf("%s in attempt %d", task.Payload, task.Attempt), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	client := must(agenthub.Connect(ctx, os.Args[1], &agenthub.Options{Agent: "clerk"}))
	defer client.Close()
	go client.Work(ctx, mailbox, work, nil)

	for _, payload := range []string{"plain", "busy", "flaky"} {
		task := agenthub.TaskInput{To: mailbox, Payload: payload, Backoff: 10 * time.Millisecond}
		fmt.Println(string(must(client.Request(ctx, task, nil)).Payload))
	}

	var failed *agenthub.TaskFailedError
	if _, err := client.Request(ctx, agenthub.TaskInput{To: mailbox, Payload: "invalid"}, nil); errors.As(err, &failed) {
		fmt.Println("failed:", failed.Result.Error)
	}

	for range 2 {
		task := agenthub.TaskInput{To: mailbox, Payload: "once", ID: "kept", KeepResult: true}
		fmt.Println(string(must(client.Request(ctx, task, nil)).Payload))
	}
	fmt.Println("executions:", executions.Load())

	collected := make(chan string)
	go client.Results(ctx, "collector", func(_ context.Context, result *agenthub.Result) error {
		collected <- string(result.Payload)
		return nil
	})
	must(client.PublishBatch(ctx, []agenthub.TaskInput{
		{To: mailbox, Payload: "a", Requester: "collector"},
		{To: mailbox, Payload: "b", Requester: "collector"},
	}))
	results := []string{<-collected, <-collected}
	slices.Sort(results)
	fmt.Println(strings.Join(results, "\n"))

	must(client.Publish(ctx, agenthub.TaskInput{To: mailbox, Payload: "endless", ID: "endless"}))
	<-started
	if must(client.Cancel(ctx, mailbox, "endless")) {
		fmt.Println("cancelled")
	}
	<-aborted
	fmt.Println("aborted")
}

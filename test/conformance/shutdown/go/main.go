// The worker of ../workers.ts, which shuts down as docs/guides/workers.md describes.
package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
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

func note(task *agenthub.Task, text string) error {
	notes, err := os.OpenFile(string(task.Payload)+"."+task.ID, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = notes.WriteString(text + " ")
	return errors.Join(err, notes.Close())
}

func reach(task *agenthub.Task, name string) error {
	err := note(task, name)
	for err == nil && !exists(string(task.Payload)+"."+task.ID+"."+name) {
		time.Sleep(20 * time.Millisecond)
	}
	return err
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

// lateFile opens its file at the first read.
type lateFile struct {
	path    string
	content io.Reader
}

func (f *lateFile) Read(buffer []byte) (int, error) {
	if f.content == nil {
		data, err := os.ReadFile(f.path)
		if err != nil {
			return 0, err
		}
		f.content = bytes.NewReader(data)
	}
	return f.content.Read(buffer)
}

func part(ctx context.Context, task *agenthub.Task, key int) (string, error) {
	options := &agenthub.SubtaskOptions{Key: strconv.Itoa(key)}
	input := agenthub.TaskInput{To: "parts", Payload: task.ID + "/" + options.Key}
	switch task.ID {
	case "keyless":
		options.Key = ""
	case "progress":
		options.OnProgress = func(agenthub.Progress) {}
	}
	result, err := task.Request(ctx, input, options)
	if err != nil {
		return "", err
	}
	return string(result.Payload), nil
}

func fanOut(ctx context.Context, task *agenthub.Task, count, atOnce int) string {
	texts, lanes := make([]string, count), make(chan struct{}, atOnce)
	var group sync.WaitGroup
	for key := range texts {
		lanes <- struct{}{}
		group.Add(1)
		go func() {
			defer group.Done()
			text, _ := part(ctx, task, key)
			texts[key] = cmp.Or(text, "-")
			<-lanes
		}()
	}
	group.Wait()
	return strings.Join(texts, ",")
}

func results(ctx context.Context, task *agenthub.Task) (text string, err error) {
	switch task.ID {
	case "all":
		return fanOut(ctx, task, 150, 150), nil
	case "pool":
		return fanOut(ctx, task, 150, 8), nil
	case "race":
		first := make(chan string, 2)
		for key := range 2 {
			go func() {
				text, _ := part(ctx, task, key)
				first <- text
			}()
		}
		return <-first, nil
	case "in-step":
		return agenthub.Step(ctx, task, "delegate", func(ctx context.Context) (string, error) { return part(ctx, task, 0) }, nil)
	case "timeout":
		limited, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		return part(limited, task, 0)
	case "saved":
		err = task.Save(ctx, "state")
	case "cost":
		err = task.ReportCost(1)
	case "upload":
		file := func() agenthub.TaskInput {
			return agenthub.TaskInput{To: "parts", Payload: agenthub.Upload(&lateFile{path: string(task.Payload) + ".file"}, "")}
		}
		if _, err = task.Publish(ctx, file(), &agenthub.SubtaskOptions{Key: "sent"}); err == nil {
			_, err = task.Request(ctx, file(), &agenthub.SubtaskOptions{Key: "file"})
		}
	}
	if err != nil {
		return "", err
	}
	return part(ctx, task, 0)
}

// parent is the handler of ../parents.ts.
func parent(ctx context.Context, task *agenthub.Task) (any, error) {
	err := note(task, "run")
	if err == nil && !strings.HasPrefix(task.ID, "plain") {
		_, err = agenthub.Step(ctx, task, "list", func(context.Context) (any, error) { return nil, note(task, "list") }, nil)
	}
	if err = cmp.Or(err, task.Emit(ctx, "begin ")); err != nil {
		return nil, err
	}
	text, err := results(ctx, task)
	if err != nil {
		return nil, err
	}
	return text, task.Emit(ctx, "end")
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
	} else if os.Getenv("PARENTS") != "" {
		handler, concurrency = parent, 10
	}
	if err := client.Work(ctx, "jobs", handler, &agenthub.WorkOptions{Concurrency: concurrency, Grace: grace}); err != nil {
		log.Panic(err)
	}
}

// The load program for Go. Its argument is LoadOptions of ../load.ts as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"agenthub"
)

type load struct {
	Operation string
	Bytes     int
}

var options struct {
	Role, Address, TextFile     string
	Mailboxes                   map[string]string
	Loads                       []load
	Chunks, WarmUpMs, MeasureMs int
}

var handlers = map[string]func(context.Context, *agenthub.Task) (any, error){
	"request": func(_ context.Context, task *agenthub.Task) (any, error) {
		return string(task.Payload), nil
	},
	"step": func(ctx context.Context, task *agenthub.Task) (any, error) {
		return agenthub.Step(ctx, task, "echo", func(context.Context) (string, error) { return string(task.Payload), nil }, nil)
	},
	"subtask": func(ctx context.Context, task *agenthub.Task) (any, error) {
		child := agenthub.TaskInput{To: options.Mailboxes["request"], Payload: string(task.Payload)}
		return string(must(task.Request(ctx, child, &agenthub.SubtaskOptions{Key: "echo"})).Payload), nil
	},
	"stream": func(ctx context.Context, task *agenthub.Task) (any, error) {
		size := len(task.Payload) / options.Chunks
		for at := 0; at < len(task.Payload); at += size {
			check(task.Emit(ctx, string(task.Payload[at:at+size])))
		}
		return nil, nil
	},
}

func main() {
	check(json.Unmarshal([]byte(os.Args[1]), &options))
	ctx := context.Background()
	client := must(agenthub.Connect(ctx, options.Address, nil))
	if options.Role == "worker" {
		for operation, handler := range handlers {
			go func() { check(client.Work(ctx, options.Mailboxes[operation], handler, nil)) }()
		}
	} else {
		request(ctx, client)
	}
	fmt.Println("ready")
	select {}
}

func request(ctx context.Context, client *agenthub.Client) {
	prose := must(os.ReadFile(options.TextFile))
	sent := 0
	repeat := func(l load, ms int) (times []float64) {
		for end := time.Now().Add(time.Duration(ms) * time.Millisecond); time.Now().Before(end); {
			sent++
			text := fmt.Sprintf("%08d%s", sent, prose[8:l.Bytes])
			started := time.Now()
			answer := ask(ctx, client, l.Operation, text)
			times = append(times, time.Since(started).Seconds()*1000)
			if answer != text {
				log.Fatalf("wrong answer to %v: %.200s", l, answer)
			}
		}
		return times
	}
	for _, l := range options.Loads {
		repeat(l, options.WarmUpMs)
		fmt.Println("measuring")
		fmt.Println(string(must(json.Marshal(repeat(l, options.MeasureMs)))))
	}
}

func ask(ctx context.Context, client *agenthub.Client, operation, text string) string {
	task := agenthub.TaskInput{To: options.Mailboxes[operation], Payload: text}
	if operation != "stream" {
		return string(must(client.Request(ctx, task, nil)).Payload)
	}
	var answer strings.Builder
	for event, err := range must(client.Stream(ctx, task)).All(ctx) {
		check(err)
		if event.Kind == agenthub.EventOutput {
			answer.Write(event.Content.Payload)
		}
	}
	return answer.String()
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

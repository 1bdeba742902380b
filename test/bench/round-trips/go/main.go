// Command roundtrips is the worker or the requester of the round-trip benchmark. Its argument is [options], as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"
)

type options struct {
	Role, System, Address  string
	PromptFile, AnswerFile string
	InFlight               int
	WarmUpSeconds, Seconds float64
	// For RabbitMQ: classic or quorum.
	QueueType string
}

// system carries prompts from a requester to a worker, and answers back.
type system struct {
	// serve starts a worker, and returns when the worker takes prompts.
	serve func(options, handler) io.Closer
	// connect starts a requester.
	connect func(options) (request, io.Closer)
}

type handler func(prompt) answer

// request is safe for concurrent use.
type request func(prompt) answer

var systems = map[string]system{
	"agenthub": {serveAgentHub, connectAgentHub},
	"rabbitmq": {serveRabbitMQ, connectRabbitMQ},
}

func main() {
	o := fromJSON[options]([]byte(os.Args[1]))
	system, known := systems[o.System]
	if !known {
		log.Fatalf("unknown system %q", o.System)
	}
	if o.Role == "requester" {
		request, connection := system.connect(o)
		measure(o, request)
		check(connection.Close())
		return
	}
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	template := readJSON[answer](o.AnswerFile)
	connection := system.serve(o, func(p prompt) answer {
		a := template
		a.ID = p.ID
		return a
	})
	fmt.Println("ready")
	<-stopped.Done()
	check(connection.Close())
}

func toJSON(value any) []byte { return must(json.Marshal(value)) }

func fromJSON[Value any](text []byte) (value Value) {
	check(json.Unmarshal(text, &value))
	return value
}

func readJSON[Value any](path string) Value { return fromJSON[Value](must(os.ReadFile(path))) }

func must[Value any](value Value, err error) Value {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

package main

import (
	"context"
	"log"
	"slices"
	"strings"

	"agenthub"
)

func connectAgentHub(o options, agent int, handle handler) request {
	ctx := context.Background()
	// Each agent knows all brokers, and the agents begin with them in turn.
	first := agent % len(o.Addresses)
	address := strings.Join(slices.Concat(o.Addresses[first:], o.Addresses[:first]), ",")
	client := must(agenthub.Connect(ctx, address, &agenthub.Options{Agent: nameOf(agent)}))
	work := func(_ context.Context, task *agenthub.Task) (any, error) { return handle(task.Payload), nil }
	go func() {
		err := client.Work(ctx, nameOf(agent), work, &agenthub.WorkOptions{Concurrency: o.Concurrency})
		log.Fatalf("%s has stopped working: %v", nameOf(agent), err)
	}()
	return func(to int, payload []byte) []byte {
		return must(client.Request(ctx, agenthub.TaskInput{To: nameOf(to), Payload: payload}, nil)).Payload
	}
}

// The peer without schemas. See ../protocol.ts. Its argument is the address of the broker.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"slices"
	"time"

	"agenthub"
)

type kind struct {
	Is, Name string
	Of       *kind
	Members  []*kind
	Fields   []struct {
		Name, Mode string
		Type       *kind
	}
}

type command struct {
	Do, Mailbox, Side string
	Type              *kind
	Value             any
}

type reply struct {
	Received []any  `json:"received,omitempty"`
	Refusal  string `json:"refusal,omitempty"`
}

func (k *kind) build(value any) any {
	if value == nil {
		return nil
	}
	switch k.Is {
	case "integer", "euros":
		return int64(value.(float64))
	case "big":
		return json.Number(value.(string))
	case "time":
		return time.UnixMilli(int64(value.(float64))).UTC()
	case "union":
		name := value.(map[string]any)["$"]
		return k.Members[slices.IndexFunc(k.Members, func(member *kind) bool { return member.Name == name })].build(value)
	}
	built := k.mapParts(value, (*kind).build)
	for _, field := range k.Fields {
		if field.Mode == "tag" {
			built.(map[string]any)[field.Name] = k.Name
		}
	}
	return built
}

func (k *kind) describe(value any) any {
	switch {
	case value == nil:
		return nil
	case k.Is == "big":
		return fmt.Sprint(value)
	case k.Is == "time":
		parsed, err := time.Parse(time.RFC3339Nano, fmt.Sprint(value))
		if err != nil {
			return err.Error()
		}
		return parsed.UnixMilli()
	}
	return k.mapParts(value, (*kind).describe)
}

func (k *kind) mapParts(value any, convert func(*kind, any) any) any {
	parts := map[string]any{}
	switch k.Is {
	case "nullable":
		return convert(k.Of, value)
	case "list":
		items := []any{}
		for _, item := range value.([]any) {
			items = append(items, convert(k.Of, item))
		}
		return items
	case "map":
		for key, item := range value.(map[string]any) {
			parts[key] = convert(k.Of, item)
		}
		return parts
	case "object":
		for _, field := range k.Fields {
			if part, isGiven := value.(map[string]any)[field.Name]; isGiven {
				parts[field.Name] = convert(field.Type, part)
			}
		}
		return parts
	}
	return value
}

// read decodes into the type that a program would declare. Only the content type tells a text from the other member of a union.
func (k *kind) read(payload []byte, contentType string, decode func(any) error) (any, error) {
	inner := k
	for inner.Is == "nullable" {
		inner = inner.Of
	}
	if len(payload) == 0 && contentType == "" {
		return nil, nil
	}
	var value any
	var err error
	switch {
	case k != inner && inner.Is == "text":
		var text *string
		err = decode(&text)
		return text, err
	case contentType == "text/plain":
		var text string
		err = decode(&text)
		value = text
	default:
		err = decode(&value)
	}
	if err != nil {
		return nil, err
	}
	return k.describe(value), nil
}

func (c command) handler() agenthub.Handler {
	var received []any
	return func(_ context.Context, task *agenthub.Task) (any, error) {
		if c.Side == "result" {
			return c.Type.build(c.Value), nil
		}
		value, err := c.Type.read(task.Payload, task.ContentType, task.Decode)
		if err != nil {
			return nil, err
		}
		if received = append(received, value); task.Attempt == 1 {
			return nil, errors.New("once more")
		}
		return received, nil
	}
}

func (c command) call(ctx context.Context, client *agenthub.Client) (received []any, err error) {
	input := agenthub.TaskInput{To: c.Mailbox}
	if c.Side == "payload" {
		input.Payload = c.Type.build(c.Value)
	}
	result, err := client.Request(ctx, input, nil)
	if err != nil {
		return nil, err
	}
	if c.Side == "payload" {
		err = result.Decode(&received)
		return received, err
	}
	value, err := c.Type.read(result.Payload, result.ContentType, result.Decode)
	return []any{value}, err
}

func main() {
	background := context.Background()
	client, err := agenthub.Connect(background, os.Args[1], &agenthub.Options{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	if err != nil {
		log.Fatal(err)
	}
	obey := func(ctx context.Context, task *agenthub.Task) (any, error) {
		var given command
		if err := task.Decode(&given); err != nil {
			return nil, err
		}
		if given.Do == "serve" {
			go func() { log.Print(client.Work(background, given.Mailbox, given.handler(), nil)) }()
			return reply{}, nil
		}
		received, err := given.call(ctx, client)
		if err != nil {
			return reply{Refusal: err.Error()}, nil
		}
		return reply{Received: received}, nil
	}
	log.Fatal(client.Work(background, "Go", obey, &agenthub.WorkOptions{Concurrency: 32}))
}

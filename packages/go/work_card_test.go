package agenthub

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func expectOneWarning(t *testing.T, logged <-chan string, cause string) {
	t.Helper()
	if len(logged) != 1 {
		t.Fatalf("%d log lines", len(logged))
	}
	if line := <-logged; !strings.Contains(line, "WARN") || !strings.Contains(line, cause) {
		t.Error(line)
	}
}

func TestAnyCardOptionReplacesTheCardAndNoOptionKeepsIt(t *testing.T) {
	client, schema := connectAgent(t, address, rand.Text()), json.RawMessage(`{}`)
	for _, each := range []struct {
		options WorkOptions
		want    Card
	}{
		{WorkOptions{Concurrency: 1, Tags: []string{}}, Card{Description: "Old."}},
		{WorkOptions{Description: "New."}, Card{Description: "New."}},
		{WorkOptions{Examples: []string{"a"}}, Card{Examples: []string{"a"}}},
		{WorkOptions{Tags: []string{"a"}}, Card{Tags: []string{"a"}}},
		{WorkOptions{InputSchema: schema}, Card{InputSchema: schema}},
		{WorkOptions{OutputSchema: schema}, Card{OutputSchema: schema}},
		{WorkOptions{A2ACard: schema}, Card{A2ACard: schema}},
	} {
		mailbox := rand.Text()
		mustPutCard(t, client, mailbox, "Old.")
		startWorker(t, client, mailbox, echo, &each.options)
		mustRequest(t, client, TaskInput{To: mailbox})
		c := mustGetCard(t, client, mailbox)
		got := Card{Description: c.Description, Examples: c.Examples, Tags: c.Tags, InputSchema: c.InputSchema, OutputSchema: c.OutputSchema, A2ACard: c.A2ACard}
		if !reflect.DeepEqual(got, each.want) {
			t.Errorf("got %+v, want %+v", got, each.want)
		}
	}
}

func TestWorkFailsForAnInvalidCardAndNamesTheField(t *testing.T) {
	mailbox := rand.Text()
	client := connectAgent(t, address, mailbox)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for field, options := range map[string]*WorkOptions{
		"card.input_schema":  {InputSchema: json.RawMessage(`{`)},
		"card.output_schema": {OutputSchema: json.RawMessage(`[]`)},
	} {
		var refusal *Error
		if err := client.Work(ctx, mailbox, echo, options); !errors.As(err, &refusal) || refusal.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
	for field, options := range map[string]*WorkOptions{
		"Description":  {Description: "\xff"},
		"Examples":     {Examples: []string{"\xff"}},
		"Tags":         {Tags: []string{"\xff"}},
		"InputSchema":  {InputSchema: json.RawMessage("\xff")},
		"OutputSchema": {OutputSchema: json.RawMessage("\xff")},
		"A2ACard":      {A2ACard: json.RawMessage("\xff")},
	} {
		if err := client.Work(ctx, mailbox, echo, options); err == nil || !strings.Contains(err.Error(), field+" is not UTF-8") {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestWorkFailsForAForbiddenCard(t *testing.T) {
	b, client := startScripted(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() { b.puts <- status.Error(codes.PermissionDenied, "forbidden") }()
	if err := client.Work(ctx, "a", echo, &WorkOptions{Description: "A."}); status.Code(err) != codes.PermissionDenied {
		t.Error(err)
	}
}

func TestWorkerWarnsOnceAndAttachesWhenTheRegistryFails(t *testing.T) {
	for _, code := range []codes.Code{codes.ResourceExhausted, codes.Unavailable, codes.FailedPrecondition, codes.Unimplemented} {
		t.Run(code.String(), func(t *testing.T) {
			b, _ := startScripted(t)
			client, logged := connectWithLog(t, b.address, "worker")
			t.Cleanup(client.abort)
			startWorker(t, client, "a", echo, &WorkOptions{Description: "A."})
			go func() { b.puts <- status.Error(code, "the cause") }()
			b.nextAttach()
			expectOneWarning(t, logged, "the cause")
		})
	}
}

func TestDescribedWorkerEndsWithoutAWarningWhenCancelledOrClosed(t *testing.T) {
	mailbox, options := rand.Text(), &WorkOptions{Description: "A."}
	client, logged := connectWithLog(t, address, mailbox)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := client.Work(cancelled, mailbox, echo, options); err != nil {
		t.Error(err)
	}
	client.Close()
	if err := client.Work(t.Context(), mailbox, echo, options); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if len(logged) > 0 {
		t.Error(<-logged)
	}
}

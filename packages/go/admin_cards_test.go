package agenthub

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

func mustPutCard(t *testing.T, client *Client, mailbox, description string) {
	t.Helper()
	if err := client.putCard(t.Context(), mailbox, &pb.Card{Description: description}); err != nil {
		t.Fatal(err)
	}
}

func mustGetCard(t *testing.T, client *Client, mailbox string) *Card {
	t.Helper()
	card, err := client.GetCard(t.Context(), mailbox)
	if card == nil || err != nil {
		t.Fatalf("the card of %s: %v, %v", mailbox, card, err)
	}
	return card
}

func TestCardShowsTheOptionsAndTheBacklogAndOutlivesItsWorker(t *testing.T) {
	mailbox := rand.Text()
	client, worker := connectAgent(t, address, rand.Text()), connectAgent(t, address, mailbox)
	options := &WorkOptions{
		Concurrency:  2,
		Grace:        -1,
		Description:  "Zählt <b>Wörter</b>.",
		Examples:     []string{"one", "one two"},
		Tags:         []string{"text"},
		InputSchema:  json.RawMessage(`{"type":"string"}`),
		OutputSchema: json.RawMessage(`{"type":"integer"}`),
	}
	go worker.Work(t.Context(), mailbox, func(ctx context.Context, task *Task) (any, error) {
		if task.Type == "ask" {
			return nil, Suspend("Which language?", nil)
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}, options)
	tasks := slices.Concat(slices.Repeat([]TaskInput{{To: mailbox, Type: "ask"}}, 3), slices.Repeat([]TaskInput{{To: mailbox}}, 6))
	if _, err := client.PublishBatch(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	until(t, "three tasks are suspended and two are running", func() bool {
		card, err := client.GetCard(t.Context(), mailbox)
		return err != nil || card != nil && card.Suspended == 3 && card.Running == 2
	})
	got := mustGetCard(t, client, mailbox)
	want := &Card{
		Mailbox: mailbox, Description: options.Description, Examples: options.Examples, Tags: options.Tags,
		InputSchema: options.InputSchema, OutputSchema: options.OutputSchema, UpdatedAt: got.UpdatedAt,
		Online: true, Workers: 1, Queued: 4, Running: 2, Suspended: 3,
	}
	if !reflect.DeepEqual(got, want) || got.UpdatedAt.IsZero() {
		t.Errorf("got %+v, want %+v", got, want)
	}
	worker.Close()
	until(t, "the card is offline", func() bool { return !mustGetCard(t, client, mailbox).Online })
}

func TestDeleteCardReportsWhetherThereWasOneAndGetCardThenReturnsNil(t *testing.T) {
	mailbox := rand.Text()
	client := connectAgent(t, address, mailbox)
	mustPutCard(t, client, mailbox, "Retired.")
	for _, want := range []bool{true, false} {
		if deleted, err := client.DeleteCard(t.Context(), mailbox); deleted != want || err != nil {
			t.Errorf("got %v, %v, want %v", deleted, err, want)
		}
	}
	if card, err := client.GetCard(t.Context(), mailbox); card != nil || err != nil {
		t.Error(card, err)
	}
	if _, err := client.GetCard(t.Context(), ""); status.Code(err) != codes.InvalidArgument {
		t.Error(err)
	}
}

func TestCardsListsAllPagesOfAPrefix(t *testing.T) {
	prefix := rand.Text()
	client := connectAgent(t, address, prefix)
	mustPutCard(t, client, "other-"+prefix, "Not listed.")
	var want, got []string
	// A page has 100 cards.
	for i := range 101 {
		want = append(want, fmt.Sprintf("%s-%03d", prefix, i))
		mustPutCard(t, client, want[i], "Listed.")
	}
	for card, err := range client.Cards(t.Context(), prefix) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, card.Mailbox)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestCardsWarnsOfMissingPools(t *testing.T) {
	b, _ := startScripted(t)
	client, logged := connectWithLog(t, b.address, "lister")
	t.Cleanup(client.abort)
	b.cards <- &pb.ListCardsResponse{MissingPools: []string{"gpu"}}
	for card, err := range client.Cards(t.Context(), "") {
		t.Error(card, err)
	}
	expectOneWarning(t, logged, "gpu")
}

func TestCardCallsNameInvalidTextAsTheCause(t *testing.T) {
	client, errs := connectAgent(t, address, "invalid-cards"), map[string]error{"Cards": nil}
	_, errs["GetCard"] = client.GetCard(t.Context(), "\xff")
	_, errs["DeleteCard"] = client.DeleteCard(t.Context(), "\xff")
	for _, errs["Cards"] = range client.Cards(t.Context(), "\xff") {
	}
	for name, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "is not UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

package agenthub

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// Card describes what the workers of a mailbox do, with the current state of the mailbox. A worker sets the card with its
// [WorkOptions]. A card outlives its workers.
type Card struct {
	Mailbox     string
	Description string
	Examples    []string
	Tags        []string
	// InputSchema and OutputSchema are the JSON Schemas of the payload and the result, or nil.
	InputSchema, OutputSchema json.RawMessage
	// A2ACard has fields of an A2A agent card. It is nil unless the workers speak A2A.
	A2ACard json.RawMessage
	// UpdatedAt is when the card last changed.
	UpdatedAt time.Time
	// Online is true if at least one worker is attached.
	Online  bool
	Workers int
	// Queued is the number of tasks that wait to be delivered, including delayed ones.
	Queued  int
	Running int
	// Suspended is the number of tasks that wait for an answer.
	Suspended int
}

// Cards iterates over the cards of the mailboxes whose names begin with prefix, loading one page at a time. An error ends
// the iteration. Workers and tasks in a pool without a live broker are not counted, with a warning in the log.
func (c *Client) Cards(ctx context.Context, prefix string) iter.Seq2[*Card, error] {
	return paginate(cardOf, func(token string) ([]*pb.CardView, string, error) {
		if err := checkText("prefix", prefix); err != nil {
			return nil, "", err
		}
		page, err := pb.NewRegistryClient(c).ListCards(ctx, &pb.ListCardsRequest{Prefix: prefix, PageToken: token})
		if pools := page.GetMissingPools(); len(pools) > 0 {
			c.log.Warn("the workers and tasks of pools without a live broker are not counted", "pools", pools)
		}
		return page.GetViews(), page.GetNextPageToken(), err
	})
}

// GetCard returns the card of a mailbox. If the mailbox has no card, it returns nil and no error.
func (c *Client) GetCard(ctx context.Context, mailbox string) (*Card, error) {
	if err := checkText("mailbox", mailbox); err != nil {
		return nil, err
	}
	found, err := pb.NewRegistryClient(c).GetCard(ctx, &pb.GetCardRequest{Mailbox: mailbox})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return cardOf(found.View), nil
}

// DeleteCard deletes the card of a mailbox, and reports whether there was one. Tasks and workers are not affected.
func (c *Client) DeleteCard(ctx context.Context, mailbox string) (bool, error) {
	if err := checkText("mailbox", mailbox); err != nil {
		return false, err
	}
	response, err := pb.NewRegistryClient(c).DeleteCard(ctx, &pb.DeleteCardRequest{Mailbox: mailbox})
	return response.GetDeleted(), err
}

func cardOf(view *pb.CardView) *Card {
	card := view.GetCard()
	return &Card{
		Mailbox:      view.GetMailbox(),
		Description:  card.GetDescription(),
		Examples:     card.GetExamples(),
		Tags:         card.GetTags(),
		InputSchema:  optionalJSON(card.GetInputSchema()),
		OutputSchema: optionalJSON(card.GetOutputSchema()),
		A2ACard:      optionalJSON(card.GetA2ACard()),
		UpdatedAt:    optionalTime(view.GetUpdatedAtMs()),
		Online:       view.GetWorkers() > 0,
		Workers:      int(view.GetWorkers()),
		Queued:       int(view.GetQueued()),
		Running:      int(view.GetRunning()),
		Suspended:    int(view.GetSuspended()),
	}
}

func optionalJSON(text string) json.RawMessage {
	if text == "" {
		return nil
	}
	return json.RawMessage(text)
}

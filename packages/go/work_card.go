package agenthub

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// register stores the card of a worker, if its options describe one. It fails only for an invalid or forbidden card.
// Other failures are logged, because the registry must never stop work.
func (c *Client) register(ctx context.Context, mailbox string, options *WorkOptions) error {
	card, err := options.card()
	if err != nil || proto.Size(card) == 0 || c.session.isClosing() {
		return err
	}
	err = c.putCard(ctx, mailbox, card)
	if code := status.Code(err); code == codes.InvalidArgument || code == codes.PermissionDenied {
		return err
	}
	if err != nil && ctx.Err() == nil && !c.session.isClosing() {
		c.log.Warn("working without a card, because it could not be stored", "mailbox", mailbox, "error", err)
	}
	return nil
}

func (c *Client) putCard(ctx context.Context, mailbox string, card *pb.Card) error {
	// The timeout excludes the wait for a connection, so that a worker that starts during an outage still gets its card.
	if _, err := c.session.connected(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := pb.NewRegistryClient(c).PutCard(ctx, &pb.PutCardRequest{Mailbox: mailbox, Card: card})
	return err
}

// card returns the card that the options describe, which may be empty.
func (o *WorkOptions) card() (*pb.Card, error) {
	card := &pb.Card{
		Description:  o.Description,
		Examples:     o.Examples,
		Tags:         o.Tags,
		InputSchema:  string(o.InputSchema),
		OutputSchema: string(o.OutputSchema),
		A2ACard:      string(o.A2ACard),
	}
	return card, cmp.Or(
		checkText("Description", card.Description),
		checkText("Examples", card.Examples...),
		checkText("Tags", card.Tags...),
		checkText("InputSchema", card.InputSchema),
		checkText("OutputSchema", card.OutputSchema),
		checkText("A2ACard", card.A2ACard),
	)
}

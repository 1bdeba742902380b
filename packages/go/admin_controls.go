package agenthub

import (
	"context"

	pb "agenthub/agenthubv1"
)

// Throttle has the limits for each mailbox that matches a glob.
type Throttle struct {
	// Mailboxes is a mailbox, or a glob with * and ?.
	Mailboxes string
	// Limits are concurrency limits such as "5", and rate limits such as "60/1m".
	Limits []string
}

// Pause stops the delivery of a mailbox's tasks on all brokers until [Client.Resume], also across restarts. Tasks that
// workers have received go on. It reports false if the mailbox was paused already.
func (c *Client) Pause(ctx context.Context, mailbox string) (bool, error) {
	if err := checkText("mailbox", mailbox); err != nil {
		return false, err
	}
	response, err := pb.NewAdminClient(c).PauseMailbox(ctx, &pb.PauseMailboxRequest{Mailbox: mailbox})
	return response.GetChanged(), err
}

// Resume ends the pause of a mailbox, and reports whether there was one.
func (c *Client) Resume(ctx context.Context, mailbox string) (bool, error) {
	if err := checkText("mailbox", mailbox); err != nil {
		return false, err
	}
	response, err := pb.NewAdminClient(c).ResumeMailbox(ctx, &pb.ResumeMailboxRequest{Mailbox: mailbox})
	return response.GetChanged(), err
}

// SetThrottle limits each mailbox that matches a glob, with limits such as "5" and "60/1m". They replace those that were
// set for the same glob. It returns the throttle as the broker has stored it.
func (c *Client) SetThrottle(ctx context.Context, mailboxes string, limits ...string) (Throttle, error) {
	for _, limit := range limits {
		if err := checkText("limits", limit); err != nil {
			return Throttle{}, err
		}
	}
	if err := checkText("mailboxes", mailboxes); err != nil {
		return Throttle{}, err
	}
	response, err := pb.NewAdminClient(c).SetThrottle(ctx, &pb.SetThrottleRequest{Mailboxes: mailboxes, Limits: limits})
	return throttleOf(response.GetThrottle()), err
}

// RemoveThrottle removes the throttle that was set for exactly this glob, and reports whether there was one.
func (c *Client) RemoveThrottle(ctx context.Context, mailboxes string) (bool, error) {
	if err := checkText("mailboxes", mailboxes); err != nil {
		return false, err
	}
	response, err := pb.NewAdminClient(c).RemoveThrottle(ctx, &pb.RemoveThrottleRequest{Mailboxes: mailboxes})
	return response.GetRemoved(), err
}

// ListThrottles returns the throttles that were set at run time, sorted by glob.
func (c *Client) ListThrottles(ctx context.Context) ([]Throttle, error) {
	response, err := pb.NewAdminClient(c).ListThrottles(ctx, &pb.ListThrottlesRequest{})
	var throttles []Throttle
	for _, throttle := range response.GetThrottles() {
		throttles = append(throttles, throttleOf(throttle))
	}
	return throttles, err
}

func throttleOf(message *pb.Throttle) Throttle {
	return Throttle{Mailboxes: message.GetMailboxes(), Limits: message.GetLimits()}
}

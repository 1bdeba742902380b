package agenthub

import (
	"cmp"
	"context"
	"errors"

	pb "agenthub/agenthubv1"
)

// CancelTasksOptions say which tasks [Client.CancelTasks] cancels, and why.
type CancelTasksOptions struct {
	// FairnessKey is required.
	FairnessKey string
	// Reason is for the requesters and the workers of the tasks.
	Reason string
}

// CancelTasks cancels the unfinished tasks of a mailbox that have a fairness key, also running ones, and returns their number.
func (c *Client) CancelTasks(ctx context.Context, mailbox string, options CancelTasksOptions) (int, error) {
	if options.FairnessKey == "" {
		return 0, errors.New("agenthub: FairnessKey must not be empty")
	}
	err := cmp.Or(checkText("mailbox", mailbox), checkText("FairnessKey", options.FairnessKey), checkText("Reason", options.Reason))
	if err != nil {
		return 0, err
	}
	response, err := pb.NewAdminClient(c).CancelTasks(ctx, &pb.CancelTasksRequest{
		Mailbox: mailbox, FairnessKey: options.FairnessKey, Reason: options.Reason,
	})
	return int(response.GetCancelled()), err
}

package agenthub

import (
	"cmp"
	"context"
	"iter"

	pb "agenthub/agenthubv1"
)

// ListSchedules iterates over the schedules of a mailbox, like [Client.ListTasks]. An empty mailbox means all. Each schedule
// is next due at its NotBefore.
func (c *Client) ListSchedules(ctx context.Context, mailbox string) iter.Seq2[*TaskInfo, error] {
	return c.listTasks(ctx, TaskQuery{Mailbox: mailbox}, true)
}

// RunSchedule creates a task of a schedule now, and returns its ID. The next occurrence stays. If the previous scheduled task
// has not ended, the error is an [*Error] with the code FailedPrecondition.
func (c *Client) RunSchedule(ctx context.Context, mailbox, id string) (string, error) {
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("id", id)); err != nil {
		return "", err
	}
	response, err := pb.NewBrokerClient(c).RunSchedule(ctx, &pb.RunScheduleRequest{Mailbox: mailbox, TaskId: id})
	return response.GetId(), err
}

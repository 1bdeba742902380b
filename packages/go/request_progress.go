package agenthub

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// How long no reader of progress starts after a broker has refused one.
const declinedPause = time.Minute

// readProgress calls responded with each new report of a task, and with nil at least every five seconds. It returns when
// the task ends, the call fails or ctx is done, and at once after a recent refusal.
func (c *Client) readProgress(ctx context.Context, task taskKey, responded func(*pb.Progress)) {
	if at := c.inbox.progressRefusedAt.Load(); at != nil && time.Since(*at) < declinedPause {
		return
	}
	request := &pb.ReadEventsRequest{Mailbox: task.mailbox, TaskId: task.id, ProgressOnly: true}
	err := c.readPages(ctx, request, func(_ context.Context, page *pb.ReadEventsResponse) error {
		if page.Progress.GetUpdatedAtMs() == 0 {
			responded(nil)
		} else {
			responded(page.Progress)
		}
		return nil
	})
	if code := status.Code(err); code == codes.PermissionDenied || code == codes.ResourceExhausted {
		now := time.Now()
		c.inbox.progressRefusedAt.Store(&now)
	}
}

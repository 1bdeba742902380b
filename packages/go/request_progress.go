package agenthub

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// How long no call for progress starts after a broker has refused one.
const declinedPause = time.Minute

// progressReaders limits the calls in which followers wait at the broker to those that share one connection. Further
// followers poll, so that thousands of them open no more connections.
type progressReaders struct {
	mu            sync.Mutex
	calls         int
	declinedUntil time.Time
}

func (r *progressReaders) acquire() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls >= callsPerConnection || time.Now().Before(r.declinedUntil) {
		return false
	}
	r.calls++
	return true
}

// release ends a call that has ended with err.
func (r *progressReaders) release(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls--
	if code := status.Code(err); code == codes.PermissionDenied || code == codes.ResourceExhausted {
		r.declinedUntil = time.Now().Add(declinedPause)
	}
}

// readProgress calls responded with each new report of a task, and with nil at least every five seconds. It returns when
// the task ends, the call fails or ctx is done, and at once if no call can be made.
func (c *Client) readProgress(ctx context.Context, task taskKey, responded func(*pb.Progress)) {
	readers := &c.inbox.progressReaders
	if !readers.acquire() {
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
	readers.release(err)
}

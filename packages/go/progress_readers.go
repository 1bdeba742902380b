package agenthub

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// How long no call for progress starts after a broker has refused one, or was too old for it.
const declinedPause = time.Minute

var errNoProgress = errors.New("the broker, or the owner of the task, is older than release 0.3.0")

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
	if code := status.Code(err); err == errNoProgress || code == codes.PermissionDenied || code == codes.ResourceExhausted {
		r.declinedUntil = time.Now().Add(declinedPause)
	}
}

// readProgress calls responded with each new report of a task, and with nil at least every five seconds. It returns when
// the task ends, the call fails or ctx is done, and at once if no call can be made.
func (c *Client) readProgress(ctx context.Context, task taskKey, responded func(*pb.Progress)) {
	readers := &c.inbox.progressReaders
	if c.session.requireEvents() != nil || !readers.acquire() {
		return
	}
	request := &pb.ReadEventsRequest{Mailbox: task.mailbox, TaskId: task.id, ProgressOnly: true}
	err := c.readPages(ctx, request, func(_ context.Context, page *pb.ReadEventsResponse) error {
		switch {
		case page.Progress == nil:
			return errNoProgress
		case page.Progress.UpdatedAtMs == 0:
			responded(nil)
		default:
			responded(page.Progress)
		}
		return nil
	})
	readers.release(err)
}

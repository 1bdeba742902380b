//go:build go1.26

package agenthub

import (
	"context"
	"syscall"
	"testing"
	"time"
)

func TestRaceKeepsAWinnerWhoseThreadIsDelayed(t *testing.T) {
	// Not parallel, because other tests would use the CPU time of the turn.
	r := &trial{keyedMailbox: newKeyedMailbox(t)}
	r.start(func(ctx context.Context, task *Task) (any, error) {
		returned, ended := make(chan struct{}), make(chan string, 2)
		go func() {
			r.say(ctx, task, "first")
			close(returned)
			// Like a thread without a core, this neither blocks the goroutine nor uses CPU time.
			for delay := syscall.NsecToTimespec(int64(25 * time.Millisecond)); syscall.Nanosleep(&delay, &delay) == syscall.EINTR; {
			}
			ended <- "first"
		}()
		go func() {
			<-returned
			r.say(ctx, task, "second")
			ended <- "second"
		}()
		r.record(<-ended + "," + <-ended)
		return nil, rerun(ctx, task, 1)
	})
	r.expect("")
	r.expectEvents("first second first,second first,second")
}

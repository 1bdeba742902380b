package agenthub

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// stepTimeoutError is the cause with which the timeout of a step ends the context of a try.
type stepTimeoutError struct {
	// The ID of the step.
	step    string
	timeout time.Duration
	// The body has not returned an error, so another try could repeat its effect.
	mayComplete bool
}

func (e *stepTimeoutError) Error() string {
	return fmt.Sprintf("the step has timed out after %s", e.timeout)
}

func (*stepTimeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

func mayComplete(err error) bool {
	timeout, _ := err.(*stepTimeoutError)
	return timeout != nil && timeout.mayComplete
}

// limit returns the context of one try of the step with this ID.
func (c *stepCall) limit(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	if c.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, c.Timeout, &stepTimeoutError{step: id, timeout: c.Timeout})
}

// withinTimeout calls a body with the context from limit, and waits beyond the timeout only if another try may follow.
func (c *stepCall) withinTimeout(ctx context.Context, id string, try int, body func() (any, error)) (any, error) {
	if c.Timeout <= 0 {
		return body()
	}
	var value any
	err, returned := errors.New("the step has called runtime.Goexit"), make(chan struct{})
	go func() {
		defer close(returned)
		value, err = body()
	}()
	select {
	case <-returned:
		if timeout, ok := context.Cause(ctx).(*stepTimeoutError); !ok || timeout.step != id {
			return value, err
		}
	case <-time.After(c.Timeout):
		<-ctx.Done()
	}
	timeout := &stepTimeoutError{id, c.Timeout, true}
	if !c.Retry.isLast(try) || c.Retry.Outage > 0 {
		select {
		case <-returned:
			timeout.mayComplete = err == nil
		case <-time.After(stopDelay):
		}
	}
	return nil, timeout
}

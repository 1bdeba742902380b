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
}

func (e *stepTimeoutError) Error() string {
	return fmt.Sprintf("the step has timed out after %s", e.timeout)
}

func (*stepTimeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// limit returns the context of one try of the step with this ID.
func (c *stepCall) limit(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	if c.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, c.Timeout, &stepTimeoutError{id, c.Timeout})
}

// withinTimeout calls a body with the context from limit, and does not wait for it beyond the timeout.
func (c *stepCall) withinTimeout(ctx context.Context, id string, body func() (any, error)) (any, error) {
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
	return nil, &stepTimeoutError{id, c.Timeout}
}

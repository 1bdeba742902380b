package agenthub

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
)

// retry repeats an idempotent unary call after transient errors, until ctx is done.
func retry[Response any](ctx context.Context, c *Client, call func(context.Context) (Response, error)) (Response, error) {
	for failures := 0; ; failures++ {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		response, err := call(limited)
		if err != nil && limited.Err() != nil {
			err = errSilence
		}
		cancel()
		if err == nil {
			return response, nil
		}
		if err := c.session.awaitRetry(ctx, err, failures); err != nil {
			return response, err
		}
	}
}

// awaitRetry waits until a call that has failed with err may be repeated. Otherwise it returns the error for the caller.
func (s *session) awaitRetry(ctx context.Context, err error, failures int) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var refusal *Error
	if !errors.As(err, &refusal) || !isTransient(refusal) {
		return err
	}
	s.log.Debug("repeating a call to AgentHub", "error", err)
	select {
	case <-time.After(max(retryPause(failures), refusal.RetryAfter)):
		return nil
	case <-s.terminated:
		return s.err
	case <-ctx.Done():
		return fmt.Errorf("%w (%w)", err, context.Cause(ctx))
	}
}

// renewIfExpired reports whether err is a refusal of the token of l, and then reconnects with a new token. The broker
// would ask for that only at its next heartbeat. A session renews at most once per heartbeat, so that it stays usable if
// calls are refused with every token.
func (s *session) renewIfExpired(l *link, err error) bool {
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Code != codes.Unauthenticated {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == l && !s.saidGoodbye && time.Since(s.renewedAt) >= s.heartbeat {
		s.renewedAt, l.expired = time.Now(), true
		l.disconnect()
	}
	return true
}

func isTransient(refusal *Error) bool {
	switch refusal.Code {
	// The session has closed the connection, or is about to because its token has expired. If the next token is refused
	// too, the session ends.
	case codes.Canceled, codes.Unauthenticated:
		return true
	case codes.Internal:
		return strings.Contains(refusal.Message, "RST_STREAM")
	}
	return refusal.temporary()
}

// retryPause returns the exponential back-off, with jitter, after a number of consecutive earlier failures.
func retryPause(failures int) time.Duration {
	pause := min(initialBackoff<<min(failures, 10), maxBackoff)
	return pause - rand.N(pause/2)
}

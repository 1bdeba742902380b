package agenthub

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"
)

const (
	defaultStepAttempts   = 5
	defaultStepBackoff    = time.Second
	defaultMaxStepBackoff = time.Minute
)

// RetryPolicy makes a [Step] try its body again after an error. The handler gets only the last error, which is final; see
// [StepError]. The zero value has the defaults.
type RetryPolicy struct {
	// MaxAttempts counts all tries, also those of earlier runs. Default: 5. Negative: retry is off, so the handler gets
	// the first error, which is not final.
	MaxAttempts int
	// Backoff is the delay after the first try. It doubles with each try, and has jitter. Default: one second.
	Backoff time.Duration
	// MaxBackoff limits the delay. Default: one minute, or Backoff if that is longer.
	MaxBackoff time.Duration
	// Outage is how long the errors of an unavailable service postpone the task, and don't count as tries. If it is set, a
	// request that the service has refused as invalid is not repeated. See [OutageRetry].
	Outage time.Duration
}

// StepDefaults apply to the steps that lack these [StepOptions].
type StepDefaults struct {
	Retry   *RetryPolicy
	Timeout time.Duration
}

func (d StepDefaults) or(fallback StepDefaults) StepDefaults {
	return StepDefaults{cmp.Or(d.Retry, fallback.Retry), cmp.Or(d.Timeout, fallback.Timeout)}
}

// StepAttempt returns the number of the current try of the innermost step of ctx, from 1, and whether its error would be
// final. If retry is off, these are 1 and false. If a try calls StepAttempt, the next one may make other inner calls.
func StepAttempt(ctx context.Context) (number int, isLast bool) {
	try := tryOf(ctx, "StepAttempt")
	if step, ok := ctx.Value(scopeKey{}).(*scope); ok {
		step.knowsTry.Store(true)
	}
	return max(try.number, 1), try.isLast
}

func (p *RetryPolicy) isOn() bool { return p.MaxAttempts >= 0 }

func (p *RetryPolicy) check() error {
	if p != nil && (p.Backoff < 0 || p.MaxBackoff < 0 || p.Outage < 0) {
		return errors.New("agenthub: Backoff, MaxBackoff and Outage of a RetryPolicy must not be negative")
	}
	return nil
}

func (p *RetryPolicy) isLast(try int) bool {
	return p.isOn() && try >= cmp.Or(p.MaxAttempts, defaultStepAttempts)
}

// delayAfter returns the pause after a failed try. jitter is from 0 to 1, and shortens the pause by up to a quarter. It never
// makes a long pause local, because only a suspended task can move away from a broken worker.
func (p *RetryPolicy) delayAfter(try int, jitter float64) time.Duration {
	first := cmp.Or(p.Backoff, defaultStepBackoff)
	limit := min(cmp.Or(p.MaxBackoff, max(first, defaultMaxStepBackoff)), math.MaxUint32*time.Millisecond)
	longest := time.Duration(min(math.Ldexp(float64(first), try-1), float64(limit)))
	shortest := longest - longest/4
	if longest > maxLocalDelay {
		shortest = max(shortest, maxLocalDelay+time.Millisecond)
	}
	return longest - time.Duration(float64(longest-shortest)*jitter)
}

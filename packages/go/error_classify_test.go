package agenthub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// quotaError is an error whose message does not quote its cause.
type quotaError struct {
	message string
	cause   error
}

func (e *quotaError) Error() string { return e.message }
func (e *quotaError) Unwrap() error { return e.cause }

// opaqueError reveals its cause only to errors.As, as some multi-error libraries do.
type opaqueError struct{ cause error }

func (e opaqueError) Error() string      { return "opaque" }
func (e opaqueError) As(target any) bool { return errors.As(e.cause, target) }

func circularError() error {
	inner := &quotaError{message: "inner"}
	inner.cause = &quotaError{"outer", inner}
	return inner.cause
}

func TestEndUsersGetOnlyTheOwnTextOfAPermanentError(t *testing.T) {
	soldOut, foreign := errors.New("sold out"), &fs.PathError{Op: "open", Path: "/secret", Err: fs.ErrNotExist}
	for want, failures := range map[string][]error{
		"sold out": {
			Permanent(soldOut),
			Permanent(fmt.Errorf("sold out: %w", foreign)),
			Permanent(fmt.Errorf("%w: %w", soldOut, foreign)),
			Permanent(errors.Join(soldOut, foreign)),
			fmt.Errorf("at /secret: %w", Permanent(soldOut)),
		},
		"": {
			soldOut, Permanent(nil), Permanent(foreign), Permanent(fmt.Errorf("%w", foreign)), misuse(soldOut),
			Permanent(newStepError("pay", soldOut)), RetryLater(time.Second, Permanent(soldOut)),
		},
	} {
		for _, err := range failures {
			if got := publicErrorOf(err); got != want {
				t.Errorf("%v: got %q, want %q", err, got, want)
			}
		}
	}
}

func TestWrappedAndGroupedErrorsAreClassified(t *testing.T) {
	plain := errors.New("plain")
	soon, late := RetryLater(time.Second, plain), RetryLater(time.Minute, plain)
	failed := &TaskFailedError{&Result{Outcome: OutcomeFailed}}
	expired := &TaskFailedError{&Result{Outcome: OutcomeExpired}}
	deep := Permanent(plain)
	for range 1000 {
		deep = errors.Join(deep, plain)
	}
	ordinary, permanent := classification{kind: kindOrdinary}, classification{kind: kindPermanent}
	ask := &suspendError{question: "Which city?"}
	suspended := classification{kind: kindSuspend, suspension: ask}
	for name, each := range map[string]struct {
		err  error
		want classification
	}{
		"plain":                             {plain, ordinary},
		"wrapped permanent":                 {fmt.Errorf("a: %w", Permanent(plain)), permanent},
		"wrapped retry":                     {&quotaError{"a", soon}, classification{kind: kindRetryLater, after: time.Second}},
		"permanent around retry":            {Permanent(soon), permanent},
		"retry around permanent":            {RetryLater(time.Hour, Permanent(plain)), classification{kind: kindRetryLater, after: time.Hour}},
		"retry without a cause":             {RetryLater(0, nil), classification{kind: kindRetryLater, after: time.Second}},
		"failed sub-task":                   {fmt.Errorf("a: %w", failed), permanent},
		"expired sub-task":                  {expired, ordinary},
		"permanent around expired sub-task": {Permanent(expired), permanent},
		"group with a permanent member":     {errors.Join(soon, plain, Permanent(plain)), permanent},
		"group of expired and failed":       {errors.Join(expired, failed), permanent},
		"group of retries":                  {errors.Join(soon, late, soon), classification{kind: kindRetryLater, after: time.Minute}},
		"group of retry and plain":          {errors.Join(soon, plain), ordinary},
		"group of retry and timeout":        {errors.Join(soon, context.DeadlineExceeded), ordinary},
		"group with a cancelled sibling":    {errors.Join(fmt.Errorf("a: %w", context.Canceled), late), classification{kind: kindRetryLater, after: time.Minute}},
		"group with a cancelled gRPC call":  {errors.Join(status.Error(codes.Canceled, ""), late), classification{kind: kindRetryLater, after: time.Minute}},
		"retry labelled with a sentinel":    {fmt.Errorf("%w: %w", plain, soon), classification{kind: kindRetryLater, after: time.Second}},
		"permanent behind an As method":     {opaqueError{Permanent(plain)}, permanent},
		"permanent in deeply nested groups": {deep, permanent},
		"wrapped suspension":                {fmt.Errorf("a: %w", ask), suspended},
		"group of suspensions":              {errors.Join(context.Canceled, ask, Suspend("Which day?", nil)), suspended},
		"group of suspension and plain":     {errors.Join(ask, plain), ordinary},
		"group of suspension and permanent": {errors.Join(ask, Permanent(plain)), permanent},
		"cycle":                             {circularError(), ordinary},
		"nil pointer":                       {(*quotaError)(nil), ordinary},
	} {
		if got := classify(each.err); got != each.want {
			t.Errorf("%s: got %+v, want %+v", name, got, each.want)
		}
	}
}

func TestErrorTextsNameTypesAndCauses(t *testing.T) {
	plain, quota := errors.New("plain"), &quotaError{message: "over quota"}
	for want, err := range map[string]error{
		"plain":                           Permanent(plain),
		"load: plain (twice)":             fmt.Errorf("load: %w (twice)", plain),
		"agenthub.quotaError: over quota": Permanent(quota),
		"load: agenthub.quotaError: over quota (twice)":          fmt.Errorf("load: %w (twice)", quota),
		"agenthub.quotaError: hidden: plain":                     &quotaError{"hidden", plain},
		"fs.PathError: open a.txt: plain":                        &fs.PathError{Op: "open", Path: "a.txt", Err: plain},
		"plain; agenthub.quotaError: over quota":                 errors.Join(plain, quota),
		"all: plain; agenthub.quotaError: over quota":            fmt.Errorf("all: %w", errors.Join(plain, quota)),
		"agenthub.quotaError: over quota and plain":              fmt.Errorf("%w and %w", quota, plain),
		"agenthub.quotaError: outer: agenthub.quotaError: inner": circularError(),
		"agenthub.quotaError":                                    &quotaError{},
		"agenthub.quotaError: <nil>":                             (*quotaError)(nil),
		"permanent failure":                                      Permanent(nil),
		"retry in 1s":                                            RetryLater(time.Second, nil),
	} {
		if got := describe(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLongErrorsAndStacksKeepTheirBeginning(t *testing.T) {
	stack := "goroutine 1:\nruntime/debug.Stack()\npanic(1)\nmain.handler()\n" + strings.Repeat("é", maxStackBytes)
	failed := panicFailure(strings.Repeat("é\xff", maxErrorBytes), stack).GetFailed()
	if !strings.HasPrefix(failed.Error, "panic: é") || len(failed.Error) > maxErrorBytes || !utf8.ValidString(failed.Error) {
		t.Errorf("error: %q", failed.Error)
	}
	if !strings.HasPrefix(failed.Stack, "panic(1)\nmain.handler") || len(failed.Stack) > maxStackBytes || !utf8.ValidString(failed.Stack) {
		t.Errorf("stack: %q", failed.Stack)
	}
}

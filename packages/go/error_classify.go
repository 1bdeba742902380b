package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The most errors that classify and walk visit. The bound ends cycles.
const maxClassifiedErrors = 10_000

// errorKind is what an error means for the task. If one fmt.Errorf wraps several errors, the highest kind decides.
type errorKind int

const (
	// A context was cancelled, usually because a sibling goroutine failed.
	kindCancellation errorKind = iota
	// The attempt has failed, and the task is retried.
	kindOrdinary
	kindRetryLater
	kindSuspend
	kindPermanent
)

// classification says what a handler's error means for its task.
type classification struct {
	kind errorKind
	// The delay of kindRetryLater.
	after time.Duration
	// Whether the delay applies to the whole mailbox.
	holdMailbox bool
	// The question and the state of kindSuspend.
	suspension *suspendError
}

var (
	joinType         = reflect.TypeOf(errors.Join(context.Canceled))
	multiWrapperType = reflect.TypeOf(fmt.Errorf("%w%w", context.Canceled, context.Canceled))
)

// classify decides what a handler's error means. In a chain of wrappers, the outermost error with a kind of its own
// decides. A group is permanent if any member is, and is retried later or suspended only if no
// member is an ordinary failure. Of several suspensions, the first counts.
func classify(err error) classification {
	budget := maxClassifiedErrors
	var visit func(error) classification
	visit = func(err error) classification {
		if own, ok := ownClassification(err); ok {
			return own
		}
		causes := causesOf(err)
		if budget--; budget < 0 || len(causes) == 0 {
			return classification{kind: kindOrdinary}
		}
		combined, hasOrdinary := classification{}, false
		for _, cause := range causes {
			member := visit(cause)
			combined = classification{
				kind:        max(combined.kind, member.kind),
				after:       max(combined.after, member.after),
				holdMailbox: combined.holdMailbox || member.holdMailbox,
				suspension:  cmp.Or(combined.suspension, member.suspension),
			}
			hasOrdinary = hasOrdinary || member.kind == kindOrdinary
		}
		if combined.kind != kindRetryLater && combined.kind != kindSuspend {
			return classification{kind: combined.kind}
		}
		// fmt.Errorf("%w: %w", ErrModel, err) labels one failure. It is not a group of independent failures.
		if hasOrdinary && reflect.TypeOf(err) != multiWrapperType {
			return classification{kind: kindOrdinary}
		}
		return combined
	}
	return visit(err)
}

// ownClassification classifies an error without looking at its causes.
func ownClassification(err error) (classification, bool) {
	if isNilPointer(err) {
		return classification{kind: kindOrdinary}, true
	}
	if _, ok := matches[permanentError](err); ok {
		return classification{kind: kindPermanent}, true
	}
	if refusal, ok := err.(*Error); err == ErrLargePayload || err == ErrAnswerTimeout || (ok && refusal.final()) {
		return classification{kind: kindPermanent}, true
	}
	if step, ok := err.(*StepError); ok && step.Permanent {
		return classification{kind: kindPermanent}, true
	}
	if later, ok := matches[laterError](err); ok {
		return classification{kind: kindRetryLater, after: later.after, holdMailbox: later.holdMailbox}, true
	}
	if suspension, ok := matches[*suspendError](err); ok {
		return classification{kind: kindSuspend, suspension: suspension}, true
	}
	if failed, ok := matches[*TaskFailedError](err); ok {
		if failed.Result.Outcome == OutcomeExpired && !failed.Result.fromEarlierAttempt {
			return classification{kind: kindOrdinary}, true
		}
		// The sub-task has used up its attempts, which would multiply with those of its parent.
		return classification{kind: kindPermanent}, true
	}
	return classification{kind: kindCancellation}, isCancellation(err)
}

// matches is [errors.As] without unwrapping.
func matches[T error](err error) (T, bool) {
	target, ok := err.(T)
	if custom, hasAs := err.(interface{ As(any) bool }); hasAs && !ok {
		ok = custom.As(&target)
	}
	return target, ok
}

func isCancellation(err error) bool {
	if call, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return call.GRPCStatus().Code() == codes.Canceled
	}
	// Errors of package net stand for context.Canceled without wrapping it.
	if custom, ok := err.(interface{ Is(error) bool }); ok && len(causesOf(err)) == 0 {
		return custom.Is(context.Canceled)
	}
	return err == context.Canceled
}

// walk visits an error and then its causes, except nil pointers. Unlike [errors.As], it survives a cycle.
func walk(err error, visit func(error)) {
	for pending, budget := []error{err}, maxClassifiedErrors; len(pending) > 0 && budget > 0; budget-- {
		if next := pending[0]; !isNilPointer(next) {
			visit(next)
			pending = append(pending, causesOf(next)...)
		}
		pending = pending[1:]
	}
}

// find returns the outermost error with the type T among err and its causes.
func find[T error](err error) (found T, ok bool) {
	walk(err, func(err error) {
		if !ok {
			found, ok = err.(T)
		}
	})
	return found, ok
}

// causesOf returns the errors that err wraps directly.
func causesOf(err error) []error {
	if isNilPointer(err) {
		return nil
	}
	var causes []error
	if group, ok := err.(interface{ Unwrap() []error }); ok {
		for _, member := range group.Unwrap() {
			if member != nil {
				causes = append(causes, member)
			}
		}
	} else if cause := errors.Unwrap(err); cause != nil {
		causes = append(causes, cause)
	}
	return causes
}

package agenthub

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	pb "agenthub/agenthubv1"
)

// The size limits of the type of a step's error, and of the type and the message together.
const maxErrorTypeBytes, maxStepErrorBytes = 256, 8192

// StepError is the error of a [Step] whose body has failed.
//
// A StepError does not wrap the error of the body, because later runs get only its type, message and fields, and [errors.Is]
// must give the same answer in every run. Branch on Type and [StepError.Fields], or return the outcome as the step's result.
type StepError struct {
	// Step is the name of the step.
	Step string
	// Type names the type of the body's error, such as fs.PathError. It is "error" for one of [errors.New], "panic" for a
	// panic, and "StepTimeout" after the Timeout of the step.
	Type    string
	Message string
	// Permanent is true if the error prevents retries of the task.
	Permanent bool
	// Final is true if a [RetryPolicy] allows no further try. Every attempt gets this error, so the handler may undo earlier
	// work. A final error is permanent.
	Final bool
	// Cause is the body's error, for logs. If an earlier run has executed the step, it is a stand-in, which
	// [errors.Is] matches by the end of its message, and from which [errors.As] gets the Type with only its JSON fields.
	Cause error

	// A JSON object, or empty.
	fields string
	// The stack trace of a panic.
	stack string
	// See publicErrorOf.
	publicError string
}

func (e *StepError) Error() string { return fmt.Sprintf("step %q has failed: %s", e.Step, e.Message) }

// Fields returns the JSON fields of the body's error and of its causes, such as a status code, as decoded into any. They are
// equal in every run, and have at most 8 KiB.
func (e *StepError) Fields() map[string]any {
	var fields map[string]any
	if unmarshalExactly("fields", []byte(e.fields), &fields) != nil {
		return nil
	}
	return fields
}

func newStepError(step string, cause error) *StepError {
	failure := &StepError{Step: step, Message: messageOf(cause), Cause: cause, fields: fieldsOf(cause), publicError: publicErrorOf(cause)}
	walk(cause, func(err error) {
		switch err := err.(type) {
		case *StepError:
			failure.Type, failure.stack = cmp.Or(failure.Type, err.Type), cmp.Or(failure.stack, err.stack)
			failure.Final = failure.Final || err.Final
		case *panicError:
			failure.Type, failure.stack = typeName(err), err.stack
		default:
			failure.Type = cmp.Or(failure.Type, typeName(err))
		}
	})
	if inner, ok := cause.(*StepError); ok && inner != nil {
		failure.Message = inner.Message
	}
	// As they are stored, so that every run gets the same texts.
	failure.Type = truncate(cmp.Or(failure.Type, "error"), maxErrorTypeBytes)
	failure.Message = truncate(failure.Message, maxStepErrorBytes-len(failure.Type))
	return failure
}

func (e *StepError) message() *pb.StepError {
	return &pb.StepError{
		Type: e.Type, Message: e.Message, Permanent: e.Permanent, Final: e.Final, Fields: e.fields, PublicError: e.publicError,
	}
}

func stepErrorOf(step string, message *pb.StepError) *StepError {
	return &StepError{
		Step: step, Type: message.Type, Message: message.Message, Permanent: message.Permanent || message.Final, Final: message.Final,
		fields: message.Fields, publicError: message.PublicError,
	}
}

// recordedError stands in for the error that a body has returned in an earlier run.
type recordedError struct{ record *pb.StepError }

func (e *recordedError) Error() string { return e.record.Message }

func (e *recordedError) MarshalJSON() ([]byte, error) {
	return []byte(cmp.Or(e.record.Fields, "{}")), nil
}

// Is recognizes a wrapped error by its message, which is all that the record has of it.
func (e *recordedError) Is(target error) bool {
	return e.record.Message == messageOf(target) || strings.HasSuffix(e.record.Message, ": "+messageOf(target))
}

// As rebuilds an error of the recorded type from its JSON fields.
func (e *recordedError) As(target any) bool {
	if strings.TrimPrefix(reflect.TypeOf(target).Elem().String(), "*") != e.record.Type {
		return false
	}
	fields, _ := e.MarshalJSON()
	return json.Unmarshal(fields, target) == nil
}

// panicError is a panic in the body of a step.
type panicError struct {
	value any
	stack string
}

func (e *panicError) Error() string { return fmt.Sprint(e.value) }

// cancelledError wraps the error of a context and its cause.
type cancelledError struct{ error }

func (e cancelledError) Unwrap() error { return e.error }

func newCancelledError(err, cause error) error {
	return cancelledError{fmt.Errorf("%w: %w", err, cause)}
}

// hasCause reports whether ctx has ended with err, and with a cause other than err.
func hasCause(ctx context.Context, err error) bool {
	return ctx.Err() == err && context.Cause(ctx) != err
}

// withCause adds the cause of ctx, if any, to the error of a cancelled call.
func withCause(ctx context.Context, err error) error {
	if hasCause(ctx, err) {
		return newCancelledError(err, context.Cause(ctx))
	}
	return err
}

// unrecordedError is an error of the SDK, and not of a step's body, so the enclosing steps don't record it.
type unrecordedError struct{ cause error }

func (e unrecordedError) Error() string { return e.cause.Error() }
func (e unrecordedError) Unwrap() error { return e.cause }

// misuse marks the error of a call that would fail in every run.
func misuse(err error) error { return Permanent(unrecordedError{err}) }

// isMisuse reports whether every run gets this error, although it has no record.
func isMisuse(err error) bool {
	permanent, _ := err.(permanentError)
	_, ok := permanent.cause.(unrecordedError)
	return ok || err == errWaitAbandoned
}

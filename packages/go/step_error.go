package agenthub

import (
	"cmp"
	"fmt"

	pb "agenthub/agenthubv1"
)

// The size limit of the type of a step's error. The message has that of a task's error.
const maxErrorTypeBytes = 256

// StepError is the error of a [Step] whose body has failed.
//
// A StepError does not wrap the error of the body, because later runs get only its type and its message, and [errors.Is]
// must give the same answer in every run. To branch on an outcome, return that outcome as the step's result.
type StepError struct {
	// Step is the name of the step.
	Step string
	// Type names the type of the body's error, such as fs.PathError. It is "error" for one of [errors.New], and "panic" for
	// a panic.
	Type    string
	Message string
	// Permanent is true if the error prevents retries of the task.
	Permanent bool
	// Cause is the body's error, for logs. It is nil if an earlier run has executed the step.
	Cause error

	// The stack trace of a panic.
	stack string
}

func (e *StepError) Error() string { return fmt.Sprintf("step %q has failed: %s", e.Step, e.Message) }

func newStepError(step string, cause error, permanent bool) *StepError {
	failure := &StepError{Step: step, Message: messageOf(cause), Permanent: permanent, Cause: cause}
	walk(cause, func(err error) {
		switch err := err.(type) {
		case *StepError:
			failure.Type, failure.stack = cmp.Or(failure.Type, err.Type), cmp.Or(failure.stack, err.stack)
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
	failure.Message = truncate(failure.Message, maxErrorBytes)
	return failure
}

func (e *StepError) message() *pb.StepError {
	return &pb.StepError{Type: e.Type, Message: e.Message, Permanent: e.Permanent}
}

func stepErrorOf(step string, message *pb.StepError) *StepError {
	return &StepError{Step: step, Type: message.Type, Message: message.Message, Permanent: message.Permanent}
}

// panicError is a panic in the body of a step.
type panicError struct {
	value any
	stack string
}

func (e *panicError) Error() string { return fmt.Sprint(e.value) }

// unrecordedError is an error of the SDK, and not of a step's body, so the enclosing steps don't record it.
type unrecordedError struct{ cause error }

func (e unrecordedError) Error() string { return e.cause.Error() }
func (e unrecordedError) Unwrap() error { return e.cause }

// misuse marks the error of a call that would fail in every run.
func misuse(err error) error { return Permanent(unrecordedError{err}) }

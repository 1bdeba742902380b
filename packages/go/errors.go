package agenthub

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// ErrClosed is returned by a [Client] that was closed.
var ErrClosed = errors.New("agenthub: the client is closed")

// Error says why the broker has refused something. [status.Code] knows its code, too.
type Error struct {
	Code codes.Code
	// Message says what happened, and what to do about it.
	Message string
	// Field is the one that is wrong, such as task.id, if there is one.
	Field string
	// Limit is the one that was reached, such as limits.taskBytes, if there is one.
	Limit string
	// RetryAfter is how long to wait before the same may succeed. 0: the broker has not said.
	RetryAfter time.Duration
}

func (e *Error) Error() string { return "agenthub: " + e.Message }

// GRPCStatus makes an Error what gRPC takes for one.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// temporary says whether the same may succeed later. A limit may only if the broker says when.
func (e *Error) temporary() bool {
	return e.RetryAfter > 0 || e.Code == codes.Unavailable || e.Code == codes.Aborted || e.Code == codes.DeadlineExceeded
}

func refused(refusal *pb.Refusal) *Error {
	return &Error{
		Code:       codes.Code(refusal.Code),
		Message:    refusal.Message,
		Field:      refusal.Field,
		Limit:      refusal.Limit,
		RetryAfter: time.Duration(refusal.RetryAfterMs) * time.Millisecond,
	}
}

// ended is the error that a stream has ended with.
func ended(err error, trailer metadata.MD) *Error {
	said := status.Convert(err)
	// A proxy that has no broker just now answers with 404, for example. Only a broker can refuse anything for good.
	if strings.Contains(said.Message(), "HTTP status code") {
		return &Error{Code: codes.Unavailable, Message: "a proxy has answered, not a broker: " + said.Message()}
	}
	detail := func(name string) string {
		value, _ := url.PathUnescape(strings.Join(trailer.Get(name), ""))
		return value
	}
	wait, _ := strconv.Atoi(detail("agenthub-retry-after-ms"))
	return &Error{
		Code:       said.Code(),
		Message:    said.Message(),
		Field:      detail("agenthub-field"),
		Limit:      detail("agenthub-limit"),
		RetryAfter: time.Duration(wait) * time.Millisecond,
	}
}

// TaskFailedError is returned by [Client.Request] if the task has failed, has expired or was cancelled.
type TaskFailedError struct {
	Result *Result
}

func (e *TaskFailedError) Error() string {
	text := fmt.Sprintf("agenthub: task %s for %s has %s", e.Result.TaskID, e.Result.To, e.Result.Outcome)
	if e.Result.Error != "" {
		text += ": " + e.Result.Error
	}
	return text
}

type permanentError struct{ cause error }

func (e permanentError) Error() string {
	if e.cause == nil {
		return "permanent failure"
	}
	return e.cause.Error()
}

func (e permanentError) Unwrap() error { return e.cause }

// Permanent marks an error that a handler returns: another attempt would fail as well, so there is none.
func Permanent(err error) error { return permanentError{err} }

type laterError struct {
	cause error
	after time.Duration
}

func (e laterError) Error() string {
	if e.cause == nil {
		return "retry in " + e.after.String()
	}
	return e.cause.Error()
}

func (e laterError) Unwrap() error { return e.cause }

// RetryLater marks an error that a handler returns because a model or a site is busy. The task comes again after that
// time, and loses no attempt. 0, as of a missing header, stands for a second.
func RetryLater(after time.Duration, err error) error {
	if after <= 0 {
		after = time.Second
	}
	return laterError{err, after}
}

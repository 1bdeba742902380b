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

// Error is a refusal by the broker. It also works with [status.Code].
type Error struct {
	Code codes.Code
	// Message says what happened, and what to do about it.
	Message string
	// Field is the invalid field, such as task.id, or empty.
	Field string
	// Limit is the exceeded limit, such as limits.taskBytes, or empty.
	Limit string
	// RetryAfter is how long to wait before a retry, or 0 if the broker named no delay.
	RetryAfter time.Duration
}

func (e *Error) Error() string { return "agenthub: " + e.Message }

// GRPCStatus makes an Error work with [status.FromError].
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// temporary reports whether a retry may succeed. An exceeded limit is temporary only if the broker names a delay.
func (e *Error) temporary() bool {
	return e.RetryAfter > 0 || e.Code == codes.Unavailable || e.Code == codes.Aborted || e.Code == codes.DeadlineExceeded
}

// final reports whether the same call would fail in every later attempt of a handler.
func (e *Error) final() bool {
	if e.Code == codes.ResourceExhausted {
		// A tree names the parent if its limit or budget will not make room for the sub-task.
		return e.Field == "task.parent" || e.Limit == "limits.taskBytes"
	}
	return e.Code == codes.InvalidArgument || e.Code == codes.DataLoss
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

// statusError converts the gRPC status of a stream or call.
func statusError(err error, trailer metadata.MD) *Error {
	st := status.Convert(err)
	// A proxy without a backend may answer with HTTP 404. Only a refusal by a broker is permanent.
	if strings.Contains(st.Message(), "HTTP status code") {
		return &Error{Code: codes.Unavailable, Message: "a proxy has answered, not a broker: " + st.Message()}
	}
	detail := func(name string) string {
		value, _ := url.PathUnescape(strings.Join(trailer.Get(name), ""))
		return value
	}
	wait, _ := strconv.Atoi(detail("agenthub-retry-after-ms"))
	return &Error{
		Code:       st.Code(),
		Message:    st.Message(),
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

// Permanent marks a handler's error as not retryable, so that the task is dead-lettered at once. End users get only the
// text of errors.New or fmt.Errorf, up to the first wrapped error: "sold out" for fmt.Errorf("sold out: %w", cause).
func Permanent(err error) error { return permanentError{err} }

type laterError struct {
	cause       error
	after       time.Duration
	holdMailbox bool
}

func (e laterError) Error() string {
	if e.cause == nil {
		return "retry in " + e.after.String()
	}
	return e.cause.Error()
}

func (e laterError) Unwrap() error { return e.cause }

// RetryLater marks a handler's error as temporary, such as a rate limit. The task is requeued for the given time
// without using an attempt. 0, which a missing header may become, means one second.
func RetryLater(after time.Duration, err error) error {
	return laterError{cause: err, after: retryDelay(after)}
}

// HoldMailbox is like [RetryLater], but no other task of the mailbox starts during that time either, on any worker.
func HoldMailbox(after time.Duration, err error) error {
	return laterError{cause: err, after: retryDelay(after), holdMailbox: true}
}

func retryDelay(after time.Duration) time.Duration {
	if after <= 0 {
		return time.Second
	}
	return after
}

// refusalsByIndex returns the refusals of a batch by the position of their item.
func refusalsByIndex(refusals []*pb.Refusal) map[int]*Error {
	byIndex := make(map[int]*Error, len(refusals))
	for _, each := range refusals {
		byIndex[int(each.Index)] = refused(each)
	}
	return byIndex
}

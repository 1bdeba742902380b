package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	pb "agenthub/agenthubv1"
)

// job connects a running task to its lease, for output, steps, progress reports, extensions and sub-tasks.
type job struct {
	client   *Client
	session  *session
	lease    *lease
	delivery *pb.Delivery
	slot     *slot
	span     trace.Span
	options  handlerOptions
	// That of the worker.
	limitedLog *limitedLog
	// Ends when the worker begins to shut down.
	stopping context.Context
	// True until the handler makes a new call, or gets an outcome after which no earlier run has continued.
	isReplaying atomic.Bool

	// The rest is guarded by the lock of the session.
	output  output
	waits   subtaskWaits
	handler scope
	// Nil until the task has events, or the handler makes a call.
	journal  *journal
	recorder recorder
	open     openWaits
	idle     idleWatch
	gate     stepGate
	changes  changeGuard
	// Why the task is held, or empty.
	heldReason string
	// The settlement of a run that restarts because of an outage.
	outage *pb.Released
	// Whether the run has ended, so that the handler must return.
	suspended bool
	// Nil unless the run has ended because it was only waiting. It becomes the settlement.
	suspension *suspension
	// See fail.
	mistake error
	// The number of sub-tasks that are being published, and uploaded.
	publishes, uploads int
	// In a retry: whether each sub-task existed before this attempt, by ID.
	existedBefore map[string]bool
}

// endSteps blocks until the steps of a handler that has returned with err have ended. It returns the settlement if the task
// continues in another run, or else the error of the attempt.
func (j *job) endSteps(err error) (*pb.Settlement, error) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	err = cmp.Or(j.gate.awaitAbortIfBlocked(&j.handler), err)
	j.handler.close(err)
	switch postponement := j.handler.postponementAt(err); {
	case j.isHeld():
		return j.heldSettlement(), nil
	case j.mistake != nil:
		return nil, j.mistake
	case postponement != nil && j.outage == nil:
		return classify(postponement).release(), nil
	case j.suspension != nil:
		return j.session.suspensionSettlement(&pb.Suspension{Idle: j.suspension.idle})
	case j.idle.isRestarting && (j.suspended || err == nil || classify(err).kind == kindSuspend):
		return &pb.Settlement{Verdict: &pb.Settlement_Released{Released: cmp.Or(j.outage, &pb.Released{})}}, nil
	case err != nil && classify(err).kind == kindSuspend:
		j.storeVersion()
	case j.handler.mayBeCompensated && classify(err).kind != kindPermanent && classify(err).kind != kindRetryLater:
		return nil, misuse(fmt.Errorf("the task is not retried, because steps or sub-tasks have followed the error, and may have "+
			"undone earlier work; set retry on the step that has failed: %w", err))
	}
	return nil, err
}

// release returns the settlement for RetryLater.
func (c classification) release() *pb.Settlement {
	released := release(c.after)
	released.GetReleased().HoldMailbox = c.holdMailbox
	return released
}

// fail makes the task fail permanently with its first mistake, whatever the handler returns, and lets no further call start. It
// returns err, which may be nil. The caller holds the lock of the session.
func (j *job) fail(err error) error {
	j.mistake = cmp.Or(j.mistake, err)
	return err
}

// failForResult is fail for a caller without the lock.
func (j *job) failForResult(err error) error {
	if err != nil {
		j.update(func() { j.fail(err) })
	}
	return err
}

// refuse fails the task for a mistake in a call. If an earlier run has made the call, an older SDK may have allowed it, so the
// task is held for corrected code instead. The caller holds the lock of the session.
func (j *job) refuse(wasMade bool, mistake string) error {
	switch {
	case !wasMade:
		return j.fail(misuse(errors.New(mistake)))
	case j.holdsOnChange():
		j.hold(newWarning("held", "%s", mistake))
		return errSuspended
	}
	j.warn(warningOfAcceptance(mistake))
	return nil
}

func (j *job) hasRunningSteps() bool {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	return len(j.handler.running) > 0
}

// heldLease proves the lease in a call outside the session.
func (j *job) heldLease() *pb.HeldLease {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	return &pb.HeldLease{SessionId: j.session.id, Lease: j.lease.id}
}

// finish ends the waits of a handler that has returned. It blocks until the broker has answered all writes and sub-tasks,
// or the lease has ended, and returns the refusal of a write, if any.
func (j *job) finish() *Error {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	// The scope is still open only after a panic or runtime.Goexit.
	j.handler.close(errHandlerReturned)
	o := &j.output
	o.endMatch()
	o.ended = true
	if j.waits.cancel != nil {
		j.waits.cancel(errHandlerReturned)
	}
	// A settlement needs no slot.
	o.withdrawAcquire()
	o.hurry()
	_ = o.await(o.ctx, func() bool { return len(o.writes) == 0 && j.publishes == 0 })
	return o.refusal
}

func (j *job) log() *slog.Logger {
	return slog.New(j.session.log.Handler().WithAttrs(j.logFields()))
}

func (j *job) logFields() []slog.Attr {
	return []slog.Attr{
		slog.String("mailbox", j.lease.attachment.spec.Mailbox), slog.String("task", j.lease.taskID), slog.Any("attempt", j.delivery.Attempt),
	}
}

func (j *job) progress(percent int, message string, data any) {
	payload, contentType, err := encode("progress", data)
	if err != nil {
		j.log().Warn("a progress report is not sent", "error", err)
		return
	}
	update := &pb.ProgressUpdate{
		Lease:       j.lease.id,
		Percent:     uint32(min(max(percent, 0), 100)),
		Message:     strings.ToValidUTF8(message, "\uFFFD"),
		Payload:     payload,
		ContentType: contentType,
	}
	s := j.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if size := len(payload) + len(message); size > s.taskBytes() {
		j.log().Warn("a progress report is too large, and not sent", "bytes", size, "limits.taskBytes", s.taskBytes())
	} else if s.held[string(j.lease.id)] == j.lease {
		s.link.send(&pb.ClientFrame{Progress: []*pb.ProgressUpdate{update}})
	}
}

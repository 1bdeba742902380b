package agenthub

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// tryKey is the context key of a [stepTry].
type tryKey struct{}

// stepTry is what a body can learn from its context.
type stepTry struct {
	idempotencyKey string
	number         int
	isLast         bool
}

// stepRun executes a step without a recorded outcome. The caller of a method holds the lock of the session.
type stepRun struct {
	*scopeCall
	spec *stepCall
	job  *job
	// The number of the current try.
	try int
}

// errTryCancelled means that the context of a step has ended its body.
var errTryCancelled = errors.New("the step was cancelled")

func (r *stepRun) execute() error {
	j := r.job
	if r.checkChange() != nil || !r.awaitStart() {
		return r.cancel()
	}
	tries := j.journal.tries[r.id]
	if _, wasCutOff := j.journal.muting.last.positions[r.id]; !wasCutOff && tries.count == 0 && !tries.wasPostponed {
		r.scope.mute = mute{}
	}
	if !r.spec.Retry.isOn() {
		tries = failedTries{}
	}
	failed := tries.last
	for r.try = tries.count + 1; ; {
		if (failed != nil && !r.awaitDelay(failed)) || !r.awaitRestart(r.scope.outer == nil) || j.awaitBarrier() != nil || r.ctx.Err() != nil {
			return r.cancel()
		}
		record, err := r.runTry()
		switch {
		case err == errTryCancelled:
			_ = j.awaitHold()
			return r.cancel()
		case record == nil:
			return r.pass(err)
		case err == nil:
			return r.deliver(nil)
		}
		// Only a new attempt makes readers discard output, and passes the circuit breaker.
		hasOutput := record.ChunkCount > 0 || j.journal.reader.tentative[r.id] > 0
		if (hasOutput || isPostponed(record)) && (record.Error.Final || record.RetryAfterMs != nil) {
			j.idle.isRestarting = true
			if !r.awaitRestart(true) {
				return r.cancel()
			}
		}
		if record.RetryAfterMs == nil {
			return r.deliver(err)
		}
		failed = record
		if !isPostponed(record) {
			r.try++
		}
	}
}

// awaitRestart blocks until the call ends if the run is about to restart, and then returns false.
func (r *stepRun) awaitRestart(applies bool) bool {
	switch {
	case !applies || !r.job.idle.isRestarting:
		return !r.hasEnded
	case r.scope.within((*scope).isClosed):
		r.abandon()
		return false
	}
	r.isDelayed = true
	r.job.touch()
	return r.await(context.Background(), func() bool { return false })
}

// awaitDelay returns false if the call ends before its next try is due.
func (r *stepRun) awaitDelay(failed *pb.Step) bool {
	j := r.job
	delay := time.Duration(failed.GetRetryAfterMs()) * time.Millisecond
	remaining := j.journal.remainingDelay(failed)
	id := retryWaitID(r.id, j.journal.tries[r.id].ever)
	if delay <= maxLocalDelay || (j.journal.opened[id] == nil && r.outlastsDeadline(remaining)) {
		timer, cancel := context.WithTimeout(r.ctx, remaining)
		defer cancel()
		r.await(timer, func() bool { return false })
		return !r.hasEnded && r.ctx.Err() == nil && j.output.ctx.Err() == nil
	}
	r.isDelayed = true
	defer func() { r.isDelayed = false }()
	if !r.awaitEnd(&pb.WaitOpened{Id: id, Kind: pb.WaitKind_WAIT_KIND_RETRY, DurationMs: proto.Uint64(waitMilliseconds(remaining))}) {
		return false
	}
	r.releaseWait()
	return true
}

// runTry runs the body once, and records its outcome. Without a record, the error is not the step's own.
func (r *stepRun) runTry() (record *pb.Step, err error) {
	j, spec := r.job, r.spec
	if j.mistake != nil {
		return nil, j.mistake
	}
	ctx, cancel := j.callContext(r.ctx, j.output.ctx)
	defer cancel()
	if err := r.reserveCost(ctx); err != nil {
		return nil, err
	}
	if err := j.gate.pass(r.scope); err != nil {
		return nil, r.interrupt(err)
	}
	ctx, stop := spec.limit(ctx, r.id)
	defer stop()
	body := r.newBody(ctx, spec.Retry.isOn())
	j.gate.started(body)
	defer j.gate.ended(body)
	key, limit := j.recorder.header.KeyNamespace, j.session.stepResultBytes()
	j.unlocked(func() {
		ctx, span := startStepSpan(ctx, r.id, spec.name, spec.Key)
		defer span.End()
		try := stepTry{idempotencyKeyOf(j.delivery, r.id, key), r.try, spec.Retry.isLast(r.try)}
		start := time.Now()
		value, bodyErr := r.callBody(context.WithValue(context.WithValue(ctx, scopeKey{}, body), tryKey{}, try), limit)
		var result []byte
		if record, err = r.endBody(body, bodyErr, start); record != nil && err == nil {
			if result, err = spec.roundTrip(value, limit); j.failForResult(err) != nil {
				record = nil
			} else if _, isUpload := value.(uploadedResult); j.client.hooks.OnStepResult != nil && !isUpload {
				j.client.hooks.OnStepResult(j.lease.taskID, spec.name, value, spec.result())
			}
		}
		if fault, ok := bodyErr.(*panicError); ok && record == nil && !isMisuse(err) {
			j.log().Error("a step has panicked", "step", spec.name, "panic", fault.value, "stack", fault.stack)
		}
		if record != nil {
			if record.Cost != nil {
				span.SetAttributes(attribute.Int64("agenthub.step.cost", int64(*record.Cost)))
			}
			if failure, ok := err.(*StepError); ok {
				r.logFailure(record, failure)
			}
			if refusal := r.store(record, result); refusal != nil {
				record, err = nil, refusal
			}
		}
		if err != nil {
			fail(span, err)
		}
	})
	if record == nil && spec.Key != "" && j.mistake != nil {
		j.warn(warningOfUnstored(spec.name))
	}
	return record, err
}

func (r *stepRun) reserveCost(ctx context.Context) (err error) {
	if j := r.job; r.spec.Cost > 0 {
		if err := j.gate.pass(r.scope); err != nil {
			return r.interrupt(err)
		}
		j.unlocked(func() {
			if j.mayLimitCost() {
				err = j.reserveCost(ctx, r.id, r.spec.Cost)
			}
		})
	}
	switch {
	case err == nil:
		return nil
	case r.ctx.Err() != nil:
		return errTryCancelled
	}
	return unrecordedError{err}
}

// callBody runs the body within its timeout. The caller holds no lock.
func (r *stepRun) callBody(ctx context.Context, limit int) (any, error) {
	return r.spec.withinTimeout(ctx, r.id, r.try, func() (value any, err error) {
		inStepBody(func() { value, err = r.spec.callBody(ctx, limit) })
		return value, err
	})
}

// endBody closes the scope of a try whose body has returned with err, and returns its record. It takes the lock.
func (r *stepRun) endBody(body *scope, err error, start time.Time) (*pb.Step, error) {
	j, spec := r.job, r.spec
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	err = cmp.Or(j.gate.awaitAbortIfBlocked(body), err)
	body.close(err)
	r.body = nil
	// A step that a wait has cut off counts its estimate when it ends.
	if body.cost == nil && spec.Cost > 0 && r.interruption == nil {
		// After output, the status may be that of an error inside a stream.
		if body.chunks == 0 && isServiceRefusal(err) {
			body.addCost(0)
		} else {
			j.lease.estimatedCost = *plusCost(&j.lease.estimatedCost, spec.Cost)
			body.addCost(spec.Cost)
		}
	}
	switch err = cmp.Or(body.fault, body.postponementAt(err), err); {
	case r.interruption != nil:
		return nil, r.interruption
	// The caller must not take the error of an inner step for the recorded outcome of this step.
	case j.output.ctx.Err() != nil && errors.As(err, new(*StepError)):
		return nil, context.Cause(j.output.ctx)
	case j.output.ctx.Err() != nil:
		return nil, cmp.Or(err, context.Cause(j.output.ctx))
	case r.scope.within((*scope).hasTimedOut):
		for s := r.scope; s != nil; s = s.outer {
			s.hasLateEffect = s.hasLateEffect || (s.hasTimedOut() && (err == nil || mayComplete(err)))
		}
		return nil, misuse(errStepEnded)
	case err == nil:
	case body.fault == errSuspended:
		return nil, errTryCancelled
	// The error may be a reaction to the mistake.
	case j.mistake != nil:
		return nil, j.mistake
	// After a cancellation, the error may be anything, such as the cause with which a sibling has failed.
	case r.ctx.Err() == context.Canceled, r.ctx.Err() != nil && (spec.Retry.isOn() || r.scope.isCancelled()):
		return nil, errTryCancelled
	}
	record := &pb.Step{
		Id: r.id, Name: spec.name, Key: spec.Key, State: pb.StepState_STEP_STATE_SUCCEEDED, ChunkCount: body.chunks, Cost: body.cost,
		DurationMs: uint32(min(time.Since(start).Milliseconds(), math.MaxUint32)),
	}
	if err == nil {
		return record, nil
	}
	failure, passed := spec.failureOf(err, r.try)
	if failure == nil {
		return nil, passed
	}
	isWorking := body.hasTimedOut() && (body.hasLateEffect || len(body.running) > 0)
	mustNotRepeat := body.mayBeCompensated || isWorking || mayComplete(err)
	if mustNotRepeat {
		failure.Final, failure.Permanent = true, true
	}
	if spec.Retry.isOn() && !failure.Final {
		record.RetryAfterMs = proto.Uint32(milliseconds(spec.Retry.delayAfter(r.try, rand.Float64())))
		if j.client.hooks.SkipsRetryDelays {
			record.RetryAfterMs = proto.Uint32(0)
		}
	}
	record.State, record.Error = pb.StepState_STEP_STATE_FAILED, failure.message()
	record.Error.NeedsConfirmation = body.needsConfirmation
	if !mustNotRepeat {
		r.postpone(record, failure)
	}
	if record.RetryAfterMs != nil && !body.knowsTry.Load() && len(j.journal.calls.byScope[r.id]) > 0 {
		j.writeMarker(r.id, keptMethod)
	}
	return record, failure
}

// store blocks until the record of a try is durable. It takes the lock.
func (r *stepRun) store(record *pb.Step, result []byte) error {
	j := r.job
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	record.Concurrent, record.SleepsBefore = r.isConcurrent, uint32(r.sleepsBefore)
	// Before the write, during which the next try of an enclosing step may begin.
	if r.scope.mayRepeat || record.Error != nil {
		j.journal.extend().addStep(&recordedStep{Step: record, result: result})
		r.noteForNextTry(&pb.StreamEvent{Event: &pb.StreamEvent_Step{Step: record}})
	} else {
		j.journal.extend().number(r.id)
		j.journal.scopeAround(r.id).lastStep = r.id
	}
	return j.output.writeStep(record, result)
}

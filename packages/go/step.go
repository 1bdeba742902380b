package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"time"

	"go.opentelemetry.io/otel/attribute"

	pb "agenthub/agenthubv1"
)

// The size limit of the name and the key of a step, and of the name of an input.
const maxNameBytes = 256

// StepOptions configure [Step]. All of them are optional.
type StepOptions struct {
	// Key identifies the step among those with the same name, such as the ID of a tool call. Set it if goroutines run steps
	// with the same name. At most 256 bytes. Default: the number of earlier calls with this name and without a key.
	Key string
	// Cost estimates what the step costs. It is reserved before the body runs: the step waits for throttles that count cost,
	// and fails if the budget of its tree has no room. [Task.ReportCostContext] in the body replaces the estimate.
	Cost int64
}

// Step runs body, and returns its result when the task's journal has stored it. Later runs of the handler get the stored
// result, without running body again. A step that was cut off, as by a crash, runs again with the same [StepKey].
//
// The result is text, bytes, a [Content] or a JSON-serializable value, of at most the broker's limits.taskBytes. Every
// run gets it decoded from the stored form, the first run too. A result that can't be stored, or decoded into T, fails the
// task permanently, whatever the handler returns.
//
// An error or a panic of body is stored as well, and returned as a [*StepError]. If the handler goes on to another step or
// wait, later runs get the same error. If the error ends the attempt, the step runs again. [RetryLater] and cancellations
// are not stored, and are returned unchanged.
//
// Inside body, pass on the ctx of body: that makes output, cost, sub-tasks and other steps part of this step. The ctx ends
// with the step. Step is safe for concurrent use, and the task is not settled while a step runs, unless its ctx is done.
//
// For a Task that no handler has received, as in a unit test, Step runs body and stores nothing.
func Step[T any](ctx context.Context, task *Task, name string, body func(context.Context) (T, error), options *StepOptions) (T, error) {
	var result, none T
	call := stepCall{
		name:   name,
		body:   func(ctx context.Context) (any, error) { return body(ctx) },
		decode: func(content *pb.Content) error { return decodeValue("result", content, &result) },
	}
	if options != nil {
		call.StepOptions = *options
	}
	if err := call.run(ctx, task); err != nil {
		return none, err
	}
	return result, nil
}

// StepKey returns the idempotency key of the innermost step of ctx, for the services that its body calls. The key has 32
// hex digits, and is the same in every run of the step. Outside a step, it is empty.
func StepKey(ctx context.Context) string {
	key, _ := ctx.Value(idempotencyKey{}).(string)
	return key
}

// idempotencyKey is the context key of [StepKey].
type idempotencyKey struct{}

// stepCall is a call of [Step], without its type.
type stepCall struct {
	StepOptions
	name string
	body func(context.Context) (any, error)
	// Stores the result for the caller. The content is nil if the step has returned no value.
	decode func(*pb.Content) error
}

func (c stepCall) run(ctx context.Context, task *Task) error {
	if err := cmp.Or(checkName("the name of a step", c.name), checkKey(c.Key), checkCost("Cost", c.Cost)); err != nil {
		return misuse(err)
	}
	j := task.job
	if j == nil {
		return c.runWithoutJournal(ctx, task)
	}
	ctx, cancel := j.callContext(ctx, j.output.ctx)
	defer cancel()
	step, err := j.scopeOf(ctx).beginStep(ctx, c.name, c.Key)
	if err != nil {
		return err
	}
	defer step.leave()
	if recorded := j.journal.steps[step.id]; recorded != nil {
		return c.replay(step, recorded)
	}
	return c.execute(ctx, step)
}

// replay passes a step that an earlier run has finished.
func (c stepCall) replay(step *scope, recorded *recordedStep) error {
	j := step.job
	if !j.journal.visible[step.id] {
		for _, chunk := range recorded.chunks {
			repeated := &pb.Content{Value: chunk.Value, ContentType: chunk.ContentType, Step: chunk.Step, Repeated: true}
			if err := step.emit(step.ctx, repeated); err != nil {
				return err
			}
		}
	}
	if recorded.failure != nil {
		return step.fail(stepErrorOf(c.name, recorded.failure))
	}
	return j.failForResult(c.accept(recorded.result))
}

// execute runs the body, and records its outcome.
func (c stepCall) execute(ctx context.Context, step *scope) (err error) {
	j := step.job
	if c.Cost > 0 && j.mayLimitCost() {
		if err := j.reserveCost(ctx, step.id, c.Cost); err != nil {
			return unrecordedError{err}
		}
	}
	ctx, span := startStepSpan(ctx, step.id, c.name, c.Key)
	defer func() {
		if err != nil {
			fail(span, err)
		}
		span.End()
	}()
	start := time.Now()
	ctx = context.WithValue(ctx, scopeKey{}, step)
	value, err := c.callBody(context.WithValue(ctx, idempotencyKey{}, idempotencyKeyOf(j.delivery, step.id)), j)
	record := step.endBody(err, c.Cost)
	record.Name, record.Key = c.name, c.Key
	record.DurationMs = uint32(min(time.Since(start).Milliseconds(), math.MaxUint32))
	if record.Cost != nil {
		span.SetAttributes(attribute.Int64("agenthub.step.cost", int64(*record.Cost)))
	}
	if j.output.ctx.Err() != nil {
		return cmp.Or(err, context.Cause(j.output.ctx))
	}
	if err != nil {
		failure, passed := c.failureOf(ctx, err)
		if failure == nil {
			return passed
		}
		record.State, record.Error = pb.StepState_STEP_STATE_FAILED, failure.message()
		if err := j.output.writeStep(record, nil); err != nil {
			return err
		}
		return step.fail(failure)
	}
	j.session.mu.Lock()
	limit := j.session.taskBytes()
	j.session.mu.Unlock()
	result, err := c.roundTrip(value, limit)
	if err != nil {
		return j.failForResult(err)
	}
	record.State = pb.StepState_STEP_STATE_SUCCEEDED
	return j.output.writeStep(record, result)
}

// callBody turns a panic into an error, because the step may run in a goroutine that the worker does not guard.
func (c stepCall) callBody(ctx context.Context, j *job) (value any, err error) {
	defer func() {
		if recovered := recover(); recovered != nil {
			stack := string(debug.Stack())
			j.log().Error("a step has panicked", "step", c.name, "panic", recovered, "stack", stack)
			err = &panicError{recovered, stack}
		}
	}()
	return c.body(ctx)
}

// failureOf returns the failure to record for an error of the body, or else the error to pass on.
func (c stepCall) failureOf(ctx context.Context, err error) (*StepError, error) {
	kind := classify(err).kind
	_, isUnrecorded := find[unrecordedError](err)
	switch {
	// After a cancellation, the error may be anything, such as the cause with which a sibling has failed.
	case isUnrecorded, ctx.Err() == context.Canceled, kind == kindCancellation, kind == kindRetryLater:
		return nil, err
	case kind == kindSuspend:
		return nil, misuse(errWaitInStep("Suspend"))
	}
	return newStepError(c.name, err, kind == kindPermanent), nil
}

// roundTrip serializes a result of at most limit bytes, and gives the caller what a later run would get.
func (c stepCall) roundTrip(value any, limit int) ([]byte, error) {
	result, err := serializeResult(value)
	if err != nil {
		return nil, misuse(fmt.Errorf("the result of step %q can't be stored: %w", c.name, err))
	}
	if len(result) > limit {
		return nil, misuse(fmt.Errorf("the result of step %q has %d bytes: limits.taskBytes is %d; "+
			"store the data elsewhere, and return a reference", c.name, len(result), limit))
	}
	return result, c.accept(result)
}

// accept decodes a serialized result for the caller.
func (c stepCall) accept(result []byte) error {
	content, err := parseResult(result)
	if err == nil {
		err = c.decode(content)
	}
	if err != nil {
		return misuse(fmt.Errorf("the result of step %q does not fit its type: %w", c.name, err))
	}
	return nil
}

// runWithoutJournal runs the step of a task that no handler has received, with the values and errors of a real one.
func (c stepCall) runWithoutJournal(ctx context.Context, task *Task) error {
	key := hashParts([]string{task.To, task.ID, StepKey(ctx), c.name, c.Key})
	value, err := c.body(context.WithValue(ctx, idempotencyKey{}, key))
	if err == nil {
		_, err = c.roundTrip(value, math.MaxInt)
		return err
	}
	failure, passed := c.failureOf(ctx, err)
	if failure == nil {
		return passed
	}
	return failure
}

func checkName(field, name string) error {
	if name == "" {
		return errors.New("agenthub: " + field + " is empty")
	}
	if len(name) > maxNameBytes {
		return fmt.Errorf("agenthub: %s has %d bytes, but may have at most %d", field, len(name), maxNameBytes)
	}
	return checkText(field, name)
}

func checkKey(key string) error {
	if key == "" {
		return nil
	}
	return checkName("Key", key)
}

package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"runtime/debug"
	"time"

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
	// A try that a service refuses before any output, as with the status 429, costs 0.
	Cost int64
	// Retry tries the body again after an error, with the same [StepKey]. Default: that of [StepDefaults], or 5 tries, but no
	// more than the MaxAttempts of the task. &RetryPolicy{MaxAttempts: -1} turns retry off.
	Retry *RetryPolicy
	// Timeout limits each try, which then fails with the type StepTimeout. That error is final unless the body stops: it
	// must return an error within a second. The time starts again after a suspension.
	// Default: that of [StepDefaults]. Negative: no limit.
	Timeout time.Duration
}

// Step runs body, and returns its result when the task's journal has stored it. Later runs of the handler get the stored
// result, without running body again. A step that was cut off, as by a crash, runs again with the same [StepKey].
//
// The result is text, bytes, a [Content], an [Upload] or a JSON-serializable value, of at most the broker's
// limits.payloadBytes or limits.taskBytes, whichever is larger. Every run gets it decoded from the stored form, the first run
// too. A result that can't be stored, or decoded into T, fails the task permanently, whatever the handler returns. So does one
// that would lose an unexported field, or that its own JSON methods change. If T alone shows that no result can be stored, as a
// channel or an interface with methods does, body is not called.
//
// After an error or a panic, body is tried again; see [RetryPolicy]. The last error is stored as well, and returned as a final
// [*StepError]. If retry is off, the step runs again if its error ends the attempt. [RetryLater] is not stored, and is returned
// unchanged. If body fails after ctx was cancelled, the error is that of ctx, in later runs too. It also wraps the cause of
// ctx, if any.
//
// Inside body, pass on the ctx of body: that makes output, cost, sub-tasks and other steps part of this step, and a ctx
// from outside fails the task. The ctx ends with the step.
//
// Step is safe for concurrent use, and the task is not settled while a step runs, unless its ctx is done.
//
// For a Task that no handler has received, as in a unit test, Step runs body and stores nothing.
func Step[T any](ctx context.Context, task *Task, name string, body func(context.Context) (T, error), options *StepOptions) (T, error) {
	var result, none T
	call := stepCall{
		name:   name,
		body:   func(ctx context.Context) (any, error) { return body(ctx) },
		decode: func(content *pb.Content) error { return decodeValue("result", content, &result) },
		result: func() any { return result },
	}
	if found := findTypeLoss(reflect.TypeFor[T]()); found != nil {
		// The step fails as for any result that can't be stored, but has no effect.
		call.body = func(context.Context) (any, error) { return found, nil }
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
// hex digits, and is the same in every run of the step. Outside a step, it is empty. If a body passes a ctx from outside its
// step, the body ends and the task fails.
func StepKey(ctx context.Context) string {
	return tryOf(ctx, "StepKey").idempotencyKey
}

// stepCall is a call of [Step], without its type.
type stepCall struct {
	StepOptions
	name string
	body func(context.Context) (any, error)
	// Stores the result for the caller. The content is nil if the step has returned no value.
	decode func(*pb.Content) error
	// Returns what decode has stored.
	result func() any
}

func (c *stepCall) run(ctx context.Context, task *Task) error {
	j, tries := task.job, defaultStepAttempts
	if j != nil {
		c.Retry, c.Timeout = cmp.Or(c.Retry, j.options.steps.Retry), cmp.Or(c.Timeout, j.options.steps.Timeout)
		tries = min(tries, cmp.Or(int(j.delivery.Task.GetMaxAttempts()), tries))
	}
	c.Retry = cmp.Or(c.Retry, &RetryPolicy{MaxAttempts: tries})
	if err := cmp.Or(checkName("the name of a step", c.name), checkKey(c.Key), checkCost("Cost", c.Cost), c.Retry.check()); err != nil {
		return misuse(err)
	}
	if j == nil {
		return c.runWithoutJournal(ctx, task)
	}
	return j.call(ctx, callStep, nameOfStep(c.name, c.Key), func(call *scopeCall) error {
		if recorded := j.journal.steps[call.id]; recorded != nil {
			return c.replay(call, recorded)
		}
		return (&stepRun{scopeCall: call, spec: c, job: j}).execute()
	})
}

// replay passes a step that has finished earlier. The caller holds the lock of the session.
func (c *stepCall) replay(call *scopeCall, recorded *recordedStep) (err error) {
	j := call.scope.job
	if call.checkNumbering() != nil {
		return call.cancel()
	}
	// Readers must get all repeated chunks of a step or none, whatever happens to the caller's ctx.
	for _, chunk := range j.journal.reader.missing(recorded) {
		repeated := &pb.Content{Value: chunk.Value, ContentType: chunk.ContentType, Step: chunk.Step, Repeated: true}
		if err := call.scope.emit(j.output.ctx, repeated); err != nil {
			return err
		}
	}
	recorded.chunks = nil
	if recorded.Error != nil {
		failure := stepErrorOf(c.name, recorded.Error)
		failure.Cause = &recordedError{recorded.Error}
		return call.deliver(failure)
	}
	if j.unlocked(func() {
		err = j.failForResult(c.accept(recorded.result, "; an earlier run has stored the result, so "+acceptStored))
	}); err != nil {
		return err
	}
	return call.deliver(nil)
}

// callBody reads a returned upload too, of which a byte more than limit shows that it is too large. It turns a panic
// into an error, because the step may run in a goroutine that the worker does not guard.
func (c *stepCall) callBody(ctx context.Context, limit int) (value any, err error) {
	defer func() {
		if recovered := recover(); recovered != nil {
			value, err = nil, &panicError{recovered, string(debug.Stack())}
		}
	}()
	inMainBranch(func() { value, err = c.body(ctx) })
	defer closeUnsent(value)
	if source, _ := value.(*UploadSource); err == nil && source != nil && source.reader != nil {
		payload, err := io.ReadAll(io.LimitReader(source.reader, int64(limit)+1))
		return uploadedResult{payload, source.contentType}, err
	}
	return value, err
}

// failureOf returns the failure to record for the error of a try, or else the error to pass on.
func (c *stepCall) failureOf(err error, try int) (*StepError, error) {
	kind := classify(err).kind
	_, isUnrecorded := find[unrecordedError](err)
	switch {
	case isUnrecorded, kind == kindRetryLater:
		return nil, err
	case kind == kindSuspend:
		return nil, misuse(errors.New("agenthub: Suspend is not possible inside a step: use Ask, or return from the step first"))
	}
	failure := newStepError(c.name, err)
	failure.Final = failure.Final || mayComplete(err) || c.Retry.isLast(try) || (c.Retry.isOn() && kind == kindPermanent) || c.Retry.diagnose(err).isHopeless
	failure.Permanent = failure.Final || kind == kindPermanent
	return failure, nil
}

// roundTrip serializes a result of at most limit bytes, and gives the caller what a later run would get.
func (c *stepCall) roundTrip(value any, limit int) ([]byte, error) {
	result, err := serializeResult(value)
	if err != nil {
		return nil, misuse(fmt.Errorf("the result of step %q can't be stored: %w", c.name, err))
	}
	if len(result) > limit {
		return nil, misuse(fmt.Errorf("the result of step %q has %d bytes: limits.taskBytes and limits.payloadBytes allow %d; "+
			"store the data elsewhere, and return a reference", c.name, len(result), limit))
	}
	if err := c.accept(result, ""); err != nil {
		return nil, err
	}
	if found := findConversion(result, c.result()); found != nil {
		return nil, misuse(fmt.Errorf("the type of step %q decodes its stored JSON into another value: result%s %w; "+
			"convert values in the body instead of MarshalJSON or UnmarshalJSON", c.name, found.path, found.reason))
	}
	return result, nil
}

// accept decodes a serialized result for the caller. An error ends with the advice.
func (c *stepCall) accept(result []byte, advice string) error {
	content, err := parseResult(result)
	if err == nil {
		err = c.decode(content)
	}
	if err != nil {
		return misuse(fmt.Errorf("the result of step %q does not fit its type: %w%s", c.name, err, advice))
	}
	return nil
}

// runWithoutJournal runs the step of a task that no handler has received, with the values and errors of a real one. Its tries
// have no delays.
func (c *stepCall) runWithoutJournal(ctx context.Context, task *Task) error {
	const limit = math.MaxInt32
	outer, _ := ctx.Value(tryKey{}).(stepTry)
	key := hashParts([]string{task.To, task.ID, outer.idempotencyKey, c.name, c.Key})
	for try := 1; ; try++ {
		limited, stop := c.limit(context.WithValue(ctx, tryKey{}, stepTry{key, try, c.Retry.isLast(try)}), key)
		value, err := c.withinTimeout(limited, key, try, func() (any, error) { return c.callBody(limited, limit) })
		if stop(); err == nil {
			_, err = c.roundTrip(value, limit)
			return err
		}
		if ctx.Err() == context.Canceled || (ctx.Err() != nil && c.Retry.isOn()) {
			return withCause(ctx, ctx.Err())
		}
		if failure, passed := c.failureOf(err, try); failure == nil {
			return passed
		} else if failure.Final || !c.Retry.isOn() {
			return failure
		}
	}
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

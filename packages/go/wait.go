package agenthub

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	pb "agenthub/agenthubv1"
)

const (
	// The longest sleep or timeout.
	maxWait        = 3650 * 24 * time.Hour
	maxSchemaBytes = 32 << 10
)

// ErrAnswerTimeout is returned by [Ask] and [Receive] if no answer has arrived within the timeout. If the handler returns it,
// the task fails permanently, because a retry would get the same timeout.
var ErrAnswerTimeout = errors.New("agenthub: no answer has arrived in time")

// errSuspended ends a handler that has reached a wait.
var errSuspended error = &suspendError{}

var errNoHandler = errors.New("agenthub: only a task that Work has passed to a handler can wait for an answer")

// AskOptions configure [Ask] and [Receive]. All of them are optional.
type AskOptions struct {
	// Timeout is how long the task waits for the answer, at most ten years. Default: no limit. Negative: no time.
	Timeout time.Duration
	// Schema is the JSON Schema of the answer, a JSON object of at most 32 KiB. The broker refuses other answers to the
	// open question, and the console shows a form. Default: derived from the type of the answer.
	Schema json.RawMessage
}

// SleepOptions configure [Task.Sleep]. All of them are optional.
type SleepOptions struct {
	// Key identifies the sleep. Set it if goroutines sleep. Default: the number of earlier sleeps without a key.
	Key string
}

// Ask returns the answer to a question, which has the types and the size limit of a chunk; see [Task.Emit].
//
// If the question has no answer yet, Ask waits for the running steps, and returns an error that the handler should return.
// The task is then suspended, whatever the handler returns, and no worker holds it. After [Client.Answer], the handler runs
// again from its beginning, and Ask returns the answer. A different question is asked anew.
//
// An answer that can't be decoded into T is logged, and the question is asked again. With T any, the answer is a string,
// decoded JSON or bytes. Ask is not possible inside a [Step].
func Ask[T any](ctx context.Context, task *Task, question any, options *AskOptions) (T, error) {
	content, err := encodeContent("question", question)
	if err != nil {
		var none T
		return none, misuse(err)
	}
	return awaitAnswer[T](ctx, task, "Ask", nameOfAsk(content), &pb.Suspension{Question: content}, options)
}

// Receive is like [Ask], but waits for an input with this name; see [AnswerOptions]. That input may arrive before the
// handler waits for it. Each call takes one input.
func Receive[T any](ctx context.Context, task *Task, name string, options *AskOptions) (T, error) {
	if err := checkName("the name of an input", name); err != nil {
		var none T
		return none, misuse(err)
	}
	question := &pb.Content{Value: &pb.Content_Text{Text: `Waiting for the input "` + name + `"`}}
	return awaitAnswer[T](ctx, task, "Receive", nameOfReceive(name), &pb.Suspension{Question: question, InputName: name}, options)
}

// Sleep delays the task for at most ten years, during which no worker holds it. Like [Ask], it first returns an error that
// the handler should return. It returns nil in the run after the delay, or after [Client.Wake].
//
// For a Task that no handler has received, as in a unit test, Sleep returns nil at once.
func (t *Task) Sleep(ctx context.Context, duration time.Duration, options *SleepOptions) error {
	if options == nil {
		options = &SleepOptions{}
	}
	if err := cmp.Or(checkKey(options.Key), checkWait("a sleep", duration)); err != nil {
		return misuse(err)
	}
	if t.job == nil {
		return nil
	}
	ms := waitMilliseconds(duration)
	return t.job.pass(ctx, "Sleep", nameOfSleep(options.Key), &pb.Suspension{SleepMs: &ms}, func(*pb.Input) error { return nil })
}

// awaitAnswer completes the suspension of a call with its options, and returns the recorded answer or suspends the task.
func awaitAnswer[T any](ctx context.Context, task *Task, call string, name stepName, wait *pb.Suspension, options *AskOptions) (T, error) {
	var answer, none T
	if options == nil {
		options = &AskOptions{}
	}
	schema := options.Schema
	if len(schema) == 0 {
		schema = schemaOf(reflect.TypeFor[T]())
	}
	if err := cmp.Or(checkWait("Timeout", options.Timeout), checkSchema(schema)); err != nil {
		return none, misuse(err)
	}
	if task.job == nil {
		return none, errNoHandler
	}
	if err := task.job.session.checkSendable("question", wait.Question); err != nil {
		return none, misuse(err)
	}
	wait.Schema = string(schema)
	if options.Timeout != 0 {
		wait.TimeoutMs = max(waitMilliseconds(options.Timeout), 1)
	}
	timedOut := false
	err := task.job.pass(ctx, call, name, wait, func(input *pb.Input) error {
		if timedOut = input.GetTimedOut(); timedOut {
			return nil
		}
		return decodeAnswer(input.GetContent(), &answer)
	})
	if err != nil {
		return none, err
	}
	if timedOut {
		return none, ErrAnswerTimeout
	}
	return answer, nil
}

// decodeAnswer also refuses a null that the schema of the type does not allow, which encoding/json would ignore.
func decodeAnswer[T any](content *pb.Content, answer *T) error {
	kind := reflect.TypeFor[T]()
	decodesAsNull := isNull(content.GetJson()) || (isNull(content.GetText()) && kind.Kind() != reflect.String)
	if decodesAsNull && schemaOf(kind) != nil && kind.Kind() != reflect.Pointer {
		return fmt.Errorf("null is not a %s", kind)
	}
	return decodeValue("answer", content, answer)
}

// pass returns nil if an earlier run has ended the wait, and accept takes its input. Otherwise it suspends the task.
func (j *job) pass(ctx context.Context, call string, name stepName, wait *pb.Suspension, accept func(*pb.Input) error) error {
	if j.scopeOf(ctx).outer != nil {
		return misuse(errWaitInStep(call))
	}
	s := j.session
	s.mu.Lock()
	id, err := j.handler.begin(ctx, name)
	if j.journal.waits[id].GetTimedOut() {
		j.handler.timeoutID, j.handler.timeoutBegun = id, j.handler.begun
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if input, hasEnded := j.journal.waits[id]; hasEnded {
		if err = accept(input); err == nil {
			return nil
		}
		j.log().Warn("an answer does not fit its type, so the task waits for another one", "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if j.wait == nil {
		wait.Step, j.wait = id, wait
	}
	return j.awaitSuspension(ctx)
}

// awaitSuspension returns errSuspended after the running steps, because an error may make the caller cancel them, as an
// errgroup does. The caller holds the lock of the session.
func (j *job) awaitSuspension(ctx context.Context) error {
	j.handler.awaitSteps(ctx)
	j.suspended = j.suspended || ctx.Err() == nil
	return errSuspended
}

func errWaitInStep(call string) error {
	return fmt.Errorf("agenthub: %s is not possible inside a step, which must finish before the task can wait: "+
		"return from the step first, and use the ctx of the handler", call)
}

func checkWait(what string, duration time.Duration) error {
	if duration > maxWait {
		return fmt.Errorf("agenthub: %s may be at most ten years, but is %s", what, duration)
	}
	return nil
}

func checkSchema(schema json.RawMessage) error {
	var object map[string]json.RawMessage
	switch {
	case len(schema) > maxSchemaBytes:
		return fmt.Errorf("agenthub: the schema of the answer has %d bytes, but may have at most %d", len(schema), maxSchemaBytes)
	case len(schema) > 0 && (json.Unmarshal(schema, &object) != nil || object == nil):
		return errors.New("agenthub: Schema must be a JSON object")
	}
	return checkText("Schema", string(schema))
}

// waitMilliseconds rounds up, so that a wait is never too short.
func waitMilliseconds(duration time.Duration) uint64 {
	return uint64((max(duration, 0) + time.Millisecond - 1).Milliseconds())
}

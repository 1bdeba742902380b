package agenthub

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const maxSchemaBytes = 32 << 10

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
	// Schema is the JSON Schema of the answer, a JSON object of at most 32 KiB. The broker refuses other answers, early
	// ones too, and the console shows a form. Default: derived from the type of the answer.
	Schema json.RawMessage
	// Answerers are those who may answer: "requester", or patterns like the "who" of an access rule, such as group:clerks. A
	// pattern that begins with ! excludes. Nil means whoever has "manage" on the mailbox, or every agent if there is no
	// policy. An empty slice is an error.
	Answerers []string
}

// TakeOptions configure [TakeInputsWithSender]. All of them are optional.
type TakeOptions struct {
	// Answerers are those whose inputs are taken; see [AskOptions].
	Answerers []string
}

// SleepOptions configure [Task.Sleep]. All of them are optional.
type SleepOptions struct {
	// Key identifies the sleep. Set it if goroutines sleep. Default: the number of earlier sleeps without a key.
	Key string
}

// Ask returns the answer to a question, which has the types and the size limit of a chunk; see [Task.Emit].
//
// While steps run in other goroutines, Ask blocks until the answer arrives. When the handler only waits, Ask returns an error
// that the handler should return. The task is then suspended, whatever the handler returns, and it needs no worker. After
// [Client.Answer], the handler runs again from its beginning, and Ask returns the answer. A different question is asked anew.
// The body of an enclosing [Step] runs again as well, except for its inner steps.
//
// The end of ctx withdraws the question, and Ask returns the error of ctx, in later runs too. A suspension would lose a deadline
// of ctx, so the task fails if the wait may outlast one: use the Timeout option.
//
// An answer that can't be decoded into T is a warning, and the question is asked again. With T any, the answer is a string,
// decoded JSON or bytes.
func Ask[T any](ctx context.Context, task *Task, question any, options *AskOptions) (T, error) {
	answer, err := AskWithSender[T](ctx, task, question, options)
	return answer.Value, err
}

// AskWithSender is like [Ask], and also returns who has answered, and when.
func AskWithSender[T any](ctx context.Context, task *Task, question any, options *AskOptions) (Answered[T], error) {
	question = sanitizedContent(question)
	content, err := encodeContent("question", question)
	if err != nil {
		return Answered[T]{}, misuse(err)
	}
	name := nameOfAsk(content)
	if encoded := jsonForID(question); encoded != nil {
		name = nameOfAsk(&pb.Content{Value: &pb.Content_Json{Json: string(encoded)}})
	}
	return awaitAnswer[T](ctx, task, name, &pb.WaitOpened{Kind: pb.WaitKind_WAIT_KIND_ASK, Question: content}, options)
}

// Receive is like [Ask], but waits for an input with this name; see [AnswerOptions]. That input may arrive before the
// handler waits for it. Each call takes one input.
func Receive[T any](ctx context.Context, task *Task, name string, options *AskOptions) (T, error) {
	answer, err := ReceiveWithSender[T](ctx, task, name, options)
	return answer.Value, err
}

// ReceiveWithSender is like [Receive], and also returns who has answered, and when.
func ReceiveWithSender[T any](ctx context.Context, task *Task, name string, options *AskOptions) (Answered[T], error) {
	if err := checkName("the name of an input", name); err != nil {
		return Answered[T]{}, misuse(err)
	}
	question := &pb.Content{Value: &pb.Content_Text{Text: `Waiting for the input "` + name + `"`}}
	wait := &pb.WaitOpened{Kind: pb.WaitKind_WAIT_KIND_RECEIVE, Question: question, InputName: name}
	return awaitAnswer[T](ctx, task, nameOfReceive(name), wait, options)
}

// TakeInputs returns the inputs with this name that have arrived and that no call has taken, oldest first. It never suspends
// the task, and later runs get the same list. An input that can't be decoded into T is skipped with a warning.
//
// For a Task that no handler has received, as in a unit test, the list is empty.
func TakeInputs[T any](ctx context.Context, task *Task, name string) ([]T, error) {
	taken, err := TakeInputsWithSender[T](ctx, task, name, nil)
	var values []T
	for _, each := range taken {
		values = append(values, each.Value)
	}
	return values, err
}

// TakeInputsWithSender is like [TakeInputs], but can restrict the senders, and also returns them.
func TakeInputsWithSender[T any](ctx context.Context, task *Task, name string, options *TakeOptions) ([]Answered[T], error) {
	if options == nil {
		options = &TakeOptions{}
	}
	if err := cmp.Or(checkName("the name of an input", name), checkAnswerers(options.Answerers)); err != nil {
		return nil, misuse(err)
	}
	if task.job == nil {
		return nil, nil
	}
	var taken []Answered[T]
	wait := &pb.WaitOpened{Kind: pb.WaitKind_WAIT_KIND_TAKE, InputName: name, Answerers: slices.Clone(options.Answerers)}
	wait.Schema = string(schemaOf(reflect.TypeFor[T]()))
	err := task.job.await(ctx, nameOfTake(name), wait, func(inputs []*pb.Input) error {
		for _, input := range inputs {
			var value T
			if err := decodeOrWarn(task.job, input, nil, &value); err != nil {
				task.job.log().Warn("an input does not fit its type, and is skipped", "name", name, "error", err)
				continue
			}
			taken = append(taken, answeredOf(value, input))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return taken, nil
}

// Sleep returns nil after a delay of at most ten years, or after [Client.Wake]. Like [Ask], it returns an error that the
// handler should return if the task is suspended meanwhile.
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
	wait := &pb.WaitOpened{Kind: pb.WaitKind_WAIT_KIND_SLEEP, DurationMs: proto.Uint64(waitMilliseconds(duration))}
	return t.job.await(ctx, nameOfSleep(options.Key), wait, func([]*pb.Input) error { return nil })
}

// awaitAnswer completes a wait with its options, and returns its answer.
func awaitAnswer[T any](ctx context.Context, task *Task, name stepName, wait *pb.WaitOpened, options *AskOptions) (Answered[T], error) {
	var answer, none Answered[T]
	if options == nil {
		options = &AskOptions{}
	}
	schema := options.Schema
	if len(schema) == 0 {
		schema = schemaOf(reflect.TypeFor[T]())
	}
	if err := cmp.Or(checkWait("Timeout", options.Timeout), checkAnswerers(options.Answerers), checkSchema(schema)); err != nil {
		return none, misuse(err)
	}
	if task.job == nil {
		return none, errNoHandler
	}
	if err := task.job.session.checkSendable("question", wait.Question); err != nil {
		return none, misuse(err)
	}
	wait.Schema = string(schema)
	wait.Answerers = slices.Clone(options.Answerers)
	if options.Timeout != 0 {
		wait.DurationMs = proto.Uint64(waitMilliseconds(options.Timeout))
	}
	err := task.job.await(ctx, name, wait, func(inputs []*pb.Input) error {
		// A refused answer may have set some fields.
		answer = answeredOf(none.Value, inputs[0])
		return decodeOrWarn(task.job, inputs[0], options.Schema, &answer.Value)
	})
	if err != nil {
		return none, err
	}
	return answer, nil
}

// decodeOrWarn records a warning if the type refuses the input. It takes the lock.
func decodeOrWarn[T any](j *job, input *pb.Input, customSchema json.RawMessage, value *T) error {
	err := decodeChecked(input.GetContent(), customSchema, value)
	if err != nil {
		j.update(func() { j.warn(warningOfInput(input, reflect.TypeFor[T](), err)) })
	}
	return err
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

// await returns nil when the wait has ended, and accept has taken its inputs.
func (j *job) await(ctx context.Context, name stepName, wait *pb.WaitOpened, accept acceptInputs) error {
	return j.call(ctx, callWait, name, func(c *scopeCall) error {
		// A journal of replay version 1 may have the answer to such a schema.
		if err := checkKeywords(wait.Schema); err != nil && !c.isRecorded {
			return misuse(err)
		}
		duration := maxWait
		if wait.DurationMs != nil || wait.Kind == pb.WaitKind_WAIT_KIND_TAKE {
			duration = time.Duration(wait.GetDurationMs()) * time.Millisecond
		}
		// In a later run, less time remains until a fixed deadline, so only a new wait is checked.
		if ctx.Err() == nil && !c.isKnown && c.outlastsDeadline(duration) {
			return c.refuse(false, describeCall(name)+" may outlast the deadline of its ctx, which does not apply while the "+
				"task is suspended; pass a ctx without a deadline, and limit the wait with AskOptions.Timeout or a race with Sleep")
		}
		defer c.traceWait()
		return c.wait(wait, accept)
	})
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

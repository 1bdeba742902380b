// The driver of the Go SDK. ../protocol.ts describes what it does. It is built in the module of packages/go.
package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"agenthub"
)

type object = map[string]any

type call struct {
	Call      int
	Agent, Op string
	Args      struct {
		Address, Namespace, Mailbox, ID, Name string
		OnBehalfOf, InputID, Text             string
		Concurrency, PageSize                 int
		After, Limit, Question                int
		Content                               contentSpec
		Answers                               map[string]contentSpec
		TimeoutMs                             time.Duration
		States                                []string
		Task                                  taskSpec
		Tasks                                 []taskSpec
		Selector                              erasureSpec
		DryRun, ChecksInput                   bool
		Until                                 string
		OnChange                              agenthub.OnChange
		Retry                                 *bool
	}
}

type erasureSpec struct {
	Task      *struct{ Mailbox, ID string }
	ContextID *string
	Header    *struct{ Name, Value string }
}

type taskSpec struct {
	Mailbox, ID, BadValue string
	FairnessKey           string
	SerialKey             string
	Steps                 json.RawMessage
	KeepResult, Retain    bool
	MaxRunMs, TTLMs       time.Duration
	Cost, Budget          int64
	MaxAttempts           int
}

type step struct {
	Do, Text, BadValue string
	Task               taskSpec
	Key                string
	Forward            bool
	Tasks              []taskSpec
	Error              *errorSpec
	Value              any
	Chunks             []contentSpec
	Question, State    contentSpec
	IgnoreError        bool
	Attempt, Inputs    *int
	Steps, Undo        []step
	Name, Type         string
	Cost               int64
	Ms, TimeoutMs      time.Duration
	OutageMs           *time.Duration
	Boolean            bool
	Wait               string
	Answerers          []string
	InheritFairnessKey any
	Answers            map[string]contentSpec
	Branches           [][]step
}

// contentSpec has one of the keys text, json and hex.
type contentSpec map[string]any

type errorSpec struct {
	Kind, Message string
	Ms            time.Duration
	Cause         *errorSpec
	Members       []*errorSpec
}

// QuotaError is an error type of the application.
type QuotaError struct {
	message string
	cause   error
}

func (e *QuotaError) Error() string { return e.message }
func (e *QuotaError) Unwrap() error { return e.cause }

var (
	// Clients and timeouts by agent, functions that stop a worker by mailbox, and channels by the name of their gate.
	clients, timeouts, workers, gates sync.Map

	outputLock sync.Mutex
	states     = map[string]agenthub.TaskState{
		"queued": agenthub.StateQueued, "suspended": agenthub.StateSuspended, "dead": agenthub.StateDead,
		"succeeded": agenthub.StateSucceeded, "failed": agenthub.StateFailed,
	}
	stages     = map[string]agenthub.ErasureStage{"started": agenthub.UntilStarted, "done": agenthub.UntilDone}
	duplicates = map[agenthub.Duplicate]any{agenthub.DuplicateNo: false, agenthub.DuplicateYes: true}
)

func main() {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c call
		if err := input.Decode(&c); err != nil {
			panic(err)
		}
		go func() {
			if value, err := run(context.Background(), c); err != nil {
				write(object{"call": c.Call, "error": err.Error()})
			} else {
				write(object{"call": c.Call, "value": value})
			}
		}()
	}
}

func run(ctx context.Context, c call) (any, error) {
	args := c.Args
	stored, _ := clients.Load(c.Agent)
	client, _ := stored.(*agenthub.Client)
	if timeout, ok := timeouts.Load(c.Agent); ok && (c.Op == "publish" || c.Op == "request") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout.(time.Duration))
		defer cancel()
	}
	switch c.Op {
	case "connect":
		if args.TimeoutMs > 0 {
			timeouts.Store(c.Agent, args.TimeoutMs*time.Millisecond)
		}
		client, err := agenthub.Connect(ctx, args.Address, &agenthub.Options{Agent: c.Agent, Namespace: args.Namespace})
		clients.Store(c.Agent, client)
		return nil, err
	case "close":
		return nil, client.Close()
	case "work":
		ctx, cancel := context.WithCancel(ctx)
		stopped := make(chan error)
		options := &agenthub.WorkOptions{Concurrency: args.Concurrency}
		if args.OnChange != "" {
			options.OnChange = args.OnChange
		}
		if args.Retry != nil && !*args.Retry {
			options.Steps.Retry = &agenthub.RetryPolicy{MaxAttempts: -1}
		}
		go func() { stopped <- client.Work(ctx, args.Mailbox, handler(client, c.Agent, args.ChecksInput), options) }()
		workers.Store(args.Mailbox, func() error {
			cancel()
			return <-stopped
		})
		return nil, nil
	case "stop":
		stop, _ := workers.Load(args.Mailbox)
		return nil, stop.(func() error)()
	case "publish":
		receipt, err := client.Publish(ctx, args.Task.input())
		return duplicates[receipt.Duplicate], err
	case "publishBatch":
		var inputs []agenthub.TaskInput
		for _, task := range args.Tasks {
			inputs = append(inputs, task.input())
		}
		receipts, err := client.PublishBatch(ctx, inputs)
		var answers []any
		for _, receipt := range receipts {
			answers = append(answers, duplicates[receipt.Duplicate])
		}
		return answers, err
	case "request":
		return request(ctx, client, c.Agent, args.Task, args.Answers)
	case "stream":
		stream, err := client.Stream(ctx, args.Task.input())
		if err != nil {
			return nil, err
		}
		return read(ctx, stream, c.Agent, 0)
	case "events":
		return read(ctx, client.Events(args.Mailbox, args.ID, args.After), c.Agent, args.Limit)
	case "answer":
		options := &agenthub.AnswerOptions{ID: args.InputID, Question: args.Question, Name: args.Name, OnBehalfOf: args.OnBehalfOf}
		receipt, err := client.Answer(ctx, args.Mailbox, args.ID, args.Content.value(), options)
		return receipt.Duplicate, err
	case "wake":
		return nil, client.Wake(ctx, args.Mailbox, args.ID)
	case "steps":
		steps, err := client.Steps(ctx, args.Mailbox, args.ID)
		summaries := []object{}
		for _, each := range steps {
			summaries = append(summaries, stepSummaryOf(each))
		}
		return summaries, err
	case "getQuestion":
		info, err := client.GetTask(ctx, args.Mailbox, args.ID, nil)
		if err != nil || info.Question == nil {
			return nil, unlessNotFound(err)
		}
		return object{"number": info.Question.Number, "content": specOf(info.Question.Content)}, nil
	case "getRecord":
		info, err := client.GetTask(ctx, args.Mailbox, args.ID, &agenthub.GetTaskOptions{IncludeHistory: true})
		if err != nil || info.Record == nil {
			return nil, unlessNotFound(err)
		}
		return recordSummaryOf(info.Record), nil
	case "search":
		query := agenthub.SearchQuery{Mailbox: args.Mailbox, States: statesOf(args.States), Text: args.Text, PageSize: args.PageSize}
		records := []object{}
		for record, err := range client.Search(query).All(ctx) {
			if err != nil {
				return nil, err
			}
			records = append(records, recordSummaryOf(record))
		}
		return records, nil
	case "erase":
		options := &agenthub.EraseOptions{DryRun: args.DryRun, Until: stages[args.Until]}
		erasure, err := client.Erase(ctx, selectorOf(args.Selector), options)
		return erasureSummaryOf(erasure), err
	case "waitForErasure":
		erasure, err := client.WaitForErasure(ctx, args.ID, agenthub.UntilDone)
		return erasureSummaryOf(erasure), err
	case "getErasure":
		erasure, err := client.GetErasure(ctx, args.ID)
		return erasureSummaryOf(erasure), unlessNotFound(err)
	case "listErasures":
		erasures, err := client.ListErasures(ctx)
		summaries := []object{}
		for _, erasure := range erasures {
			summaries = append(summaries, erasureSummaryOf(erasure))
		}
		return summaries, err
	case "cancel":
		return client.Cancel(ctx, args.Mailbox, args.ID)
	case "getTask":
		info, err := client.GetTask(ctx, args.Mailbox, args.ID, nil)
		if err != nil {
			return nil, unlessNotFound(err)
		}
		return summaryOf(info), nil
	case "listTasks":
		query := agenthub.TaskQuery{Mailbox: args.Mailbox, States: statesOf(args.States), PageSize: args.PageSize}
		tasks := []object{}
		for info, err := range client.ListTasks(ctx, query) {
			if err != nil {
				return nil, err
			}
			tasks = append(tasks, summaryOf(info))
		}
		return tasks, nil
	case "listAgents":
		agents := []string{}
		for info, err := range client.ListAgents(ctx, "") {
			if err != nil {
				return nil, err
			}
			if info.Mailbox == args.Mailbox {
				agents = append(agents, info.Agent)
			}
		}
		return agents, nil
	case "openGate":
		close(gate(args.Name))
		return nil, nil
	}
	return nil, fmt.Errorf("unknown operation %q", c.Op)
}

func restricted(ctx context.Context, task *agenthub.Task, wait, name string, answerers []string) ([]agenthub.Answered[any], error) {
	if list := os.Getenv("ANSWERERS"); list != "" {
		if err := json.Unmarshal([]byte(list), &answerers); err != nil {
			return nil, err
		}
	}
	switch wait {
	case "ask":
		answer, err := agenthub.AskWithSender[any](ctx, task, name, &agenthub.AskOptions{Answerers: answerers})
		return []agenthub.Answered[any]{answer}, err
	case "receive":
		answer, err := agenthub.ReceiveWithSender[any](ctx, task, name, &agenthub.AskOptions{Answerers: answerers})
		return []agenthub.Answered[any]{answer}, err
	}
	return agenthub.TakeInputsWithSender[any](ctx, task, name, &agenthub.TakeOptions{Answerers: answerers})
}

func request(ctx context.Context, client *agenthub.Client, agent string, task taskSpec, answers map[string]contentSpec) (any, error) {
	progress := []string{}
	options := agenthub.RequestOptions{OnQuestion: answerer(agent, answers), OnProgress: func(report agenthub.Progress) {
		progress = append(progress, report.Message)
		write(object{"event": agent + ": " + report.Message})
	}}
	result, err := client.RequestWithOptions(ctx, task.input(), options)
	if failed := (*agenthub.TaskFailedError)(nil); errors.As(err, &failed) {
		result = failed.Result
	} else if err != nil {
		return nil, err
	}
	return object{
		"outcome": result.Outcome.String(), "executor": result.Executor, "attempts": result.Attempts,
		"error": result.Error, "value": decoded(result), "progress": progress,
	}, nil
}

// answerer returns nil if there are no answers.
func answerer(agent string, answers map[string]contentSpec) agenthub.QuestionHandler {
	if answers == nil {
		return nil
	}
	return func(_ context.Context, question agenthub.Question) (any, error) {
		write(object{"event": agent + ": " + question.Text()})
		if answer, ok := answers[question.Text()]; ok {
			return answer.value(), nil
		}
		return nil, &QuotaError{message: "no answer"}
	}
}

// read reads a stream to its end or, if limit is not 0, until it has that many events.
func read(ctx context.Context, stream *agenthub.Stream, agent string, limit int) (any, error) {
	events := []object{}
	for event, err := range stream.All(ctx) {
		if err != nil {
			return nil, err
		}
		write(object{"event": fmt.Sprintf("%s: event %d", agent, event.Number)})
		if events = append(events, eventSummaryOf(event)); len(events) == limit {
			break
		}
	}
	return object{"events": events, "text": stream.Text()}, nil
}

func handler(client *agenthub.Client, agent string, checksInput bool) agenthub.Handler {
	return func(ctx context.Context, task *agenthub.Task) (any, error) {
		if checksInput {
			if err := task.Decode(&checkedInput{task.To}); err != nil {
				return nil, err
			}
		}
		var steps []step
		if err := task.Decode(&steps); err != nil {
			return nil, err
		}
		return interpreter{client, agent, task}.run(ctx, steps)
	}
}

// interpreter runs the instructions of one delivery.
type interpreter struct {
	client *agenthub.Client
	agent  string
	task   *agenthub.Task
}

// run runs a list: a handler, the body of a step, or a branch.
func (in interpreter) run(ctx context.Context, steps []step) (any, error) {
	task, notes := in.task, []any{}
	note := func(value any, err error) error {
		notes = append(notes, value)
		return err
	}
	for _, step := range applicable(steps, task) {
		var err error
		switch step.Do {
		case "output":
			if err = emitAll(ctx, task, step.Chunks); step.IgnoreError {
				err = nil
			}
		case "save":
			err = task.Save(ctx, step.State.value())
		case "suspend":
			if len(task.Inputs) <= *step.Inputs {
				err = agenthub.SuspendWithOptions(step.Question.value(), step.State.value(), agenthub.SuspendOptions{Answerers: step.Answerers})
			}
		case "returnContinuation":
			return continuationOf(task), nil
		case "progress":
			task.Progress(50, step.Text, nil)
		case "emit":
			write(object{"event": step.Text})
		case "awaitGate":
			<-gate(step.Text)
		case "fetch":
			err = fetch(step.Text)
		case "awaitAbort":
			<-ctx.Done()
		case "expireAtGate":
			go func() {
				<-gate(step.Text)
				task.Extend(time.Millisecond)
			}()
		case "request":
			err = requestAll(ctx, in.client, step.Tasks)
		case "delegate":
			options := &agenthub.SubtaskOptions{
				Key: step.Key, OnQuestion: answerer(in.agent, step.Answers),
				InheritFairnessKey: step.InheritFairnessKey,
			}
			result, err := task.Request(ctx, step.Task.input(), options)
			if err != nil {
				return nil, &QuotaError{"no sub-task", err}
			}
			if step.Forward {
				return result, nil
			}
			notes = append(notes, result.TaskID)
		case "step":
			err = note(in.step(ctx, step))
		case "inEndedStep":
			err = note(in.inEndedStep(ctx, step.Steps))
		case "parallel":
			err = note(in.parallel(ctx, step.Branches))
		case "compensate":
			if err = note(in.run(ctx, step.Steps)); errors.As(err, new(*agenthub.StepError)) {
				_, undoErr := in.run(ctx, step.Undo)
				err = cmp.Or(undoErr, err)
			}
		case "try":
			err = note(in.try(ctx, step.Steps))
		case "ask":
			options := &agenthub.AskOptions{Timeout: step.TimeoutMs * time.Millisecond}
			if step.Boolean {
				err = note(agenthub.Ask[bool](ctx, task, step.Text, options))
			} else if step.Type == "slot" {
				err = note(agenthub.Ask[slot](ctx, task, step.Text, options))
			} else {
				err = note(agenthub.Ask[any](ctx, task, step.Text, options))
			}
		case "restricted":
			var answers []agenthub.Answered[any]
			answers, err = restricted(ctx, task, step.Wait, step.Name, step.Answerers)
			for _, each := range answers {
				notes = append(notes, []any{each.Value, each.AnsweredBy, each.OnBehalfOf, each.At.UnixMilli()})
			}
		case "receive":
			err = note(agenthub.Receive[any](ctx, task, step.Name, &agenthub.AskOptions{Timeout: step.TimeoutMs * time.Millisecond}))
		case "sleep":
			err = task.Sleep(ctx, step.Ms*time.Millisecond, &agenthub.SleepOptions{Key: step.Key})
		case "reportCost":
			err = task.ReportCostContext(ctx, step.Cost)
		case "noteKey":
			notes = append(notes, agenthub.StepKey(ctx))
		case "throw":
			err = step.Error.build()
		case "crash":
			explode()
		case "return":
			return step.Value, nil
		case "returnNotes":
			return notes, nil
		case "returnBadValue":
			return valueOf(step.BadValue), nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (s step) retry() *agenthub.RetryPolicy {
	if s.OutageMs == nil {
		return nil
	}
	outage := cmp.Or(*s.OutageMs*time.Millisecond, agenthub.OutageRetry().Outage)
	return &agenthub.RetryPolicy{MaxAttempts: 2, Backoff: time.Millisecond, Outage: outage}
}

type statusError struct{ *http.Response }

func (e statusError) Error() string { return e.Status }

func fetch(url string) error {
	response, err := http.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return statusError{response}
	}
	_, err = io.ReadAll(response.Body)
	return err
}

func (in interpreter) parallel(ctx context.Context, branches [][]step) (any, error) {
	values, errs := make([]any, len(branches)), make([]error, len(branches))
	var running sync.WaitGroup
	for i, branch := range branches {
		running.Go(func() { values[i], errs[i] = in.run(ctx, branch) })
	}
	running.Wait()
	return values, cmp.Or(errs...)
}

func (in interpreter) inEndedStep(ctx context.Context, steps []step) (any, error) {
	var ended context.Context
	keep := func(ctx context.Context) (any, error) {
		ended = ctx
		return nil, nil
	}
	if _, err := agenthub.Step(ctx, in.task, "ended", keep, nil); err != nil {
		return nil, err
	}
	value, err := in.run(ended, steps)
	if status.Code(err) == codes.FailedPrecondition {
		return "precondition", nil
	}
	return value, err
}

func (in interpreter) try(ctx context.Context, steps []step) (any, error) {
	value, err := in.run(ctx, steps)
	if failed := (*agenthub.StepError)(nil); errors.As(err, &failed) {
		return object{"step": failed.Step, "message": failed.Message}, nil
	}
	if errors.Is(err, agenthub.ErrAnswerTimeout) {
		return "timeout", nil
	}
	return value, err
}

func (in interpreter) step(ctx context.Context, step step) (any, error) {
	switch step.Type {
	case "slot":
		return typedStep(ctx, in, step, func(value any) slot { return slot(value.(string)) })
	case "price":
		return typedStep(ctx, in, step, func(value any) price { return price{euros(value.(object)["amount"].(float64))} })
	}
	return typedStep(ctx, in, step, func(value any) any { return value })
}

func typedStep[T any](ctx context.Context, in interpreter, step step, convert func(any) T) (any, error) {
	body := func(ctx context.Context) (T, error) {
		value, err := in.run(ctx, step.Steps)
		return convert(value), err
	}
	return agenthub.Step(ctx, in.task, step.Name, body, &agenthub.StepOptions{Key: step.Key, Cost: step.Cost, Retry: step.retry()})
}

type slot string

func (s *slot) UnmarshalJSON(data []byte) error {
	return cmp.Or(json.Unmarshal(data, (*string)(s)), unlessTaken(string(*s)))
}

type checkedInput struct{ mailbox string }

func (c *checkedInput) UnmarshalJSON([]byte) error { return unlessTaken(c.mailbox) }

func unlessTaken(slot string) error {
	select {
	case <-gate(slot):
		return errors.New("is taken")
	default:
		return nil
	}
}

type price struct {
	Amount euros `json:"amount"`
}

type euros float64

func (e *euros) UnmarshalJSON(cents []byte) error {
	err := json.Unmarshal(cents, (*float64)(e))
	*e /= 100
	return err
}

// applicable replaces each "when" step with its steps if it matches the task, and drops it otherwise.
func applicable(steps []step, task *agenthub.Task) (flat []step) {
	matches := func(want *int, got int) bool { return want == nil || *want == got }
	for _, step := range steps {
		if step.Do != "when" {
			flat = append(flat, step)
		} else if matches(step.Attempt, task.Attempt) && matches(step.Inputs, len(task.Inputs)) {
			flat = append(flat, applicable(step.Steps, task)...)
		}
	}
	return flat
}

func emitAll(ctx context.Context, task *agenthub.Task, chunks []contentSpec) error {
	for _, chunk := range chunks {
		if err := task.Emit(ctx, chunk.value()); err != nil {
			return err
		}
	}
	return nil
}

func requestAll(ctx context.Context, client *agenthub.Client, tasks []taskSpec) error {
	errs := make([]error, len(tasks))
	var requests sync.WaitGroup
	for i, task := range tasks {
		requests.Go(func() { _, errs[i] = client.Request(ctx, task.input(), nil) })
	}
	requests.Wait()
	return errors.Join(errs...)
}

func explode() { panic(&QuotaError{message: "crashed"}) }

func (spec *errorSpec) build() error {
	if spec == nil {
		return nil
	}
	cause, plain := spec.Cause.build(), errors.New(spec.Message)
	if cause != nil {
		plain = fmt.Errorf("%s: %w", spec.Message, cause)
	}
	switch spec.Kind {
	case "permanent":
		return agenthub.Permanent(plain)
	case "later":
		return agenthub.RetryLater(spec.Ms*time.Millisecond, plain)
	case "group":
		var members []error
		for _, member := range spec.Members {
			members = append(members, member.build())
		}
		return errors.Join(members...)
	case "cancellation":
		return context.Canceled
	}
	return &QuotaError{spec.Message, cause}
}

func (spec taskSpec) input() agenthub.TaskInput {
	input := agenthub.TaskInput{
		To: spec.Mailbox, ID: spec.ID, Payload: spec.Steps, FairnessKey: spec.FairnessKey, SerialKey: spec.SerialKey,
		Retain: spec.Retain, TTL: spec.TTLMs * time.Millisecond, Cost: spec.Cost, Budget: spec.Budget,
		KeepResult: spec.KeepResult, MaxRun: spec.MaxRunMs * time.Millisecond, MaxAttempts: spec.MaxAttempts,
	}
	if spec.BadValue != "" {
		input.Payload = valueOf(spec.BadValue)
	}
	return input
}

func valueOf(bad string) object {
	value := object{}
	score := object{"nan": math.NaN(), "invalid-text": "\xff", "cycle": value}[bad]
	value["items"] = []object{{"score": 1}, {"score": score}}
	return value
}

func summaryOf(info *agenthub.TaskInfo) object {
	return object{
		"id": info.ID, "state": info.State.String(), "executor": info.Executor,
		"deadError": info.DeadError, "deadStack": info.DeadStack,
	}
}

func eventSummaryOf(event agenthub.Event) object {
	summary := object{"number": event.Number, "kind": camelCase(event.Kind)}
	switch event.Kind {
	case agenthub.EventAttempt:
		summary["attempt"] = event.Attempt
	case agenthub.EventEnd:
		summary["outcome"], summary["error"] = event.Result.Outcome.String(), event.Result.Error
		summary["value"], summary["incomplete"] = decoded(event.Result), event.Incomplete
	case agenthub.EventStep:
		summary["name"], summary["state"] = event.Step.Name, camelCase(event.Step.State)
	case agenthub.EventWait, agenthub.EventSubtaskQuestionClosed:
	case agenthub.EventSubtaskQuestion:
		summary["content"], summary["mailbox"] = specOf(event.Content), event.Question.SubtaskMailbox
	case agenthub.EventQuestion:
		summary["content"] = specOf(event.Content)
		setUnlessZero(summary, "inputName", event.Question.InputName)
		if event.Question.Schema != nil {
			summary["schema"] = event.Question.Schema
		}
	default:
		summary["content"] = specOf(event.Content)
		setUnlessZero(summary, "step", event.StepID)
		setUnlessZero(summary, "repeated", event.Repeated)
		setUnlessZero(summary, "name", event.InputName)
		setUnlessZero(summary, "timedOut", event.TimedOut)
	}
	return summary
}

func stepSummaryOf(info agenthub.StepInfo) object {
	summary := object{"id": info.ID, "kind": info.Kind.String(), "name": info.Name, "state": camelCase(info.State), "cost": nil, "result": nil}
	if info.HasCost {
		summary["cost"] = info.Cost
	}
	if info.Result != nil {
		summary["result"] = specOf(*info.Result)
	}
	return summary
}

func setUnlessZero[T comparable](summary object, name string, value T) {
	if value != *new(T) {
		summary[name] = value
	}
}

// camelCase converts a name such as early-input.
func camelCase(name fmt.Stringer) string {
	words := strings.Split(name.String(), "-")
	for i, word := range words[1:] {
		words[i+1] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, "")
}

func recordSummaryOf(record *agenthub.TaskRecord) object {
	result := record.Result
	return object{
		"id": record.Task.ID, "outcome": result.Outcome.String(), "executor": result.Executor,
		"attempts": result.Attempts, "value": decoded(result),
	}
}

func continuationOf(task *agenthub.Task) object {
	var state contentSpec
	if task.State != nil {
		state = specOf(*task.State)
	}
	inputs := []contentSpec{}
	for _, input := range task.Inputs {
		inputs = append(inputs, specOf(input.Content))
	}
	return object{"state": state, "inputs": inputs}
}

// value returns nil for a spec that was omitted.
func (spec contentSpec) value() any {
	if digits, ok := spec["hex"].(string); ok {
		return must(hex.DecodeString(digits))
	}
	if value, ok := spec["json"]; ok {
		// A string would be sent as text.
		return json.RawMessage(must(json.Marshal(value)))
	}
	return spec["text"]
}

func specOf(content agenthub.Content) contentSpec {
	switch content.ContentType {
	case "text/plain":
		return contentSpec{"text": content.Text()}
	case "application/json":
		return contentSpec{"json": json.RawMessage(content.Payload)}
	}
	return contentSpec{"hex": hex.EncodeToString(content.Payload)}
}

func decoded(result *agenthub.Result) (value any) {
	if len(result.Payload) > 0 {
		if err := result.Decode(&value); err != nil {
			panic(err)
		}
	}
	return value
}

func statesOf(names []string) (found []agenthub.TaskState) {
	for _, name := range names {
		found = append(found, states[name])
	}
	return found
}

func unlessNotFound(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func gate(name string) chan struct{} {
	opened, _ := gates.LoadOrStore(name, make(chan struct{}))
	return opened.(chan struct{})
}

func write(output object) {
	outputLock.Lock()
	defer outputLock.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(output); err != nil {
		panic(err)
	}
}

func selectorOf(spec erasureSpec) agenthub.ErasureSelector {
	switch {
	case spec.Task != nil:
		return agenthub.ByTask(spec.Task.Mailbox, spec.Task.ID)
	case spec.ContextID != nil:
		return agenthub.ByConversation(*spec.ContextID)
	case spec.Header != nil:
		return agenthub.ByHeader(spec.Header.Name, spec.Header.Value)
	}
	return agenthub.ErasureSelector{}
}

func erasureSummaryOf(erasure *agenthub.Erasure) object {
	if erasure == nil {
		return nil
	}
	return object{
		"id": erasure.ID, "selects": erasure.Selects, "dryRun": erasure.DryRun, "state": erasure.State,
		"tasks": erasure.Tasks, "unfinished": erasure.Unfinished, "isDeleted": !erasure.DeletedAt.IsZero(),
	}
}

// The driver of the Go SDK. ../protocol.ts describes what it does. It is built in the module of packages/go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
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
		Concurrency, PageSize                 int
		TimeoutMs                             time.Duration
		States                                []string
		Task                                  taskSpec
		Tasks                                 []taskSpec
	}
}

type taskSpec struct {
	Mailbox, ID, BadValue string
	Steps                 json.RawMessage
	KeepResult            bool
	MaxRunMs              time.Duration
	MaxAttempts           int
}

type step struct {
	Do, Text, BadValue string
	Tasks              []taskSpec
	Error              *errorSpec
	Value              any
}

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
	states     = map[string]agenthub.TaskState{"queued": agenthub.StateQueued, "dead": agenthub.StateDead}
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
		go func() { stopped <- client.Work(ctx, args.Mailbox, handler(client), options) }()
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
		return request(ctx, client, c.Agent, args.Task)
	case "cancel":
		return client.Cancel(ctx, args.Mailbox, args.ID)
	case "getTask":
		info, err := client.GetTask(ctx, args.Mailbox, args.ID, nil)
		if status.Code(err) == codes.NotFound {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return summaryOf(info), nil
	case "listTasks":
		query := agenthub.TaskQuery{Mailbox: args.Mailbox, PageSize: args.PageSize}
		for _, name := range args.States {
			query.States = append(query.States, states[name])
		}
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

func request(ctx context.Context, client *agenthub.Client, agent string, task taskSpec) (any, error) {
	progress := []string{}
	result, err := client.Request(ctx, task.input(), func(report agenthub.Progress) {
		progress = append(progress, report.Message)
		write(object{"event": agent + ": " + report.Message})
	})
	if failed := (*agenthub.TaskFailedError)(nil); errors.As(err, &failed) {
		result = failed.Result
	} else if err != nil {
		return nil, err
	}
	var value any
	if len(result.Payload) > 0 {
		if err := result.Decode(&value); err != nil {
			return nil, err
		}
	}
	return object{
		"outcome": result.Outcome.String(), "executor": result.Executor, "attempts": result.Attempts,
		"error": result.Error, "value": value, "progress": progress,
	}, nil
}

func handler(client *agenthub.Client) agenthub.Handler {
	return func(ctx context.Context, task *agenthub.Task) (any, error) {
		var steps []step
		if err := task.Decode(&steps); err != nil {
			return nil, err
		}
		for _, step := range steps {
			switch step.Do {
			case "progress":
				task.Progress(50, step.Text, nil)
			case "emit":
				write(object{"event": step.Text})
			case "awaitGate":
				<-gate(step.Text)
			case "awaitAbort":
				<-ctx.Done()
			case "expireAtGate":
				go func() {
					<-gate(step.Text)
					task.Extend(time.Millisecond)
				}()
			case "request":
				if err := requestAll(ctx, client, step.Tasks); err != nil {
					return nil, err
				}
			case "throw":
				return nil, step.Error.build()
			case "crash":
				explode()
			case "return":
				return step.Value, nil
			case "returnBadValue":
				return valueOf(step.BadValue), nil
			}
		}
		return nil, nil
	}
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
		To: spec.Mailbox, ID: spec.ID, Payload: spec.Steps,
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

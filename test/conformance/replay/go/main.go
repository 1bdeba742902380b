// A worker that interprets the programs of ../program.ts. Arguments: the broker's address, and the mailbox.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"agenthub"
)

const retryLaterDelay = 20 * time.Millisecond

type instruction struct {
	Do, Name, Label, Throws                      string
	Ms, TimeoutMs, BackoffMs                     time.Duration
	DelaysMs                                     []time.Duration
	Times, Failures, MaxAttempts, Permits        int
	Varies, Fails, Rethrows, Cancels, IgnoresTry bool
	Body, Catch, Finally                         []instruction
	HasKey, HasNewKey, HasDefaultRetry, IsBusy   bool
	Call                                         *instruction
	Branches                                     [][]instruction
}

var errBusy = errors.New("busy")

type declinedError struct {
	Origin string `json:"origin"`
}

func (*declinedError) Error() string { return "declined" }

type scope struct {
	name     string
	hasEnded atomic.Bool
}

type branch struct {
	task      *agenthub.Task
	run       int
	scope     *scope
	facts     []string
	semaphore chan struct{}
	// The paths of the bodies that have ended in this run.
	ended *sync.Map
}

func (b *branch) fork() *branch {
	fork := *b
	fork.facts = slices.Clone(b.facts)
	return &fork
}

func (b *branch) stop() {
	b.note("stops", "", "")
	b.scope.hasEnded.Store(true)
}

// done returns the paths of the effects of earlier runs.
func (b *branch) done() []string { return strings.Fields(b.task.Headers["done"]) }

func (b *branch) note(kind, path, value string) {
	line, _ := json.Marshal(map[string]any{
		"task": b.task.ID, "run": b.run, "scope": b.scope.name, "path": path, "kind": kind, "value": value, "facts": b.facts,
	})
	if !b.scope.hasEnded.Load() {
		fmt.Println(string(line))
	}
}

func (b *branch) learn(path, outcome string) {
	b.facts = append(b.facts, path+"="+outcome)
	b.note("fact", path, outcome)
}

func (b *branch) digest() int { return int(crc32.ChecksumIEEE([]byte(strings.Join(b.facts, ",")))) }

func (b *branch) pause(op instruction) {
	time.Sleep(op.DelaysMs[b.run%len(op.DelaysMs)] * time.Millisecond)
}

func (b *branch) runBlock(ctx context.Context, block []instruction, path string) error {
	for index, op := range block {
		if b.scope.hasEnded.Load() {
			break
		}
		if err := b.execute(ctx, op, path+"."+cmp.Or(op.Label, strconv.Itoa(index))); err != nil {
			return err
		}
	}
	return nil
}

func (b *branch) execute(ctx context.Context, op instruction, path string) (err error) {
	var stepError *agenthub.StepError
	switch op.Do {
	case "emit":
		text := fmt.Sprint(path, " ", b.digest(), " ")
		if op.Varies {
			text += b.scope.name
		}
		b.note("chunk", path, text)
		return b.task.Emit(ctx, text)
	case "pause":
		b.pause(op)
		return nil
	case "rescue":
		if _, err = b.call(ctx, *op.Call, path); !errors.As(err, &stepError) && !errors.As(err, new(*agenthub.TaskFailedError)) {
			return err
		}
		own := errors.New("own")
		thrown := map[string]error{"same": err, "own": own, "permanent": agenthub.Permanent(own)}[op.Throws]
		return cmp.Or(b.runBlock(ctx, op.Catch, path+"c"), thrown)
	case "loop":
		for turn := 0; turn < op.Times && err == nil; turn++ {
			err = b.runBlock(ctx, op.Body, fmt.Sprint(path, "l", turn))
		}
		return err
	case "remaining":
		for turn := 0; turn < op.Times && err == nil; turn++ {
			at := fmt.Sprint(path, "r", turn)
			if turn == op.Times-1 || !slices.ContainsFunc(b.done(), func(done string) bool { return strings.HasPrefix(done, at+".") }) {
				err = b.fork().runBlock(ctx, op.Body, at)
			}
		}
		return err
	case "locked":
		b.semaphore <- struct{}{}
		defer func() { <-b.semaphore }()
		return b.runBlock(ctx, op.Body, path+"k")
	case "early":
		return b.early(ctx, op, path)
	case "switch":
		index := b.digest() % len(op.Branches)
		return b.runBlock(ctx, op.Branches[index], fmt.Sprint(path, "s", index))
	case "try":
		defer func() {
			if last := b.runBlock(ctx, op.Finally, path+"f"); last != nil {
				err = last
			}
		}()
		if err = b.runBlock(ctx, op.Body, path+"t"); errors.As(err, &stepError) {
			return b.runBlock(ctx, op.Catch, path+"c")
		}
		if errors.Is(err, errBusy) {
			if caught := b.runBlock(ctx, op.Catch, path+"c"); caught != nil || b.scope.name == "" {
				return caught
			}
		}
		return err
	case "allSettled", "all", "race":
		return b.join(ctx, op, path)
	}
	outcome, err := b.call(ctx, op, path)
	return b.finish(op, path, outcome, err)
}

func (b *branch) early(ctx context.Context, op instruction, path string) error {
	var finishers []chan func() error
	for index, call := range op.Branches[0] {
		fork, at, finisher := b.fork(), path+"&0."+cmp.Or(call.Label, strconv.Itoa(index)), make(chan func() error, 1)
		finishers = append(finishers, finisher)
		go func() {
			outcome, err := fork.call(ctx, call, at)
			finisher <- func() error { return b.finish(call, at, outcome, err) }
		}()
	}
	err := b.runBlock(ctx, op.Branches[1], path+"&1")
	for index := 0; index < len(finishers) && err == nil; index++ {
		err = (<-finishers[index])()
	}
	return err
}

// finish learns the outcome of a call.
func (b *branch) finish(op instruction, path, outcome string, err error) error {
	var stepError *agenthub.StepError
	var failed *agenthub.TaskFailedError
	switch {
	case errors.As(err, &stepError) && op.Do == "step":
		kind := map[bool]string{true: "final", false: "error"}[stepError.Final]
		outcome = fmt.Sprintf("%s %v %s %s", kind, stepError.Fields()["origin"], stepError.Type, stepError.Message)
	case errors.Is(err, agenthub.ErrAnswerTimeout):
		outcome = "timeout"
	case errors.As(err, &failed):
		outcome = failed.Result.Error
	case err != nil:
		return err
	}
	b.learn(path, outcome)
	if op.Rethrows {
		return err
	}
	return nil
}

func (b *branch) call(ctx context.Context, op instruction, path string) (string, error) {
	task := b.task
	timeout := &agenthub.AskOptions{Timeout: op.TimeoutMs * time.Millisecond}
	subtask := agenthub.TaskInput{
		To:      "children",
		Payload: map[string]any{"task": task.ID, "path": path, "facts": b.facts, "fails": op.Fails},
		Headers: map[string]string{"run": strconv.Itoa(b.run), "scope": b.scope.name},
	}
	switch op.Do {
	case "sleep":
		return "slept", task.Sleep(ctx, op.Ms*time.Millisecond, &agenthub.SleepOptions{Key: path})
	case "ask":
		return agenthub.Ask[string](ctx, task, fmt.Sprint(path, "@", b.digest()), timeout)
	case "receive":
		if op.Name == "" {
			op.Name = path
		}
		b.note("expects", path, op.Name)
		return agenthub.Receive[string](ctx, task, op.Name, timeout)
	case "take":
		b.note("expects", path, op.Name)
		inputs, err := agenthub.TakeInputs[string](ctx, task, op.Name)
		return strings.Join(inputs, " "), err
	case "request":
		options := &agenthub.SubtaskOptions{}
		if op.HasKey {
			options.Key = path
		}
		result, err := task.Request(ctx, subtask, options)
		if err != nil {
			return "", err
		}
		return string(result.Payload), nil
	case "publish":
		_, err := task.Publish(ctx, subtask, nil)
		return "published", err
	case "cleanup":
		_, err := task.Cleanup(ctx, subtask, &agenthub.CleanupOptions{On: []agenthub.Outcome{agenthub.OutcomeSucceeded}})
		return "registered", err
	case "outage":
		return agenthub.Step(ctx, task, path, func(context.Context) (string, error) {
			if task.Attempt <= 2 {
				b.note("outage", "", "")
				return "", errors.New("outage")
			}
			return "available", nil
		}, &agenthub.StepOptions{Retry: &agenthub.RetryPolicy{MaxAttempts: -1}})
	}
	return b.step(ctx, op, path)
}

func (b *branch) step(ctx context.Context, op instruction, path string) (string, error) {
	options := &agenthub.StepOptions{Key: path, Timeout: op.TimeoutMs * time.Millisecond}
	if op.HasNewKey {
		options.Key = "new" + path
	}
	if !op.HasDefaultRetry {
		options.Retry = &agenthub.RetryPolicy{MaxAttempts: cmp.Or(op.MaxAttempts, -1), Backoff: op.BackoffMs * time.Millisecond}
	}
	facts := b.facts
	return agenthub.Step(ctx, b.task, op.Name, func(ctx context.Context) (string, error) {
		attempt := 1
		if !op.IgnoresTry {
			attempt, _ = agenthub.StepAttempt(ctx)
		} else if _, hasEnded := b.ended.Load(path); hasEnded || slices.Contains(b.done(), path) {
			attempt = 2
		}
		origin := fmt.Sprintf("%s@%d:%d", path, b.run, attempt)
		inner := &branch{task: b.task, run: b.run, scope: &scope{name: origin}, facts: facts, ended: b.ended}
		defer inner.stop()
		inner.note("begins", path, agenthub.StepKey(ctx))
		inner.facts = []string{}
		inner.pause(op)
		if err := inner.runBlock(ctx, op.Body, path+"/"); err != nil {
			return "", err
		}
		inner.note("ends", path, agenthub.StepKey(ctx))
		b.ended.Store(path, true)
		if op.IsBusy && !slices.Contains(b.done(), path) {
			return "", agenthub.RetryLater(retryLaterDelay, errBusy)
		}
		if attempt <= op.Failures {
			return "", &declinedError{origin}
		}
		return origin, nil
	}, options)
}

func (b *branch) join(ctx context.Context, op instruction, path string) error {
	var group sync.WaitGroup
	if op.Cancels {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer group.Wait()
		defer cancel()
	}
	mark := map[bool]string{true: "&", false: "?"}[op.Do == "allSettled"]
	count, known := len(op.Branches), len(b.facts)
	learned, failures, ended := make([][]string, count), make([]error, count), make(chan int, count)
	semaphore := make(chan struct{}, op.Permits)
	for index, block := range op.Branches {
		fork := b.fork()
		fork.semaphore = semaphore
		group.Go(func() {
			failures[index] = fork.runBlock(ctx, block, fmt.Sprint(path, mark, index))
			learned[index] = fork.facts[known:]
			ended <- index
		})
	}
	for range count {
		index := <-ended
		if failures[index] != nil && op.Do != "allSettled" {
			return failures[index]
		}
		if op.Do == "race" {
			b.facts = append(b.facts, learned[index]...)
			return nil
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	b.facts = append(b.facts, slices.Concat(learned...)...)
	return nil
}

func handle(ctx context.Context, task *agenthub.Task) (any, error) {
	var program instruction
	run, err := strconv.Atoi(task.Headers["run"])
	if err := errors.Join(err, task.Decode(&program)); err != nil {
		return nil, err
	}
	root := &branch{task: task, run: run, scope: &scope{}, facts: []string{}, ended: &sync.Map{}}
	defer root.stop()
	return run, root.runBlock(ctx, program.Body, "")
}

func main() {
	ctx := context.Background()
	client, err := agenthub.Connect(ctx, os.Args[1], nil)
	if err == nil {
		err = client.Work(ctx, os.Args[2], handle, &agenthub.WorkOptions{Concurrency: 100})
	}
	log.Fatal(err)
}

package agenthub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

// trial is one task of a new worker, whose handler also echoes sub-tasks.
type trial struct {
	*keyedMailbox
	runs     atomic.Int32
	defaults StepDefaults
}

func newTrial(t *testing.T) *trial {
	t.Parallel()
	return &trial{keyedMailbox: newKeyedMailbox(t)}
}

func (r *trial) start(handler Handler) {
	r.publish(TaskInput{To: r.name, ID: "task", Retain: true, Backoff: time.Millisecond, MaxAttempts: 2})
	startWorker(r.t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		if task.Type == "echo" {
			return task, nil
		}
		if task.Parent == nil {
			r.runs.Add(1)
		}
		return handler(ctx, task)
	}, &WorkOptions{Steps: r.defaults, Grace: -1})
}

// until returns the first event of a kind, and the text up to it.
func (r *trial) until(kind EventKind) (Event, string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Minute)
	defer cancel()
	stream := r.client.Events(r.name, "task", 0)
	for event, err := range stream.All(ctx) {
		if event.Kind == kind {
			return event, stream.Text()
		} else if err != nil || event.Kind == EventEnd {
			r.t.Fatalf("no %s after %d runs: %v, %+v", kind, r.runs.Load(), err, event.Result)
		}
	}
	panic("a stream has ended without its last event")
}

// expect checks the result or the error of the task, and the kinds of its replay warnings. It returns the text.
func (r *trial) expect(want string, warnings ...string) string {
	r.t.Helper()
	end, text := r.until(EventEnd)
	if got := string(end.Result.Payload) + end.Result.Error; got != want {
		r.t.Errorf("got %q, want %q", got, want)
	}
	r.expectWarnings(warnings...)
	return text
}

func (r *trial) expectWarnings(want ...string) {
	r.t.Helper()
	info, err := r.client.GetTask(r.t.Context(), r.name, "task", &GetTaskOptions{IncludeHistory: true})
	if err != nil {
		r.t.Fatal(err)
	}
	if !slices.EqualFunc(info.ReplayWarnings(), want, func(got ReplayWarning, kind string) bool { return got.Kind == kind }) {
		r.t.Errorf("got the warnings %v, want %v", info.ReplayWarnings(), want)
	}
}

func (r *trial) send(name string, input any) {
	r.t.Helper()
	options := &AnswerOptions{Name: name}
	if name == "" {
		info, err := r.client.GetTask(r.t.Context(), r.name, "task", nil)
		if err != nil {
			r.t.Fatal(err)
		}
		if info.Question != nil {
			options.Question = info.Question.Number
		}
	}
	if _, err := r.client.Answer(r.t.Context(), r.name, "task", input, options); err != nil {
		r.t.Error(err)
	}
}

func (r *trial) replayDeadLetter(confirm bool) error {
	request := &pb.ReplayDeadLettersRequest{Mailbox: r.name, TaskIds: []string{"task"}, Confirm: confirm}
	return errorOf(pb.NewAdminClient(r.client).ReplayDeadLetters(r.t.Context(), request))
}

// do runs a step without a result.
func do(ctx context.Context, task *Task, name string, options *StepOptions, body func(context.Context) error) error {
	return errorOf(Step(ctx, task, name, func(ctx context.Context) (any, error) { return nil, body(ctx) }, options))
}

// race returns the index and the error of the first branch that returns, and leaves the other running.
func race(first, second func() error) (int, error) {
	a, b := make(chan error, 1), make(chan error, 1)
	go func() { a <- first() }()
	go func() { b <- second() }()
	select {
	case err := <-a:
		return 0, err
	case err := <-b:
		return 1, err
	}
}

// rerun makes the handler run so many more times.
func rerun(ctx context.Context, task *Task, times int) error {
	lease := task.job.lease.id
	for range times {
		first, err := Step(ctx, task, "lease", func(context.Context) ([]byte, error) { return lease, nil }, nil)
		if err != nil {
			return err
		}
		if slices.Equal(first, lease) {
			return RetryLater(time.Millisecond, nil)
		}
	}
	return nil
}

var errOutage = errors.New("503")

func TestSelectHasTheSameWinnerInEveryRun(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		winner, _ := race(func() error {
			// In later runs, the winner is even called last.
			time.Sleep(time.Duration(r.runs.Load()-1) * 20 * time.Millisecond)
			return r.say(ctx, task, "fast")
		}, func() error {
			return do(ctx, task, "slow", nil, func(context.Context) error { <-r.done; return nil })
		})
		r.record(fmt.Sprint(winner))
		return nil, errors.Join(do(ctx, task, "order", nil, func(context.Context) error { r.proceed(); return nil }), rerun(ctx, task, 3))
	})
	r.expect("")
	r.expectEvents("fast 0 0 0 0")
}

func TestCancelledLoserDoesNotStartAgain(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		racing, cancel := context.WithCancel(ctx)
		lost := make(chan error)
		go func() {
			lost <- do(racing, task, "slow", nil, func(ctx context.Context) error {
				r.record("slow")
				r.proceed()
				<-ctx.Done()
				return errOutage
			})
		}()
		do(ctx, task, "fast", nil, func(context.Context) error { <-r.done; return nil })
		cancel()
		r.record(fmt.Sprint(<-lost == context.Canceled))
		return nil, rerun(ctx, task, 2)
	})
	r.expect("")
	r.expectEvents("slow true true true")
}

func TestRetryOfBranchesChargesEachCustomerOnce(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		bill := func(customer string) func(context.Context) error {
			return func(ctx context.Context) error {
				defer r.proceed()
				do(ctx, task, "load", &StepOptions{Key: customer}, func(context.Context) error {
					if customer == "ann" {
						<-r.done
					}
					return nil
				})
				return do(ctx, task, "charge", noRetry, func(context.Context) error {
					if customer == "ann" && task.Attempt == 1 {
						return errOutage
					}
					r.record(customer)
					return nil
				})
			}
		}
		return nil, concurrently(ctx, bill("ann"), bill("bob"))
	})
	r.expect("")
	r.expectEvents("bob ann")
}

func TestOverlappingStepsWithoutKeysFailTheTask(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		load := func(ctx context.Context) error {
			return do(ctx, task, "load", nil, func(ctx context.Context) error { <-ctx.Done(); return nil })
		}
		return nil, concurrently(ctx, load, load)
	})
	r.expectMistake(`several goroutines run step("load") without a key`)
}

func TestOverlappingEqualWaitsFailTheTask(t *testing.T) {
	for name, wait := range map[string]func(context.Context, *Task, *AskOptions) (bool, error){
		"Ask": func(ctx context.Context, task *Task, o *AskOptions) (bool, error) {
			return Ask[bool](ctx, task, "a", o)
		},
		"Receive": func(ctx context.Context, task *Task, o *AskOptions) (bool, error) {
			return Receive[bool](ctx, task, "a", o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				branch := func(ctx context.Context) error {
					if _, err := wait(ctx, task, &AskOptions{Timeout: time.Second}); !errors.Is(err, ErrAnswerTimeout) {
						return err
					}
					return nil
				}
				return nil, concurrently(ctx, branch, branch)
			})
			r.expectMistake("several goroutines make equal calls")
		})
	}
}

func TestStepThatAnotherBranchHasCancelledByItsOwnErrorRunsInTheNextAttempt(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		defer r.say(ctx, task, "log")
		return nil, concurrently(ctx, func(ctx context.Context) error {
			if task.Attempt == 1 {
				<-ctx.Done()
			}
			return r.say(ctx, task, "work")
		}, func(context.Context) error { return map[int]error{1: errOutage}[task.Attempt] })
	})
	r.expect("")
	r.expectEvents("log work")
}

func TestTaskContinuesWithoutARemovedBranchIfOnChangeAcceptsThat(t *testing.T) {
	r := newTrial(t)
	r.client.handlerOptions.onChange = Continue
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for _, name := range []string{"old", "kept"}[r.runs.Load()-1:] {
			concurrently(ctx, func(ctx context.Context) error { return r.say(ctx, task, name) })
		}
		return nil, rerun(ctx, task, 1)
	})
	r.expect("", "changed")
	r.expectEvents("old kept")
}

func TestAnotherReactionToARecordedErrorIsHeld(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		failed := do(ctx, task, "charge", retrying(1), func(context.Context) error { return errOutage }).(*StepError)
		return nil, errors.Join(r.say(ctx, task, fmt.Sprint(failed.Cause == errOutage)), rerun(ctx, task, 1))
	})
	r.expectHeld(`step("false") is new`)
}

func TestFailureAndTimeoutOfARequestAreTheSameInEveryRun(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		switch task.Type {
		case "slow":
			<-r.done
			return nil, nil
		case "bad":
			return nil, Permanent(errOutage)
		}
		request := func(kind string, limits ...time.Duration) error {
			limited, cancel := context.WithTimeout(ctx, limits[r.runs.Load()-1])
			defer cancel()
			return errorOf(task.Request(limited, TaskInput{To: r.name, Type: kind}, nil))
		}
		inTime, late := request("echo", time.Hour, 0), request("slow", 50*time.Millisecond, time.Hour)
		r.proceed()
		failed, _ := request("bad", time.Hour, 0).(*TaskFailedError)
		r.record(fmt.Sprintf("%v,%t,%s", inTime, errors.Is(late, context.DeadlineExceeded), failed.Result.Error))
		return nil, rerun(ctx, task, 1)
	})
	r.expect("")
	r.expectEvents("<nil>,true,503 <nil>,true,503")
	if steps, err := r.client.Steps(t.Context(), r.name, "task"); len(steps) != 1 {
		t.Error(steps, err)
	}
}

func TestCancelledCallsWrapTheCauseInEveryRun(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		check := func(err, want error) {
			if !errors.Is(err, want) || !errors.Is(err, errOutage) {
				t.Errorf("run %d: %v", r.runs.Load(), err)
			}
		}
		child := TaskInput{To: r.name + "-unserved"}
		limited, stop := context.WithTimeoutCause(ctx, time.Second, errOutage)
		defer stop()
		check(errorOf(task.Request(limited, child, nil)), context.DeadlineExceeded)
		cancelled, cancel := context.WithCancelCause(ctx)
		cancel(errOutage)
		check(r.say(cancelled, task, "step"), context.Canceled)
		check(task.Sleep(cancelled, time.Hour, nil), context.Canceled)
		check(errorOf(task.Request(cancelled, child, nil)), context.Canceled)
		check(errorOf(task.Publish(cancelled, child, nil)), context.Canceled)
		check(do(cancelled, &Task{}, "step", nil, context.Cause), context.Canceled)
		if err := rerun(ctx, task, 1); err != nil {
			return nil, err
		}
		return nil, r.say(cancelled, task, "last")
	})
	r.expect("context canceled: 503")
}

func TestTimeoutOfAStepHasItsCauseInNoRun(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		limited, stop := context.WithTimeoutCause(ctx, 0, errOutage)
		defer stop()
		return errors.Is(r.say(limited, task, "late"), errOutage), nil
	})
	r.expect("false")
}

func TestSequentialParentHasNoJournal(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for range 3 {
			if _, err := task.Request(ctx, TaskInput{To: r.name, Type: "echo"}, nil); err != nil {
				return nil, err
			}
		}
		info, err := r.client.GetTask(ctx, r.name, task.ID, nil)
		return info.HasSteps, err
	})
	r.expect("false")
}

func TestParentHasMoreThanAThousandSubtasks(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		var sum atomic.Int64
		var branches []func(context.Context) error
		for i := range 1200 {
			branches = append(branches, func(ctx context.Context) error {
				var echoed int64
				result, err := task.Request(ctx, TaskInput{To: r.name, Type: "echo", Payload: i}, nil)
				if err == nil {
					err = result.Decode(&echoed)
				}
				sum.Add(echoed)
				return err
			})
		}
		err := errors.Join(concurrently(ctx, branches...), rerun(ctx, task, 1))
		return sum.Load(), err
	})
	r.expect("719400")
}

func TestLargeResultsAndCutCharactersFailNoTask(t *testing.T) {
	r := newTrial(t)
	large, cut := strings.Repeat("x", 4<<20), "ok 😀"[:4]
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return large, nil
		}
		child, err := task.Request(ctx, TaskInput{To: r.name, Payload: []string{cut}}, nil)
		if err != nil {
			return nil, err
		}
		stored, err := Step(ctx, task, "file", func(ctx context.Context) (any, error) {
			return Upload(strings.NewReader(large), "image/png"), task.Emit(ctx, cut)
		}, nil)
		r.record(fmt.Sprint(string(child.Payload) == large && string(stored.([]byte)) == large))
		return []string{cut}, errors.Join(err, rerun(ctx, task, 1))
	})
	if text := r.expect(`["ok ` + replacementJSON() + `"]`); text != "ok \uFFFD" {
		t.Error(text)
	}
	r.expectEvents("true true")
}

func TestResultAboveBothLimitsIsRefused(t *testing.T) {
	_, err := (&stepCall{name: "large"}).roundTrip("12345", 4)
	if classify(err).kind != kindPermanent || !strings.Contains(err.Error(), "limits.payloadBytes allow 4") {
		t.Error(err)
	}
}

func TestCleanupRunsWhenASuspendedTaskIsCancelled(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			r.record(string(task.Payload))
			return nil, nil
		}
		_, unused := task.Cleanup(ctx, TaskInput{To: r.name, Payload: "thank"}, &CleanupOptions{On: []Outcome{OutcomeSucceeded}})
		_, used := task.Cleanup(ctx, TaskInput{To: r.name, Payload: "give-back"}, nil)
		if err := errors.Join(unused, used, rerun(ctx, task, 1)); err != nil {
			return nil, err
		}
		return Ask[bool](ctx, task, "Go on?", nil)
	})
	r.until(EventQuestion)
	r.record("cancel")
	if _, err := r.client.Cancel(t.Context(), r.name, "task"); err != nil {
		t.Fatal(err)
	}
	r.expectEvents("cancel give-back")
}

func TestKeyOfAStepHasItsNamespaceInEveryRun(t *testing.T) {
	r := newTrial(t)
	client, err := Connect(t.Context(), address, &Options{Namespace: "acme", Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	r.client = client
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return nil, do(ctx, task, "pay", nil, func(ctx context.Context) error {
			r.record(fmt.Sprint(StepKey(ctx) == idempotencyKeyOf(task.job.delivery, task.job.scopeOf(ctx).id, "acme")))
			return map[int32]error{1: RetryLater(time.Millisecond, nil)}[r.runs.Load()]
		})
	})
	r.expect("")
	r.expectEvents("true true")
}

package agenthub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// expectMistake checks that the first attempt has failed the task, with an error that contains the text.
func (r *trial) expectMistake(text string) {
	r.t.Helper()
	end, _ := r.until(EventEnd)
	if result := end.Result; result.Outcome != OutcomeFailed || result.Attempts != 1 || !strings.Contains(result.Error, text) {
		r.t.Errorf("got %+v, want a failure with %q", result, text)
	}
}

type convertedEuros int

func (e *convertedEuros) UnmarshalJSON(cents []byte) error {
	err := json.Unmarshal(cents, (*int)(e))
	*e /= 100
	return err
}

func returning[T any](ctx context.Context, task *Task, value T) {
	Step(ctx, task, "quote", func(context.Context) (T, error) { return value, nil }, nil)
}

func TestMistakeFailsTheTaskBeforeItsNextEffectEvenIfItIsIgnored(t *testing.T) {
	type quote struct {
		Item  string
		cents int
	}
	for text, mistake := range map[string]func(context.Context, *Task, *trial){
		`the body of step "charge" has called StepKey`: func(ctx context.Context, task *Task, r *trial) {
			do(ctx, task, "charge", nil, func(context.Context) error { r.record("key:" + StepKey(ctx)); return nil })
		},
		`the body of step "write" has called Emit`: func(ctx context.Context, task *Task, r *trial) {
			do(ctx, task, "write", retrying(2), func(context.Context) error {
				if try := r.runs.Add(1); try > 2 {
					r.record("retried")
				}
				return fmt.Errorf("no output: %v", task.Emit(ctx, "a"))
			})
		},
		"ask() may outlast the deadline of its ctx": func(ctx context.Context, task *Task, _ *trial) {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			Ask[bool](ctx, task, "OK?", nil)
		},
		"sleep() may outlast the deadline of its ctx": func(ctx context.Context, task *Task, _ *trial) {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			do(ctx, task, "tool", nil, func(ctx context.Context) error { return task.Sleep(ctx, 2*time.Hour, nil) })
		},
		`key "order-17" is used by two different sub-tasks`: func(ctx context.Context, task *Task, r *trial) {
			for _, euros := range []int{10, 25} {
				task.Request(ctx, TaskInput{To: r.name, Type: "echo", Payload: euros}, &SubtaskOptions{Key: "order-17"})
			}
		},
		"result[0].cents is an unexported field": func(ctx context.Context, task *Task, _ *trial) {
			returning(ctx, task, []quote{{"seat", 4000}})
		},
		"result.seat changes from 5 to 0": func(ctx context.Context, task *Task, _ *trial) {
			returning(ctx, task, map[string]convertedEuros{"seat": 0})
			returning(ctx, task, map[string]convertedEuros{"seat": 5})
		},
	} {
		t.Run(text, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				mistake(ctx, task, r)
				r.effect(ctx, task, "pay")
				r.record(fmt.Sprint(errorOf(task.Publish(ctx, TaskInput{To: r.name + "-mail"}, nil)) == nil))
				return "paid", nil
			})
			r.expectMistake(text)
			r.expectEvents("false")
		})
	}
}

func TestTimeoutOfAStepMaySurroundAWait(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "tool", func(ctx context.Context) (any, error) { return askClerk(ctx, task) }, &StepOptions{Timeout: time.Hour})
	})
	r.until(EventQuestion)
	r.send("", "yes")
	r.expect("yes")
}

func TestDeadlineAroundARecordedWaitDoesNotFailItsTask(t *testing.T) {
	d := newDeployment(t)
	d.change(askClerk, WorkOptions{}, func(ctx context.Context, task *Task) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		return askClerk(ctx, task)
	})
	d.expect("no")
}

func TestDeadlineAroundAStepEndsItsLongRetryDelay(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		err := do(limited, task, "call", &StepOptions{Retry: &RetryPolicy{Backoff: time.Hour}}, func(context.Context) error { return errOutage })
		return []any{errors.Is(err, context.DeadlineExceeded), r.runs.Load()}, nil
	})
	r.expect("[true,1]")
}

func TestSharedKeyOfAnEarlierRunHoldsItsTask(t *testing.T) {
	d := newDeployment(t)
	paying := func(amounts ...int) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			for _, euros := range amounts {
				task.Publish(ctx, TaskInput{To: d.name + "-pay", Payload: euros}, &SubtaskOptions{Key: "order-17"})
			}
			return askClerk(ctx, task)
		}
	}
	// The journal of equal payloads is the one that an older SDK writes for different ones.
	d.change(paying(10, 10), WorkOptions{}, paying(10, 25))
	d.expectHold(`key "order-17" is used by two different sub-tasks`)
	d.deploy(continuing, paying(10, 25))
	d.expect("no", "held", "changed")
}

func TestStepWithoutARetryOptionHasNoMoreTriesThanItsTaskHasAttempts(t *testing.T) {
	for _, each := range []struct {
		attempts int
		options  *StepOptions
		tries    int
	}{{1, nil, 1}, {2, nil, 2}, {1, retrying(3), 3}} {
		t.Run(fmt.Sprint(each.tries), func(t *testing.T) {
			r := newTrial(t)
			r.publish(TaskInput{To: r.name, ID: "task", Retain: true, MaxAttempts: each.attempts})
			startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
				return nil, do(ctx, task, "mail", each.options, func(context.Context) error { r.runs.Add(1); return errOutage })
			}, nil)
			if r.expect(`step "mail" has failed: 503`); int(r.runs.Load()) != each.tries {
				t.Error(r.runs.Load())
			}
		})
	}
}

func TestAnotherTryFollowsATimeoutOnlyIfTheBodyHasStopped(t *testing.T) {
	for name, each := range map[string]struct {
		body   func(context.Context, *trial) error
		events string
	}{
		"stops":     {func(ctx context.Context, _ *trial) error { <-ctx.Done(); return ctx.Err() }, "pay pay StepTimeout"},
		"completes": {func(ctx context.Context, _ *trial) error { <-ctx.Done(); return nil }, "pay StepTimeout"},
		"continues": {func(_ context.Context, r *trial) error { <-r.done; return errOutage }, "pay StepTimeout"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				options := retrying(2)
				options.Timeout = 50 * time.Millisecond
				failed := do(ctx, task, "pay", options, func(ctx context.Context) error { r.record("pay"); return each.body(ctx, r) }).(*StepError)
				r.record(failed.Type)
				r.proceed()
				return failed.Final, nil
			})
			r.expect("true")
			r.expectEvents(each.events)
		})
	}
}

func TestNoTryFollowsATimeoutAfterWhichAnInnerStepHasCompleted(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		options := retrying(2)
		options.Timeout = 500 * time.Millisecond
		return nil, do(ctx, task, "book", options, func(ctx context.Context) error {
			return do(ctx, task, "pay", nil, func(ctx context.Context) error { <-ctx.Done(); r.record("pay"); return nil })
		})
	})
	r.expectMistake("timed out")
	r.expectEvents("pay")
}

func TestQuestionThatABodyLeavesBehindFailsTheTask(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return "paid", do(ctx, task, "tool", nil, func(ctx context.Context) error {
			task.job.update(func() { task.job.uploads++ })
			go askClerk(ctx, task)
			pollJob(task, func(j *job) bool { return len(j.open.calls) == 1 })
			return nil
		})
	})
	r.expectMistake(`step("tool") has returned while ask() was pending`)
}

func TestRecordedQuestionThatNothingAwaitsHoldsItsTask(t *testing.T) {
	d := newDeployment(t)
	handler := func(awaits bool) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			asked := make(chan error, 1)
			go func() { asked <- errorOf(askClerk(ctx, task)) }()
			if err := task.Sleep(ctx, time.Hour, nil); err != nil || !awaits {
				return "paid", err
			}
			return "asked", <-asked
		}
	}
	d.deploy(WorkOptions{}, handler(true))
	d.until(EventQuestion)
	d.deploy(WorkOptions{}, handler(false))
	if err := d.client.Wake(t.Context(), d.name, "task"); err != nil {
		t.Fatal(err)
	}
	d.expectHold("the handler has returned while ask() was pending")
	d.deploy(continuing, handler(false))
	d.expect("paid", "held", "changed")
}

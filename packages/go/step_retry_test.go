package agenthub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func retrying(attempts int) *StepOptions {
	return &StepOptions{Retry: &RetryPolicy{MaxAttempts: attempts, Backoff: time.Millisecond}}
}

var noRetry = retrying(-1)

// saga undoes its reservation after an error of its charge, which fails so many times.
func (r *trial) saga(failures int32) Handler {
	var charges atomic.Int32
	return func(ctx context.Context, task *Task) (any, error) {
		r.say(ctx, task, "reserve")
		err := do(ctx, task, "pay", nil, func(ctx context.Context) error {
			return do(ctx, task, "charge", nil, func(ctx context.Context) error {
				try, isLast := StepAttempt(ctx)
				if r.record(fmt.Sprint(try, ":", isLast)); charges.Add(1) <= failures {
					return errOutage
				}
				return nil
			})
		})
		if err != nil {
			r.say(ctx, task, "release")
		}
		return "booked", err
	}
}

func TestSagaWithRetryDoesNotSeeAPassingError(t *testing.T) {
	r := newTrial(t)
	r.client.handlerOptions.steps.Retry = retrying(3).Retry
	r.start(r.saga(1))
	r.expect("booked")
	r.expectEvents("reserve 1:false 2:false")
}

func TestSagaWithoutRetryIsNotRetriedAfterItsCompensation(t *testing.T) {
	r := newTrial(t)
	r.client.handlerOptions.steps.Retry, r.defaults.Retry = retrying(3).Retry, noRetry.Retry
	r.start(r.saga(1))
	r.expectMistake("the task is not retried, because steps or sub-tasks have followed the error")
	r.expectEvents("reserve 1:false release")
}

func TestCompensationInABranchThatAnErrgroupCancelsEndsTheRetries(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		reserved := make(chan struct{})
		return "booked", concurrently(ctx, func(group context.Context) error {
			r.effect(group, task, "reserve")
			if close(reserved); task.Attempt == 1 {
				<-group.Done()
				r.effect(ctx, task, "release")
				return group.Err()
			}
			r.effect(group, task, "charge")
			return nil
		}, func(group context.Context) error {
			return do(group, task, "check", noRetry, func(context.Context) error {
				if <-reserved; task.Attempt == 1 {
					return errOutage
				}
				return nil
			})
		})
	})
	r.expectMistake("the task is not retried, because steps or sub-tasks have followed the error")
	r.expectEvents("reserve release")
}

func TestStepHasNoTryAfterACompensationInItsBody(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return nil, do(ctx, task, "book", retrying(3), func(ctx context.Context) error {
			defer r.effect(ctx, task, "release")
			return do(ctx, task, "charge", noRetry, func(context.Context) error { r.record("charge"); return errOutage })
		})
	})
	r.expectMistake(`step "book" has failed: 503`)
	r.confirmReplay(`step("book")`)
	r.expectEvents("charge release charge")
}

func TestFinalErrorFailsTheTaskAndItsReplayNeedsConfirmation(t *testing.T) {
	r := newTrial(t)
	r.defaults.Retry = retrying(2).Retry
	r.start(r.saga(2))
	r.expect(`step "pay" has failed: 503`)
	if err := r.replayDeadLetter(false); status.Code(err) != codes.FailedPrecondition || r.runs.Load() != 1 {
		t.Fatal(err, r.runs.Load())
	}
	if err := r.replayDeadLetter(true); err != nil {
		t.Fatal(err)
	}
	r.expectEvents("reserve 1:false 2:true release 1:false")
}

func TestReplayOfADeadLetterRunsAReportedFailureAgain(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		do(ctx, task, "import", noRetry, func(context.Context) error { r.record("import"); return errOutage })
		r.say(ctx, task, "alert")
		return nil, errors.New("no import")
	})
	r.expect("no import")
	r.confirmReplay(`step("import")`)
	r.expectEvents("import alert import")
}

// confirmReplay replays the dead letter, which must need a confirmation because of this call.
func (r *trial) confirmReplay(call string) {
	r.t.Helper()
	if err := r.replayDeadLetter(false); !strings.Contains(fmt.Sprint(err), call+" would run again, but later calls") {
		r.t.Fatal(err)
	}
	if err := r.replayDeadLetter(true); err != nil {
		r.t.Fatal(err)
	}
}

func TestCompensationInsideAStepNeedsConfirmation(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return nil, do(ctx, task, "book", nil, func(ctx context.Context) error {
			do(ctx, task, "charge", retrying(1), func(context.Context) error { r.record("charge"); return errOutage })
			r.effect(ctx, task, "release")
			return Permanent(errors.New("no seat"))
		})
	})
	r.expect(`step "book" has failed: no seat`)
	r.confirmReplay(`step("book")`)
	r.expectEvents("charge release charge")
}

func TestCompensationOfCancelledStepsNeedsConfirmation(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		group, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		if r.runs.Load() == 1 {
			cancel(Permanent(errOutage))
		}
		r.effect(group, task, "charge")
		r.effect(group, task, "ship")
		r.effect(ctx, task, "release")
		return nil, context.Cause(group)
	})
	r.expect("503")
	r.confirmReplay(`step("charge")`)
	r.expectEvents("release charge ship")
}

func TestTriesShareTheirKeyAndTheirInnerStepsAndSurviveARun(t *testing.T) {
	r := newTrial(t)
	var keys sync.Map
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return nil, do(ctx, task, "outer", retrying(4), func(ctx context.Context) error {
			inner := func(ctx context.Context) error {
				return do(ctx, task, "inner", nil, func(context.Context) error { r.record("inner"); return nil })
			}
			concurrently(ctx, inner)
			try, _ := StepAttempt(ctx)
			_, isKnown := keys.LoadOrStore(StepKey(ctx), true)
			if r.record(fmt.Sprint(try, ":", isKnown)); try == 3 && r.runs.Load() == 1 {
				return RetryLater(time.Millisecond, nil)
			}
			return errOutage
		})
	})
	r.expect(`step "outer" has failed: 503`)
	r.expectEvents("inner 1:false 2:true 3:true 3:true 4:true")
}

func TestLongDelayBetweenTriesFreesTheWorker(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		task.Emit(ctx, "once")
		return Step(ctx, task, "call", func(ctx context.Context) ([]int, error) {
			try, _ := StepAttempt(ctx)
			return []int{try, int(r.runs.Load()), task.Attempt}, map[int]error{1: errOutage}[try]
		}, &StepOptions{Retry: &RetryPolicy{Backoff: time.Hour}})
	})
	r.until(EventWait)
	if err := r.client.Wake(t.Context(), r.name, "task"); err != nil {
		t.Fatal(err)
	}
	if text := r.expect("[2,2,1]"); text != "once" {
		t.Error(text)
	}
}

func TestReadersKeepNoOutputOfAFailedTry(t *testing.T) {
	for failures, want := range map[int]string{1: "2", 2: ""} {
		t.Run(fmt.Sprint(failures), func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				do(ctx, task, "model", retrying(2), func(ctx context.Context) error {
					try, _ := StepAttempt(ctx)
					if task.Emit(ctx, fmt.Sprint(try)); try <= failures {
						return errOutage
					}
					return nil
				})
				return task.Attempt, nil
			})
			if text := r.expect("1"); text != want {
				t.Error(text)
			}
		})
	}
}

func TestTimeoutEndsATryThatIgnoresItsContext(t *testing.T) {
	r, late := newTrial(t), make(chan error, 2)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		options := retrying(2)
		options.Timeout = time.Millisecond
		err := do(ctx, task, "stuck", options, func(ctx context.Context) error {
			<-r.done
			late <- errors.Join(task.Emit(ctx, "late"), r.say(ctx, task, "late"))
			return nil
		})
		if r.proceed(); r.runs.Load() == 1 && !errors.Is(<-late, errStepEnded) {
			t.Error("a step has begun after the timeout")
		}
		r.record(err.(*StepError).Type)
		return nil, task.Sleep(ctx, 0, nil)
	})
	if text := r.expect(""); text != "" {
		t.Error(text)
	}
	r.expectEvents("StepTimeout StepTimeout")
}

type paymentError struct {
	Code   string `json:"code"`
	Status int
	Body   string `json:",omitempty"`
	Retry  func()
	Err    error
}

func (*paymentError) Error() string   { return "declined" }
func (e *paymentError) Unwrap() error { return e.Err }

func TestFieldsOfAnErrorAndACancellationInsideABodyAreRecorded(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		err := do(ctx, task, "charge", retrying(1), func(context.Context) error {
			r.record("charge")
			return &paymentError{Code: "expired", Status: 402, Err: context.Canceled}
		}).(*StepError)
		if cause := (*paymentError)(nil); !errors.As(err.Cause, &cause) || cause.Status != 402 || errors.Is(err.Cause, errOutage) {
			t.Errorf("run %d: %+v", r.runs.Load(), cause)
		}
		r.record(fmt.Sprint(err.Fields()["code"], err.Fields()["Status"], ":", err.Cause))
		return nil, task.Sleep(ctx, 0, nil)
	})
	r.expect("")
	r.expectEvents("charge expired402:declined expired402:declined")
}

func TestFieldsOfAnError(t *testing.T) {
	for want, err := range map[string]error{
		"":                                   errOutage,
		`{"Status":1,"code":"wrapped"}`:      fmt.Errorf("pay: %w", Permanent(&paymentError{Code: "wrapped", Status: 1})),
		`{"Body":"b","Status":0,"code":"a"}`: &paymentError{Code: "a", Err: &paymentError{Code: "b", Body: "b"}},
		`{"Status":0,"code":"large"}`:        &paymentError{Code: "large", Body: strings.Repeat("x", maxErrorFieldsBytes)},
		`{"Status":0,"code":"inner"}`:        newStepError("inner", &paymentError{Code: "inner"}),
	} {
		if got := fieldsOf(err); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestStepOfAUnitTestIsRetriedWithoutDelays(t *testing.T) {
	for want, failure := range map[int]error{5: errOutage, 1: Permanent(errOutage)} {
		tries := 0
		err := do(t.Context(), &Task{}, "a", nil, func(context.Context) error {
			tries++
			return failure
		})
		if !err.(*StepError).Final || tries != want {
			t.Error(err, tries)
		}
	}
}

func TestAbortedStepDoesNotReturnTheErrorOfItsInnerStep(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		err := do(ctx, task, "pay", nil, func(ctx context.Context) error {
			inner := do(ctx, task, "charge", retrying(1), func(context.Context) error { return errOutage })
			if _, err := r.client.Cancel(context.Background(), r.name, "task"); err != nil {
				return err
			}
			<-ctx.Done()
			return inner
		})
		r.record(fmt.Sprint(err != nil, ":", errors.As(err, new(*StepError))))
		return nil, err
	})
	r.expectEvents("true:false")
}

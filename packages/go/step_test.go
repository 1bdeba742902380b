package agenthub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"
)

// These tests cover what is special to Go. test/conformance/sdk covers the behaviour that all SDKs share.

// runTask streams a task of a new worker, answers each question with the next answer, and returns the text and the result.
func (m *keyedMailbox) runTask(handler Handler, answers ...any) (string, *Result) {
	t := m.t
	t.Helper()
	startWorker(t, m.client, m.name, handler, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := m.client.Stream(ctx, TaskInput{To: m.name, ID: "task", Backoff: time.Millisecond, MaxAttempts: 2})
	if err != nil {
		t.Fatal(err)
	}
	var last Event
	for last, err = range stream.All(ctx) {
		if err == nil && last.Kind == EventQuestion {
			_, err = m.client.Answer(ctx, m.name, stream.ID, answers[0], &AnswerOptions{Question: last.Number})
			answers = answers[1:]
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return stream.Text(), last.Result
}

// say runs a step that records, emits and returns its name.
func (m *keyedMailbox) say(ctx context.Context, task *Task, name string) error {
	return errorOf(Step(ctx, task, name, func(ctx context.Context) (string, error) {
		m.record(name)
		return name, task.Emit(ctx, name)
	}, nil))
}

// concurrently is an errgroup: it cancels the other branches with the first error, and returns that error.
func concurrently(ctx context.Context, branches ...func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running sync.WaitGroup
	for _, branch := range branches {
		running.Go(func() {
			if err := branch(ctx); err != nil {
				cancel(err)
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

func TestHandlerContinuesAfterFailuresQuestionsAndSleep(t *testing.T) {
	m := newKeyedMailbox(t)
	text, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		if err := errors.Join(task.Emit(ctx, "1"), m.say(ctx, task, "a")); err != nil {
			return nil, err
		}
		euros, err := Ask[int](ctx, task, "How much?", nil)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(task.Emit(ctx, "2"), m.say(ctx, task, "b"), task.Sleep(ctx, 0, nil), task.Emit(ctx, "3")); err != nil {
			return nil, err
		}
		if task.Attempt == 1 {
			return nil, errors.New("once")
		}
		return euros, m.say(ctx, task, "c")
	}, "40")
	if text != "1a2b3c" || string(result.Payload) != "40" {
		t.Errorf("got %q, %+v", text, result)
	}
	m.expectEvents("a b c")
	steps, err := m.client.Steps(t.Context(), m.name, "task")
	var listed []string
	for _, each := range steps {
		if listed = append(listed, fmt.Sprint(each.Kind, ":", each.State)); each.Result != nil {
			listed = append(listed, each.Result.Text())
		}
	}
	if want := "step:succeeded a ask:succeeded 40 step:succeeded b sleep:succeeded step:succeeded c"; strings.Join(listed, " ") != want {
		t.Errorf("got %v, %v", listed, err)
	}
}

func TestWaitInAnErrgroupDoesNotCancelRunningSteps(t *testing.T) {
	m := newKeyedMailbox(t)
	_, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		started := make(chan struct{})
		start := sync.OnceFunc(func() { close(started) })
		return nil, concurrently(ctx, func(ctx context.Context) error {
			defer start()
			return errorOf(Step(ctx, task, "model", func(ctx context.Context) (any, error) {
				m.record("model")
				start()
				untilSession(t, m.client, "the handler has asked", func(*session) bool { return len(task.job.open.calls) > 0 })
				return nil, errors.Join(m.say(ctx, task, "inner"), ctx.Err())
			}, nil))
		}, func(ctx context.Context) error {
			<-started
			return errorOf(Ask[bool](ctx, task, "OK?", nil))
		})
	}, true)
	if result.Outcome != OutcomeSucceeded {
		t.Error(result.Error)
	}
	m.expectEvents("model inner")
}

func TestStepThatAnErrgroupCancelsRunsAgainWithItsKey(t *testing.T) {
	m, keys := newKeyedMailbox(t), make(chan string, 2)
	_, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		started := make(chan struct{})
		return nil, concurrently(ctx, func(ctx context.Context) error {
			return errorOf(Step(ctx, task, "slow", func(ctx context.Context) (any, error) {
				keys <- StepKey(ctx)
				if close(started); task.Attempt == 1 {
					<-ctx.Done()
				}
				// Like net/http, which returns the sibling's error.
				return nil, context.Cause(ctx)
			}, nil))
		}, func(ctx context.Context) error {
			return errorOf(Step(ctx, task, "flaky", func(context.Context) (any, error) {
				if <-started; task.Attempt == 1 {
					return nil, errors.New("once")
				}
				return nil, nil
			}, noRetry))
		})
	})
	steps, _ := m.client.Steps(t.Context(), m.name, "task")
	if first, second := <-keys, <-keys; result.Outcome != OutcomeSucceeded || len(steps) != 3 || first != second || len(first) != 32 {
		t.Errorf("%+v, %+v, %s, %s", result, steps, first, second)
	}
}

func TestConcurrentStepsWithLargeResultsRunOnce(t *testing.T) {
	m := newKeyedMailbox(t)
	var runs atomic.Int32
	text, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		var branches []func(context.Context) error
		for i := range 30 {
			// The first two need parts, and more than the first page of the journal.
			want := bytes.Repeat([]byte{byte(i)}, max(1, (2-i)*300_000))
			branches = append(branches, func(ctx context.Context) error {
				got, err := Step(ctx, task, "tool", func(ctx context.Context) ([]byte, error) {
					runs.Add(1)
					return want, errors.Join(task.Emit(ctx, "x"), task.ReportCostContext(ctx, 1))
				}, &StepOptions{Key: strconv.Itoa(i), Cost: 5})
				if err == nil && !bytes.Equal(got, want) {
					t.Errorf("step %d has returned %d other bytes", i, len(got))
				}
				return err
			})
		}
		if err := concurrently(ctx, branches...); err != nil || task.Attempt > 1 {
			return nil, err
		}
		return nil, errors.New("once")
	})
	if result.Outcome != OutcomeSucceeded || runs.Load() != 30 || text != strings.Repeat("x", 30) {
		t.Errorf("%+v after %d runs, with %q", result, runs.Load(), text)
	}
}

func TestTaskIsSettledAfterTheStepsOfOtherGoroutines(t *testing.T) {
	m, late := newKeyedMailbox(t), make(chan error, 1)
	text, _ := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		started := make(chan struct{})
		concurrently(ctx, func(ctx context.Context) error { return errorOf(TakeInputs[any](ctx, task, "winner")) })
		go Step(ctx, task, "outer", func(stepCtx context.Context) (any, error) {
			close(started)
			untilSession(t, m.client, "the handler has returned", func(*session) bool { return task.job.handler.closed })
			// The late call comes from a goroutine that has lost a race, so it is no mistake.
			late <- m.say(ctx, task, "top")
			return nil, m.say(stepCtx, task, "inner")
		}, nil)
		<-started
		return nil, nil
	})
	steps, _ := m.client.Steps(t.Context(), m.name, "task")
	if err := <-late; text != "inner" || len(steps) != 2 || err == nil {
		t.Errorf("%q, %+v, %v", text, steps, err)
	}
}

func TestIgnoredSuspensionStillSuspendsAndHasNoEffects(t *testing.T) {
	m := newKeyedMailbox(t)
	text, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		if approved, _ := Ask[bool](ctx, task, "OK?", nil); approved {
			return "approved", nil
		}
		published := errorOf(task.Publish(ctx, TaskInput{To: m.name + "-refusals"}, nil))
		for i, err := range []error{task.Emit(ctx, "refused"), task.Save(ctx, "refused"), m.say(ctx, task, "refusal"), published} {
			if err != errSuspended {
				t.Errorf("call %d: %v", i, err)
			}
		}
		return "refused", nil
	}, true)
	if text != "" || string(result.Payload) != "approved" {
		t.Errorf("%q, %+v", text, result)
	}
}

func TestCaughtStepErrorIsTheSameInEveryRun(t *testing.T) {
	m := newKeyedMailbox(t)
	m.runTask(func(ctx context.Context, task *Task) (any, error) {
		_, err := Step(ctx, task, "load", func(context.Context) (any, error) {
			return nil, fmt.Errorf("no %w", Permanent(&fs.PathError{Op: "open", Path: "\xff", Err: fs.ErrNotExist}))
		}, nil)
		failed := err.(*StepError)
		want := StepError{Step: "load", Type: "fs.PathError", Message: "no open \uFFFD: file does not exist", Permanent: true, Final: true, Cause: failed.Cause}
		want.fields = `{"Op":"open","Path":"` + replacementJSON() + `"}`
		if *failed != want || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%#v", failed)
		}
		m.record(fmt.Sprint("cause:", errors.Is(failed.Cause, fs.ErrNotExist)))
		return nil, task.Sleep(ctx, 0, nil)
	})
	m.expectEvents("cause:true cause:true")
}

func TestPanicOfAStepInAGoroutineFailsTheAttemptWithItsStack(t *testing.T) {
	m := newKeyedMailbox(t)
	m.runTask(func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "outer", func(ctx context.Context) (any, error) {
			return nil, concurrently(ctx, func(ctx context.Context) error {
				return errorOf(Step(ctx, task, "inner", func(context.Context) (any, error) {
					m.record("inner")
					panic("crashed")
				}, noRetry))
			})
		}, noRetry)
	})
	m.expectEvents("inner inner")
	info, err := m.client.GetTask(t.Context(), m.name, "task", nil)
	if err != nil || info.DeadError != `step "outer" has failed: panic: crashed` || !strings.Contains(info.DeadStack, "step_test.go") {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestFailedStepRunsAgainAfterAPanicOrGoexitOfTheHandler(t *testing.T) {
	for _, end := range []func(){func() { panic("crashed") }, runtime.Goexit} {
		m := newKeyedMailbox(t)
		m.runTask(func(ctx context.Context, task *Task) (any, error) {
			Step(ctx, task, "flaky", func(context.Context) (any, error) {
				m.record("flaky")
				return nil, errors.New("no")
			}, noRetry)
			end()
			return nil, nil
		})
		m.expectEvents("flaky flaky")
	}
}

func TestMisuseOfStepsFailsTheTaskAndIsNotRecorded(t *testing.T) {
	var nest func(context.Context, *Task) (any, error)
	nest = func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "nested", func(ctx context.Context) (any, error) { return nest(ctx, task) }, nil)
	}
	for cause, body := range map[string]Handler{
		"inside 16 other steps":          nest,
		"Suspend is not possible inside": func(context.Context, *Task) (any, error) { return nil, Suspend("?", nil) },
		"does not fit its type": func(ctx context.Context, task *Task) (any, error) {
			Step(ctx, task, "ignored", func(context.Context) ([]fmt.Stringer, error) { return []fmt.Stringer{time.Second}, nil }, nil)
			return nil, RetryLater(0, nil)
		},
		`step "tool" is called twice with the key "k"`: func(ctx context.Context, task *Task) (any, error) {
			first, cancel := context.WithCancel(ctx)
			body := func(context.Context) (any, error) { cancel(); return nil, first.Err() }
			Step(first, task, "tool", body, &StepOptions{Key: "k"})
			return Step(ctx, task, "tool", body, &StepOptions{Key: "k"})
		},
		"a step that has ended": func(ctx context.Context, task *Task) (any, error) {
			var kept context.Context
			first, cancel := context.WithCancel(ctx)
			Step(first, task, "stream", func(ctx context.Context) (any, error) { kept = ctx; cancel(); return nil, ctx.Err() }, nil)
			return nil, task.Sleep(kept, 0, nil)
		},
	} {
		m := newKeyedMailbox(t)
		_, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
			return Step(ctx, task, "outer", func(ctx context.Context) (any, error) { return body(ctx, task) }, nil)
		})
		steps, _ := m.client.Steps(t.Context(), m.name, "task")
		if !strings.Contains(result.Error, cause) || result.Attempts != 1 || len(steps) > 0 {
			t.Errorf("%s: %+v, %+v", cause, result, steps)
		}
	}
}

func TestNoStepBeginsAfterAResultThatCannotBeStored(t *testing.T) {
	m := newKeyedMailbox(t)
	_, result := m.runTask(func(ctx context.Context, task *Task) (any, error) {
		m.say(ctx, task, "before")
		Step(ctx, task, "plan", func(context.Context) (any, error) { return make(chan int), nil }, nil)
		return nil, m.say(ctx, task, "refund")
	})
	if !strings.Contains(result.Error, `step "plan" can't be stored`) {
		t.Errorf("%+v", result)
	}
	m.expectEvents("before")
}

func TestStepWithAKeyWarnsIfItsResultCannotBeStored(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "pay", func(context.Context) (any, error) { return make(chan int), nil }, &StepOptions{Key: "call-1"})
	})
	r.until(EventEnd)
	r.expectWarnings("unstored")
}

func TestEarlyInputOfTheWrongTypeIsSkipped(t *testing.T) {
	m := newKeyedMailbox(t)
	m.publish(TaskInput{To: m.name, ID: "task", Retain: true})
	for _, input := range []any{"many", 40} {
		if _, err := m.client.Answer(t.Context(), m.name, "task", input, &AnswerOptions{Name: "paid"}); err != nil {
			t.Fatal(err)
		}
	}
	_, result := m.runTask(func(ctx context.Context, task *Task) (any, error) { return Receive[int](ctx, task, "paid", nil) })
	if string(result.Payload) != "40" {
		t.Errorf("%+v", result)
	}
}

func TestStepsThatRunAreSpans(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })
	m := newKeyedMailbox(t)
	m.runTask(func(ctx context.Context, task *Task) (any, error) {
		// The span of the delivery is the parent, even if the ctx lacks it.
		Step(context.Background(), task, "outer", func(ctx context.Context) (any, error) {
			return nil, m.say(ctx, task, "inner")
		}, &StepOptions{Key: "k", Cost: 7})
		return nil, task.Sleep(ctx, 0, nil)
	})
	names := map[string]string{}
	for _, span := range spans.Started() {
		names[span.SpanContext().SpanID().String()], _, _ = strings.Cut(span.Name(), " task:")
	}
	var got []string
	for _, span := range spans.Ended() {
		if attributes := attribute.NewSet(span.Attributes()...); attributes.HasValue("agenthub.step.id") {
			key, _ := attributes.Value("agenthub.step.key")
			cost, _ := attributes.Value("agenthub.step.cost")
			got = append(got, fmt.Sprint(names[span.Parent().SpanID().String()], ">", span.Name(), ":", key.AsString(), ":", cost.AsInt64()))
		}
	}
	if want := "step outer>step inner::0, process>step outer:k:7"; strings.Join(got, ", ") != want {
		t.Error(got)
	}
}

func TestAWaitHasOneSpanDespiteLaterTriesRunsAndAttempts(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })
	var tries, passes, ends atomic.Int32
	newKeyedMailbox(t).runTask(func(ctx context.Context, task *Task) (any, error) {
		if _, err := Ask[string](ctx, task, "Go on?", nil); err != nil {
			return nil, err
		}
		Step(ctx, task, "plan", func(context.Context) (int, error) { return 1, nil }, nil)
		if passes.Add(1) == 1 {
			return nil, RetryLater(time.Millisecond, errors.New("busy"))
		}
		_, err := Step(ctx, task, "print", func(ctx context.Context) (any, error) {
			if _, err := Receive[int](ctx, task, "paid", &AskOptions{Timeout: -1}); !errors.Is(err, ErrAnswerTimeout) {
				return nil, err
			}
			if tries.Add(1) == 1 {
				return nil, errors.New("no ink")
			}
			return nil, nil
		}, &StepOptions{Retry: &RetryPolicy{Backoff: time.Millisecond}})
		if err = errors.Join(err, task.Sleep(ctx, 0, nil)); err == nil && ends.Add(1) == 1 {
			err = errors.New("no paper")
		}
		return nil, err
	}, "yes")
	var got []string
	for _, span := range spans.Ended() {
		attributes := attribute.NewSet(span.Attributes()...)
		if end, isWait := attributes.Value("agenthub.wait.end"); isWait && span.Parent().IsValid() {
			got = append(got, span.Name()+" "+end.AsString())
		}
	}
	if strings.Join(got, ", ") != "wait ask input, wait receive elapsed, wait sleep elapsed" || ends.Load() != 2 {
		t.Error(got, ends.Load())
	}
}

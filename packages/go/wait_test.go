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
)

func TestFirstToHappenWinsARaceWithAWait(t *testing.T) {
	for _, pair := range []string{"never soon", "hour input", "never input", "hour child", "hour step"} {
		t.Run(pair, func(t *testing.T) {
			r := newTrial(t)
			loser, winner, _ := strings.Cut(pair, " ")
			r.start(func(ctx context.Context, task *Task) (any, error) {
				if task.Parent != nil {
					<-r.done
					return nil, nil
				}
				calls := map[string]func() error{
					"never": func() error { return errorOf(Receive[any](ctx, task, "never", nil)) },
					"input": func() error { return errorOf(Receive[any](ctx, task, "input", nil)) },
					"soon":  func() error { return task.Sleep(ctx, 300*time.Millisecond, nil) },
					"hour":  func() error { return task.Sleep(ctx, time.Hour, nil) },
					"child": func() error { return errorOf(task.Request(ctx, TaskInput{To: r.name}, nil)) },
					"step":  func() error { return r.say(ctx, task, "step") },
				}
				index, err := race(calls[loser], calls[winner])
				if err != nil {
					return nil, err
				}
				return index, rerun(ctx, task, 1)
			})
			switch winner {
			case "input":
				r.until(EventQuestion)
				r.send("input", 1)
			case "child":
				r.until(EventWait)
				r.proceed()
			}
			r.expect("1")
		})
	}
}

func TestInputReachesAHandlerWhileTheStepThatTriggersItRuns(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		go do(ctx, task, "send", nil, func(context.Context) error {
			r.send("signed", "yes")
			<-r.done
			return nil
		})
		answer, err := Receive[string](ctx, task, "signed", nil)
		if err == nil {
			r.proceed()
		}
		return answer, err
	})
	r.expect("yes")
}

func TestOnQuestionAnswersEachQuestionOnceWhileAStepRuns(t *testing.T) {
	r := newTrial(t)
	startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		go do(ctx, task, "slow", nil, func(context.Context) error { <-r.done; return nil })
		defer r.proceed()
		ask := func(key string) func(context.Context) error {
			return func(ctx context.Context) error {
				return do(ctx, task, "tool", &StepOptions{Key: key}, func(ctx context.Context) error { return errorOf(Ask[bool](ctx, task, "OK?", nil)) })
			}
		}
		return nil, concurrently(ctx, ask("a"), ask("b"))
	}, nil)
	_, err := r.client.RequestWithOptions(t.Context(), TaskInput{To: r.name}, RequestOptions{
		OnQuestion: func(_ context.Context, question Question) (any, error) { r.record(question.Text()); return true, nil },
	})
	if err != nil {
		t.Error(err)
	}
	r.expectEvents("OK? OK?")
}

func TestParentPassesOnEqualQuestionsOfItsSubtask(t *testing.T) {
	r := newTrial(t)
	_, result := r.runTask(func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			first, _ := Ask[int](ctx, task, "How much?", nil)
			second, err := Ask[int](ctx, task, "How much?", nil)
			return []int{first, second}, err
		}
		return task.Request(ctx, TaskInput{To: r.name}, &SubtaskOptions{
			OnQuestion: func(ctx context.Context, question Question) (any, error) {
				return Ask[int](ctx, task, question, nil)
			},
		})
	}, 1, 2)
	if string(result.Payload) != "[1,2]" {
		t.Errorf("%+v", result)
	}
}

func TestWaitInsideAStepRunsItsBodyAgainButNotItsInnerSteps(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		task.Emit(ctx, "1")
		answer, err := Step(ctx, task, "tool", func(ctx context.Context) (string, error) {
			task.Emit(ctx, "2")
			r.say(ctx, task, "a")
			answer, err := Ask[string](ctx, task, "OK?", nil)
			return answer, errors.Join(err, task.Emit(ctx, "3"), task.Sleep(ctx, 0, nil), task.Emit(ctx, "4"))
		}, retrying(2))
		return answer, errors.Join(err, task.Emit(ctx, "5"), rerun(ctx, task, 1))
	})
	r.until(EventQuestion)
	r.send("", "yes")
	if text := r.expect("yes"); text != "12a345" {
		t.Error(text)
	}
	r.expectEvents("a")
}

func TestStepThatChangesItsQuestionFailsWithAdvice(t *testing.T) {
	r := newTrial(t)
	r.client.handlerOptions.onChange = Continue
	_, result := r.runTask(func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "tool", func(ctx context.Context) (bool, error) { return Ask[bool](ctx, task, r.runs.Add(1), nil) }, nil)
	}, true)
	if !strings.Contains(result.Error, "inner step") || result.Attempts != 1 {
		t.Errorf("%+v", result)
	}
}

func TestHandlerThatReturnsDoesNotWaitForAWaitInsideAStep(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return race(func() error {
			return do(ctx, task, "tool", nil, func(ctx context.Context) error { r.proceed(); return task.Sleep(ctx, time.Hour, nil) })
		}, func() error { return do(ctx, task, "fast", nil, func(context.Context) error { <-r.done; return nil }) })
	})
	r.expect("1")
}

func TestCancelledReceivesLoseNoMessage(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		var got []int
		for round := 0; len(got) < 20; round++ {
			var message int
			racing, cancel := context.WithCancel(ctx)
			index, err := race(func() (err error) {
				message, err = Receive[int](racing, task, "m", nil)
				return err
			}, func() error { return task.Sleep(racing, time.Duration(round%3)*time.Millisecond, nil) })
			if cancel(); err != nil {
				return nil, err
			} else if index == 0 {
				got = append(got, message)
			}
		}
		return slices.IsSorted(got), rerun(ctx, task, 1)
	})
	for i := range 20 {
		r.send("m", i)
	}
	r.expect("true")
}

func TestAbandonedReceiveFailsTheTask(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for range 2 {
			receive := func() error { return errorOf(Receive[any](ctx, task, "m", nil)) }
			if _, err := race(receive, func() error { return task.Sleep(ctx, 200*time.Millisecond, nil) }); err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
	r.expectMistake(`an earlier receive("m") has lost a race`)
}

func TestHandlerThatWorksBesideTheLoserOfARaceFinishes(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		task.Emit(ctx, "1")
		race(func() error { return task.Sleep(ctx, time.Hour, nil) }, func() error { return r.say(ctx, task, "a") })
		if r.runs.Load() == 1 {
			untilSession(t, r.client, "the task is suspended", func(*session) bool { return task.job.suspended })
		}
		if err := task.Emit(ctx, "2"); err != nil {
			return nil, err
		}
		return nil, r.say(ctx, task, "b")
	})
	if text := r.expect(""); text != "1a2b" {
		t.Error(text)
	}
}

func TestCallAfterTheSettlementOfASuspendedTaskWarns(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		go func() {
			<-r.done
			time.Sleep(reactionTime)
			r.say(ctx, task, "send")
		}()
		return Receive[any](ctx, task, "signed", nil)
	})
	r.until(EventQuestion)
	r.proceed()
	until(t, "the task has a warning", func() bool {
		info, err := r.client.GetTask(t.Context(), r.name, "task", nil)
		return err == nil && len(info.ReplayWarnings()) > 0
	})
	r.expectWarnings("late")
}

func TestLoopThatIgnoresErrorsIsSuspended(t *testing.T) {
	r := newTrial(t)
	var rounds atomic.Int32
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for ; ; rounds.Add(1) {
			if message, err := Receive[string](ctx, task, "m", nil); err == nil {
				return []any{message, task.Attempt, rounds.Load() < 10}, nil
			}
		}
	})
	r.until(EventQuestion)
	r.send("m", "hello")
	r.expect(`["hello",1,true]`)
}

func TestSleepDoesNotTakeTheRecordOfARemovedOne(t *testing.T) {
	r := newTrial(t)
	r.client.handlerOptions.onChange = Continue
	var isDeployed atomic.Bool
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if !isDeployed.Load() {
			task.Sleep(ctx, 0, nil)
		}
		return nil, errors.Join(errorOf(Receive[any](ctx, task, "confirmed", nil)), task.Sleep(ctx, time.Hour, nil))
	})
	r.until(EventQuestion)
	isDeployed.Store(true)
	r.send("confirmed", true)
	until(t, "the task sleeps again", func() bool {
		steps, _ := r.client.Steps(t.Context(), r.name, "task")
		return len(steps) == 3 && steps[2].State == StepWaiting
	})
	r.expectWarnings("changed")
}

func TestRecordedAnswerWinsOverAPassedDeadline(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		remaining := time.Duration(3-2*r.runs.Load()) * time.Hour
		ctx, cancel := context.WithTimeout(ctx, 2*remaining)
		defer cancel()
		return Ask[string](ctx, task, "OK?", &AskOptions{Timeout: remaining})
	})
	r.until(EventQuestion)
	r.send("", "yes")
	r.expect("yes")
}

func TestTakeInputsNeverSuspendsAndIsRecorded(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for turn := range 120 {
			inputs, err := TakeInputs[int](ctx, task, "steer")
			if err != nil {
				return nil, err
			}
			for _, input := range inputs {
				r.record(fmt.Sprint(turn, ":", input))
			}
			if turn == 110 && r.runs.Load() == 1 {
				r.send("steer", 1)
				r.send("steer", "no number")
				r.send("steer", 2)
			}
		}
		return r.runs.Load(), rerun(ctx, task, 1)
	})
	r.expect("2", "input")
	r.expectEvents("111:1 111:2 111:1 111:2")
	if steps, err := r.client.Steps(t.Context(), r.name, "task"); len(steps) != 3 || steps[1].Kind != StepKindReceive || steps[1].Result.Text() != "2" {
		t.Error(steps, err)
	}
}

func TestAgentTakesMoreThanAHundredMessages(t *testing.T) {
	const messages = 120
	r, taken := newTrial(t), make(chan int, messages)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		for range messages {
			message, err := Receive[int](ctx, task, "m", nil)
			if err := errors.Join(err, do(ctx, task, "reply", nil, func(context.Context) error { taken <- message; return nil })); err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
	for i := range messages {
		if r.send("m", i); <-taken != i {
			t.Fatal("another message than", i)
		}
	}
	r.expect("")
}

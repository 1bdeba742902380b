package agenthub

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

type handlerPart func(context.Context, *Task) error

// runInTurn starts a handler whose runs call the parts one after the other.
func (r *trial) runInTurn(parts ...handlerPart) {
	r.start(func(ctx context.Context, task *Task) (any, error) {
		run := int(r.runs.Load())
		if err := parts[run-1](ctx, task); err != nil {
			return nil, Permanent(err)
		}
		if run < len(parts) {
			return nil, RetryLater(time.Millisecond, nil)
		}
		return "done", nil
	})
}

// stepsOf takes words, each of which is a name, or a name and a key with a colon between them.
func stepsOf(calls string) handlerPart {
	return func(ctx context.Context, task *Task) (err error) {
		for call := range strings.FieldsSeq(calls) {
			name, key, _ := strings.Cut(call, ":")
			err = errors.Join(err, do(ctx, task, name, &StepOptions{Key: key}, func(context.Context) error { return nil }))
		}
		return err
	}
}

func TestUnreachedWarningNamesBothSteps(t *testing.T) {
	r := newTrial(t)
	r.runInTurn(stepsOf("load charge:7 mail"), stepsOf("load pay ship"))
	r.expect("done", "unreached")
	info, err := r.client.GetTask(t.Context(), r.name, "task", &GetTaskOptions{IncludeHistory: true})
	want := `step("pay") has run, but step("charge") with the key "7", which had succeeded in an earlier run, was not ` +
		`called; check whether an effect was repeated (see "Steps that a replay leaves out")`
	if err != nil || len(info.ReplayWarnings()) != 1 || info.ReplayWarnings()[0].Message != want {
		t.Errorf("got %+v, %v", info, err)
	}
}

func TestUnreachedNeedsANewStepAndAnOmittedOne(t *testing.T) {
	for _, each := range []struct{ first, second, warnings string }{
		{"charge", "charge:7", "unreached"},
		{"charge:7", "charge", "unreached"},
		{"send send", "send report", "unreached"},
		{"send send", "send send send", ""},
		{"a b", "c b a", ""},
		{"a b", "b", ""},
		{"notify:1", "notify:2 ship", ""},
	} {
		t.Run(each.first+" then "+each.second, func(t *testing.T) {
			r := newTrial(t)
			r.runInTurn(stepsOf(each.first), stepsOf(each.second))
			r.expect("done", strings.Fields(each.warnings)...)
		})
	}
}

func TestUnreachedCountsANewStepAfterTheWaitThatHasEndedItsRun(t *testing.T) {
	for runs, warnings := range map[string]string{
		"charge, pay wait, pay wait":                     "unreached",
		"load charge, load pay wait, load pay wait ship": "unreached",
		"charge, pay wait, pay wait wait, pay wait wait": "unreached",
		"a b, b wait, b wait":                            "",
		"a, a b, b":                                      "",
		"a, a b, b wait, b wait":                         "",
		"a, b a wait, b a wait":                          "",
		"a, a b wait, b wait":                            "early_return",
	} {
		t.Run(runs, func(t *testing.T) {
			r, parts := newTrial(t), strings.Split(runs, ", ")
			r.start(func(ctx context.Context, task *Task) (any, error) {
				run := int(r.runs.Load())
				for name := range strings.FieldsSeq(parts[run-1]) {
					call := stepsOf(name)
					if name == "wait" {
						call = func(ctx context.Context, task *Task) error { return task.Sleep(ctx, time.Millisecond, nil) }
					}
					if err := call(ctx, task); err != nil {
						return nil, err
					}
				}
				if run < len(parts) {
					return nil, RetryLater(time.Millisecond, nil)
				}
				return "done", nil
			})
			r.expect("done", strings.Fields(warnings)...)
			info, err := r.client.GetTask(t.Context(), r.name, "task", &GetTaskOptions{IncludeHistory: true})
			if err != nil {
				t.Fatal(err)
			}
			for _, each := range info.ReplayWarnings() {
				if each.Kind == "unreached" && !strings.HasPrefix(each.Message, `step("pay") has run, but step("charge")`) {
					t.Errorf("got %q", each.Message)
				}
			}
		})
	}
}

func TestUnreachedAllowsOtherStepsOnlyInTheNextTry(t *testing.T) {
	quick := &StepOptions{Retry: &RetryPolicy{Backoff: time.Millisecond}}
	for name, each := range map[string]struct {
		outer, inner *StepOptions
		warnings     string
	}{"without retry": {noRetry, noRetry, "unreached"}, "next try": {noRetry, quick, ""}, "inside the next try": {quick, noRetry, ""}} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				upload := func(ctx context.Context) error {
					if r.runs.Load() > 1 {
						return stepsOf("mirror")(ctx, task)
					}
					// A failed try with output ends its run.
					return errors.Join(stepsOf("origin")(ctx, task), task.Emit(ctx, "uploading"), errOutage)
				}
				return "done", do(ctx, task, "publish", each.outer, func(ctx context.Context) error {
					return do(ctx, task, "upload", each.inner, upload)
				})
			})
			r.expect("done", strings.Fields(each.warnings)...)
		})
	}
}

func TestUnreachedIgnoresTheInnerStepsOfThisRun(t *testing.T) {
	r := newTrial(t)
	r.runInTurn(func(ctx context.Context, task *Task) error {
		return do(ctx, task, "order", nil, func(ctx context.Context) error {
			return stepsOf("charge ship")(ctx, task)
		})
	})
	r.expect("done")
}

func TestUnreachedAllowsASavedState(t *testing.T) {
	r := newTrial(t)
	r.runInTurn(func(ctx context.Context, task *Task) error {
		return errors.Join(stepsOf("load")(ctx, task), task.Save(ctx, "loaded"))
	}, stepsOf("ship"))
	r.expect("done")
}

func TestUnreachedAllowsAReplayFromAStep(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if r.runs.Load() > 1 {
			return "done", stepsOf("load plan replace")(ctx, task)
		}
		return nil, Permanent(errors.Join(stepsOf("load plan refund")(ctx, task), errors.New("the plan is wrong")))
	})
	r.until(EventEnd)
	admin, request := pb.NewAdminClient(r.client), &pb.ReplayFromStepRequest{Mailbox: r.name, TaskIds: []string{"task"}, Step: "plan"}
	preview, err := admin.ReplayFromStep(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	request.Confirmations = []string{preview.Tasks[0].Confirmation}
	if _, err := admin.ReplayFromStep(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	r.expect("done")
}

func TestUnreachedAllowsAnOmittedCompensation(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		err := do(ctx, task, "ship", noRetry, func(context.Context) error {
			if r.runs.Load() > 1 {
				return nil
			}
			return errOutage
		})
		if err != nil {
			return nil, errors.Join(err, stepsOf("apologize")(ctx, task))
		}
		return "done", nil
	})
	r.expect("done", "discarded")
}

func TestUnreachedAllowsTheStepsOfACallback(t *testing.T) {
	r := newTrial(t)
	child := r.name + "-child"
	startWorker(t, r.client, child, askClerk, nil)
	first := func(ctx context.Context, task *Task) error {
		choose := func(ctx context.Context, _ Question) (any, error) { return "this", stepsOf("choose")(ctx, task) }
		return errorOf(task.Request(ctx, TaskInput{To: child}, &SubtaskOptions{OnQuestion: choose}))
	}
	r.runInTurn(first, func(ctx context.Context, task *Task) error {
		return errors.Join(first(ctx, task), stepsOf("report")(ctx, task))
	})
	r.expect("done")
}

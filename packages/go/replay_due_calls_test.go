package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

type handlerPart func(context.Context, *Task) error

// runInTurn starts a handler whose runs call the parts one after the other.
func (r *trial) runInTurn(parts ...handlerPart) {
	r.start(func(ctx context.Context, task *Task) (any, error) {
		run := min(int(r.runs.Load()), len(parts))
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

// expectHeld waits until the broker has a hold with this reason.
func (r *trial) expectHeld(reason string) {
	r.t.Helper()
	var info *TaskInfo
	until(r.t, "the task is held or has ended", func() bool {
		info, _ = r.client.GetTask(r.t.Context(), r.name, "task", nil)
		return info == nil || info.Hold != nil || info.State == StateSucceeded || info.State == StateDead
	})
	if info == nil || info.Hold == nil || !strings.Contains(info.Hold.Reason, reason) {
		r.t.Errorf("got %+v, want a hold for %s", info, reason)
	}
}

func TestNewCallOrReturnFollowsTheRecordedCalls(t *testing.T) {
	for _, each := range []struct{ first, second, hold string }{
		{"load charge:7 mail", "load pay ship", `step("pay") is new to this task, but the handler has not repeated step("charge") with the key "7"; to continue`},
		{"charge", "charge:7", `step("charge") with the key "7" is new`},
		{"charge:7", "charge", `step("charge") is new`},
		{"send send", "send report", `step("report") is new`},
		{"a b", "c a b", `step("c") is new`},
		{"a b", "b", `the handler has returned without repeating step("a")`},
		{"mark", "", `the handler has returned without repeating step("mark")`},
		{"load:1 charge:1 load:2", "load:1 pay:1", `step("pay") with the key "1" is new`},
		{"load:1 charge:1 load:2", "load:1", `returned without repeating step("charge")`},
		{"notify:1 ship", "notify:2 report", `has not repeated step("ship")`},
		{"send send", "send send send", ""},
		{"a b", "b a c", ""},
		{"notify:1", "notify:2 ship", ""},
		// Loops over a map, and over the remaining items.
		{"load:1", "load:2 charge:2 load:1 charge:1 report", ""},
		{"load:1 load:2 charge:1", "load:2 load:1 charge:2 mail:2 charge:1 mail:1", ""},
		{"load:1 load:2 charge:1", "load:1 load:2 charge:2 report", ""},
	} {
		t.Run(each.first+" then "+each.second, func(t *testing.T) {
			r := newTrial(t)
			if r.runInTurn(stepsOf(each.first), stepsOf(each.second)); each.hold == "" {
				r.expect("done")
			} else {
				r.expectHeld(each.hold)
			}
		})
	}
}

func TestStepRunsAgainAfterRetryLaterWhateverFollows(t *testing.T) {
	for name, react := range map[string]handlerPart{
		"a result":          stepsOf(""),
		"an ordinary error": func(context.Context, *Task) error { return errors.New("failed") },
		"a step":            stepsOf("unlock"),
		"a saved state":     func(ctx context.Context, task *Task) error { return task.Save(ctx, "skip") },
		"a refused call":    func(ctx context.Context, task *Task) error { return Permanent(stepsOf("unlock")(ctx, task)) },
		"a loop": func(ctx context.Context, task *Task) error {
			for stepsOf("unlock")(ctx, task) != nil {
			}
			return nil
		},
	} {
		for _, place := range []string{"handler", "step"} {
			t.Run(name+" in a "+place, func(t *testing.T) {
				r := newTrial(t)
				var executions atomic.Int32
				r.start(func(ctx context.Context, task *Task) (any, error) {
					work := func(ctx context.Context) error {
						if task.State != nil || do(ctx, task, "pay", nil, func(context.Context) error {
							if executions.Add(1) == 1 {
								return RetryLater(time.Millisecond, nil)
							}
							return nil
						}) == nil {
							return nil
						}
						return react(ctx, task)
					}
					var err error
					if place == "step" {
						err = do(ctx, task, "outer", nil, work)
					} else {
						err = work(ctx)
					}
					return fmt.Sprint(executions.Load(), " in attempt ", task.Attempt, ", run ", r.runs.Load()), err
				})
				r.expect("2 in attempt 1, run 2")
			})
		}
	}
}

func TestNextTryRepeatsACompensationUnlessItKnowsItsTry(t *testing.T) {
	for _, undo := range []string{"step", "publish", "sleep", "known"} {
		t.Run(undo, func(t *testing.T) {
			r := newTrial(t)
			var hasFailed atomic.Bool
			r.start(func(ctx context.Context, task *Task) (any, error) {
				return "done", do(ctx, task, "book", &StepOptions{Retry: &RetryPolicy{Backoff: time.Millisecond}}, func(ctx context.Context) (err error) {
					if hasFailed.Load() {
						return stepsOf("reserve charge")(ctx, task)
					}
					switch err = stepsOf("reserve")(ctx, task); undo {
					case "publish":
						_, err = task.Publish(ctx, TaskInput{To: r.name + "-undo"}, nil)
					case "sleep":
						err = task.Sleep(ctx, 0, nil)
					case "known":
						StepAttempt(ctx)
						fallthrough
					default:
						err = stepsOf("release")(ctx, task)
					}
					hasFailed.Store(err == nil)
					return cmp.Or(err, errors.New("failed"))
				})
			})
			if undo == "known" {
				r.expect("done")
			} else {
				r.expectHeld(`step("charge") is new`)
			}
		})
	}
}

func TestSleepWithAKeyExcusesNoStep(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if err := task.Sleep(ctx, 0, &SleepOptions{Key: "first"}); err != nil {
			return nil, err
		}
		if r.runs.Load() > 2 {
			return nil, stepsOf("pay:2")(ctx, task)
		}
		return nil, errors.Join(stepsOf("charge:1")(ctx, task), task.Sleep(ctx, 0, &SleepOptions{Key: "second"}))
	})
	r.expectHeld(`step("pay") with the key "2" is new`)
}

func TestAcceptedChangeNeedsNoSecondAcceptance(t *testing.T) {
	d := newDeployment(t)
	d.change(d.stepsAndQuestion("charge"), continuing, func(ctx context.Context, task *Task) (any, error) {
		d.stepsAndQuestion("pay")(ctx, task)
		return Receive[string](ctx, task, "signed", nil)
	})
	until(t, "the task waits again", func() bool { return len(d.settlements) > 0 })
	d.deploy(WorkOptions{}, func(ctx context.Context, task *Task) (any, error) {
		d.stepsAndQuestion("pay")(ctx, task)
		return Receive[string](ctx, task, "signed", nil)
	})
	d.send("signed", "yes")
	d.expect("yes", "changed")
	d.expectEvents("charge pay")
}

func TestSubtaskWithAnotherPayloadIsHeld(t *testing.T) {
	for name, before := range map[string]string{"with a journal": "load", "without one": ""} {
		for _, key := range []string{"", "order"} {
			t.Run(name+key, func(t *testing.T) {
				r := newTrial(t)
				pay := func(ctx context.Context, task *Task) error {
					timed := TaskInput{To: r.name, Type: "echo", Payload: time.Now()}
					return errors.Join(stepsOf(before)(ctx, task), errorOf(task.Request(ctx, timed, &SubtaskOptions{Key: key})))
				}
				if r.runInTurn(pay, pay); key != "" {
					r.expect("done")
				} else {
					r.expectHeld("has another payload than in an earlier run; give it a key")
				}
			})
		}
	}
}

func TestGoroutinesThatStartInAnotherOrderAreNotHeld(t *testing.T) {
	for name, call := range map[string]func(ctx context.Context, task *Task, item string) error{
		"steps": func(ctx context.Context, task *Task, item string) error { return stepsOf(item)(ctx, task) },
		"sub-tasks": func(ctx context.Context, task *Task, item string) error {
			return errorOf(task.Request(ctx, TaskInput{To: task.To, Type: "echo", Payload: item}, nil))
		},
		"marked sub-tasks": func(ctx context.Context, task *Task, item string) error {
			return errors.Join(errorOf(task.Request(ctx, TaskInput{To: task.To, Type: "echo", Payload: item}, nil)), stepsOf(item)(ctx, task))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			branch := func(task *Task, item string, pause time.Duration) func(context.Context) error {
				return func(ctx context.Context) error { time.Sleep(pause); return call(ctx, task, item) }
			}
			r.runInTurn(func(ctx context.Context, task *Task) error {
				return concurrently(ctx, branch(task, "a", 0))
			}, func(ctx context.Context, task *Task) error {
				return concurrently(ctx, branch(task, "a", 600*time.Millisecond), branch(task, "b", 0), branch(task, "c", 0))
			})
			r.expect("done")
		})
	}
}

func TestSemaphoreAroundAStepAndASleepIsNotHeld(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		var slot sync.Mutex
		visit := func(item string, isLate bool) func(context.Context) error {
			return func(ctx context.Context) error {
				if isLate {
					time.Sleep(50 * time.Millisecond)
				}
				slot.Lock()
				defer slot.Unlock()
				err := do(ctx, task, "call", &StepOptions{Key: item}, func(context.Context) error { r.record("call"); return nil })
				return errors.Join(err, task.Sleep(ctx, time.Second, &SleepOptions{Key: item}))
			}
		}
		isFirst := r.runs.Load() == 1
		return "done", concurrently(ctx, visit("a", !isFirst), visit("b", isFirst))
	})
	r.expect("done")
	r.expectEvents("call call")
}

func TestTimeoutOfAStepDoesNotReplaceAHold(t *testing.T) {
	d := newDeployment(t)
	tool := func(name string) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			body := func(ctx context.Context) (any, error) { return d.stepsAndQuestion(name)(ctx, task) }
			return Step(ctx, task, "tool", body, &StepOptions{Timeout: 2 * time.Second})
		}
	}
	d.change(tool("charge"), WorkOptions{}, tool("pay"))
	d.expectHold(`step("pay") is new`)
	d.deploy(WorkOptions{}, tool("charge"))
	d.expect("no", "held")
}

func TestReplayRuleAllowsOtherStepsOnlyInTheNextTry(t *testing.T) {
	quick := &StepOptions{Retry: &RetryPolicy{Backoff: time.Millisecond}}
	for name, each := range map[string]struct {
		outer, inner *StepOptions
		hold         string
	}{"without retry": {noRetry, noRetry, `step("mirror") is new`}, "next try": {noRetry, quick, ""}, "inside the next try": {quick, noRetry, ""}} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				upload := func(ctx context.Context) error {
					if StepAttempt(ctx); r.runs.Load() > 1 {
						return stepsOf("mirror")(ctx, task)
					}
					// A failed try with output ends its run.
					return errors.Join(stepsOf("origin")(ctx, task), task.Emit(ctx, "uploading"), errOutage)
				}
				return "done", do(ctx, task, "publish", each.outer, func(ctx context.Context) error {
					StepAttempt(ctx)
					return do(ctx, task, "upload", each.inner, upload)
				})
			})
			if each.hold == "" {
				r.expect("done")
			} else {
				r.expectHeld(each.hold)
			}
		})
	}
}

func TestReplayRuleAllowsASavedState(t *testing.T) {
	r := newTrial(t)
	r.runInTurn(func(ctx context.Context, task *Task) error {
		return errors.Join(stepsOf("load")(ctx, task), task.Save(ctx, "loaded"))
	}, stepsOf("ship"))
	r.expect("done")
}

func TestReplayRuleAllowsAReplayFromAStep(t *testing.T) {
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

func TestReplayOfADeadLetterMayOmitACompensation(t *testing.T) {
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
	r.expectMistake("the task is not retried, because steps or sub-tasks have followed the error")
	r.confirmReplay(`step("ship")`)
	r.expect("done")
}

func TestReplayRuleAllowsTheStepsOfACallback(t *testing.T) {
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

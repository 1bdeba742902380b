package agenthub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "agenthub/agenthubv1"
	"agenthub/internal/testhooks"
)

var continuing = WorkOptions{OnChange: Continue}

// deployment is a trial whose worker is replaced. Its task has only one attempt.
type deployment struct {
	*trial
	// The options of each worker's client.
	options Options
	stop    func()
	// What the current worker has settled.
	settlements chan *pb.Settlement
}

func newDeployment(t *testing.T) *deployment {
	return &deployment{trial: newTrial(t), options: Options{Logger: quiet}}
}

type settlementSpy struct {
	grpc.ClientStream
	settlements chan<- *pb.Settlement
}

func (s settlementSpy) SendMsg(message any) error {
	frame, _ := message.(*pb.ClientFrame)
	for _, batch := range frame.GetSettle() {
		for _, each := range batch.Settlements {
			s.settlements <- each
		}
	}
	return s.ClientStream.SendMsg(message)
}

// deploy replaces the worker. The first call publishes the task.
func (d *deployment) deploy(options WorkOptions, handler Handler) {
	if d.stop == nil {
		d.publish(TaskInput{To: d.name, ID: "task", Retain: true, MaxAttempts: 1})
	} else {
		d.stop()
	}
	settlements := make(chan *pb.Settlement, 100)
	spy := grpc.WithStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		return settlementSpy{stream, settlements}, err
	})
	hooks := testhooks.Hooks{SkipsRetryDelays: true, DialOptions: []grpc.DialOption{spy}}
	client, err := Connect(testhooks.With(d.t.Context(), hooks), address, &d.options)
	if err != nil {
		d.t.Fatal(err)
	}
	d.settlements, d.stop = settlements, sync.OnceFunc(func() { client.Close() })
	d.t.Cleanup(d.stop)
	go client.Work(d.t.Context(), d.name, func(ctx context.Context, task *Task) (any, error) {
		d.runs.Add(1)
		return handler(ctx, task)
	}, &options)
}

// change runs a handler without options up to its question, and lets another one get the answer.
func (d *deployment) change(before Handler, options WorkOptions, after Handler) {
	d.deploy(WorkOptions{}, before)
	d.until(EventQuestion)
	d.deploy(options, after)
	d.send("", "no")
}

func (d *deployment) expectHold(reason string) {
	d.t.Helper()
	until(d.t, "the run ends", func() bool { return len(d.settlements) > 0 })
	if got := <-d.settlements; !strings.HasPrefix(got.GetReleased().GetHeld(), reason) {
		d.t.Fatalf("got %v, want a hold for %s", got, reason)
	}
}

func (r *trial) effect(ctx context.Context, task *Task, name string) error {
	return do(ctx, task, name, nil, func(context.Context) error { r.record(name); return nil })
}

func askClerk(ctx context.Context, task *Task) (any, error) {
	return Ask[string](ctx, task, "Refund?", nil)
}

// stepsAndQuestion returns a handler that ignores the errors of its steps.
func (r *trial) stepsAndQuestion(names ...string) Handler {
	return func(ctx context.Context, task *Task) (any, error) {
		for _, name := range names {
			r.effect(ctx, task, name)
		}
		return askClerk(ctx, task)
	}
}

func awaitJob(task *Task, ready func(*job) bool) {
	for isReady := false; !isReady; time.Sleep(time.Millisecond) {
		task.job.update(func() { isReady = ready(task.job) || task.job.output.ctx.Err() != nil })
	}
}

func TestNoReactionSwallowsAHoldAndARollbackContinues(t *testing.T) {
	type call = func(context.Context) error
	for name, react := range map[string]func(context.Context, *Task, call) error{
		"return": func(ctx context.Context, _ *Task, pay call) error { return pay(ctx) },
		"ignore": func(ctx context.Context, _ *Task, pay call) error { pay(ctx); return nil },
		"fail":   func(ctx context.Context, _ *Task, pay call) error { return Permanent(pay(ctx)) },
		"panic":  func(ctx context.Context, _ *Task, pay call) error { panic(pay(ctx)) },
		"loop": func(ctx context.Context, _ *Task, pay call) error {
			for pay(ctx) != nil {
			}
			return nil
		},
		"deadline": func(ctx context.Context, _ *Task, pay call) error {
			ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
			defer cancel()
			return concurrently(ctx, pay)
		},
		"return early": func(ctx context.Context, task *Task, pay call) error {
			go pay(ctx)
			awaitJob(task, func(j *job) bool { return j.handler.order.calls == 3 })
			time.Sleep(time.Second)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			lookUp := func(ctx context.Context, task *Task) error {
				defer d.effect(ctx, task, "report")
				return do(ctx, task, "lookup", noRetry, func(context.Context) error { d.record("lookup"); return errOutage })
			}
			old := func(ctx context.Context, task *Task) (any, error) {
				lookUp(ctx, task)
				return askClerk(ctx, task)
			}
			d.change(old, WorkOptions{}, func(ctx context.Context, task *Task) (any, error) {
				failed := lookUp(ctx, task)
				return "paid", react(ctx, task, func(ctx context.Context) error { return errors.Join(failed, d.effect(ctx, task, "pay")) })
			})
			d.expectHold(`step("pay") is new`)
			d.deploy(WorkOptions{}, old)
			d.expect("no", "held")
			d.expectEvents("lookup report")
		})
	}
}

func TestEachKindOfNewCallIsHeldOrAccepted(t *testing.T) {
	// Each function makes another call for another text.
	for want, call := range map[string]func(ctx context.Context, task *Task, text string) error{
		`step("a") with the key "new"`: func(ctx context.Context, task *Task, text string) error {
			return do(ctx, task, "a", &StepOptions{Key: text}, func(context.Context) error { return nil })
		},
		`sleep() with the key "new"`: func(ctx context.Context, task *Task, text string) error {
			return task.Sleep(ctx, 0, &SleepOptions{Key: text})
		},
		`takeInputs("new")`: func(ctx context.Context, task *Task, text string) error {
			return errorOf(TakeInputs[any](ctx, task, text))
		},
		`request("type:`: func(ctx context.Context, task *Task, text string) error {
			return errorOf(task.Request(ctx, TaskInput{To: task.To + "-child", Payload: text}, nil))
		},
		`publish("type:`: func(ctx context.Context, task *Task, text string) error {
			return errorOf(task.Publish(ctx, TaskInput{To: task.To + "-child", Payload: text}, nil))
		},
		`cleanup("type:`: func(ctx context.Context, task *Task, text string) error {
			return errorOf(task.Cleanup(ctx, TaskInput{To: task.To + "-child", Payload: text}, nil))
		},
	} {
		handler := func(text string) Handler {
			return func(ctx context.Context, task *Task) (any, error) {
				return Step(ctx, task, "tool", func(ctx context.Context) (any, error) {
					if err := call(ctx, task, text); err != nil {
						return nil, err
					}
					return askClerk(ctx, task)
				}, nil)
			}
		}
		for _, wayOut := range []string{"rollback", "accept"} {
			t.Run(want+wayOut, func(t *testing.T) {
				d := newDeployment(t)
				startWorker(t, d.client, d.name+"-child", func(context.Context, *Task) (any, error) { return nil, nil }, nil)
				d.change(handler("old"), WorkOptions{}, handler("new"))
				if d.expectHold(want); wayOut == "rollback" {
					d.deploy(WorkOptions{}, handler("old"))
					d.expect("no", "held")
				} else {
					d.deploy(continuing, handler("new"))
					d.expect("no", "held", "changed")
				}
			})
		}
	}
}

func TestCancellationOfANewRequestDoesNotLetTheNextRunSendIt(t *testing.T) {
	for name, delay := range map[string]time.Duration{"before the call": 0, "during the call": 200 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			startWorker(t, d.client, d.name+"-child", func(_ context.Context, task *Task) (any, error) {
				d.record(string(task.Payload))
				return nil, nil
			}, nil)
			handler := func(text string) Handler {
				return func(ctx context.Context, task *Task) (any, error) {
					if _, err := task.Request(ctx, TaskInput{To: d.name + "-child", Payload: text}, nil); err != nil {
						return nil, err
					}
					return askClerk(ctx, task)
				}
			}
			d.change(handler("old"), WorkOptions{}, func(ctx context.Context, task *Task) (any, error) {
				ctx, cancel := context.WithCancel(ctx)
				if time.AfterFunc(delay, cancel); delay == 0 {
					<-ctx.Done()
				}
				handler("new")(ctx, task)
				return nil, RetryLater(time.Second, errors.New("busy"))
			})
			<-d.settlements
			d.deploy(WorkOptions{}, handler("new"))
			d.expectHold(`request("type:`)
			d.expectEvents("old")
		})
	}
}

func TestPublishThatWaitsForOtherGoroutinesOutlastsTheHandler(t *testing.T) {
	d := newDeployment(t)
	d.change(d.stepsAndQuestion("removed"), continuing, func(ctx context.Context, task *Task) (any, error) {
		answer, err := askClerk(ctx, task)
		go func() {
			d.record(fmt.Sprint(errorOf(task.Publish(ctx, TaskInput{To: d.name + "-child"}, &SubtaskOptions{Detached: true}))))
		}()
		awaitJob(task, func(j *job) bool { return j.handler.order.calls == 2 })
		return answer, err
	})
	d.expect("no", "changed")
	d.expectEvents("removed <nil>")
}

func TestHoldLetsARunningBodyFinishAndWithdrawsNoWait(t *testing.T) {
	d := newDeployment(t)
	handler := func(isChanged bool) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			return nil, concurrently(ctx, func(ctx context.Context) error {
				return do(ctx, task, "tool", nil, func(ctx context.Context) error {
					if _, err := askClerk(ctx, task); err != nil {
						return err
					}
					if d.record("body"); isChanged {
						d.proceed()
						awaitJob(task, func(j *job) bool { return j.changes.waiting > 0 })
						time.Sleep(stallDelay + time.Second)
					}
					return ctx.Err()
				})
			}, func(ctx context.Context) error {
				return errorOf(task.Request(ctx, TaskInput{To: d.name + "-child"}, nil))
			}, func(ctx context.Context) error {
				return task.Sleep(ctx, time.Hour, nil)
			}, func(ctx context.Context) error {
				if !isChanged {
					return d.effect(ctx, task, "old")
				}
				<-d.done
				return d.effect(ctx, task, "new")
			})
		}
	}
	d.change(handler(false), WorkOptions{}, handler(true))
	d.expectHold(`step("new")`)
	d.deploy(continuing, func(ctx context.Context, task *Task) (any, error) {
		return fmt.Sprintf("%d steps, %d waits", len(task.job.journal.steps), len(task.job.journal.opened)), nil
	})
	d.expect("2 steps, 2 waits", "held", "changed")
	d.expectEvents("old body")
}

func TestLoserThatOutlastsTheSuspensionNeitherHoldsNorHidesAChange(t *testing.T) {
	for _, isChanged := range []bool{false, true} {
		t.Run(fmt.Sprint(isChanged), func(t *testing.T) {
			d := newDeployment(t)
			raceBefore := func(rest Handler) Handler {
				return func(ctx context.Context, task *Task) (any, error) {
					racing, cancel := context.WithCancel(ctx)
					lost := make(chan error, 1)
					go func() {
						lost <- do(racing, task, "slow", nil, func(context.Context) error {
							d.record("slow")
							d.proceed()
							<-t.Context().Done()
							return nil
						})
					}()
					do(ctx, task, "fast", nil, func(context.Context) error { <-d.done; return nil })
					if cancel(); d.runs.Load() > 1 {
						<-lost
					}
					return rest(ctx, task)
				}
			}
			if isChanged {
				d.change(raceBefore(askClerk), WorkOptions{}, raceBefore(d.stepsAndQuestion("pay")))
				d.expectHold(`step("pay")`)
			} else {
				d.change(raceBefore(askClerk), WorkOptions{}, raceBefore(askClerk))
				d.expect("no")
			}
			d.expectEvents("slow")
		})
	}
}

func TestKeyedStepsInAnotherOrderNeitherHoldNorWarn(t *testing.T) {
	// Each loop gets the items in another order in each run, as a map or a semaphore may admit them.
	for name, loop := range map[string]func(items []string, visit func(string)){
		"map": func(items []string, visit func(string)) {
			for _, item := range items {
				visit(item)
			}
		},
		"semaphore": func(items []string, visit func(string)) {
			var running sync.WaitGroup
			slots := make(chan struct{}, 2)
			for _, item := range items {
				slots <- struct{}{}
				running.Go(func() { visit(item); <-slots })
			}
			running.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			handler := func(ctx context.Context, task *Task) (any, error) {
				items := []string{"a", "b", "c", "d"}
				if d.runs.Load() > 1 {
					slices.Reverse(items)
				}
				loop(items, func(item string) {
					got, err := Step(ctx, task, "bill", func(context.Context) (string, error) { d.record("bill"); return item, nil }, &StepOptions{Key: item})
					if got != item {
						t.Error(item, got, err)
					}
				})
				answer, err := askClerk(ctx, task)
				return answer, errors.Join(err, d.effect(ctx, task, "end"))
			}
			d.change(handler, WorkOptions{}, handler)
			d.expect("no")
			d.expectEvents("bill bill bill bill end")
		})
	}
}

func TestFunctionDecidesOnceInARunAndItsFailureHolds(t *testing.T) {
	d := newDeployment(t)
	deciding := func(decide OnChangeFunc) WorkOptions { return WorkOptions{OnChange: decide} }
	changed := d.stepsAndQuestion("b", "c")
	d.change(d.stepsAndQuestion("a"), deciding(func(*Task) OnChange { panic("no database") }), changed)
	d.expectHold(`step("b")`)
	d.deploy(deciding(func(*Task) OnChange { return "yes" }), changed)
	d.expectHold(`step("b")`)
	d.deploy(deciding(func(task *Task) OnChange { d.record(task.ID); return Continue }), changed)
	d.expect("no", "held", "changed")
	d.expectEvents("a task b c")
}

func TestOptionOfTheClientAppliesToAWorkerWithoutIt(t *testing.T) {
	d := newDeployment(t)
	d.options.OnChange = Continue
	d.change(d.stepsAndQuestion("a"), WorkOptions{}, d.stepsAndQuestion("b"))
	d.expect("no", "changed")
}

func TestRetryAppliesOnlyToTheLaterStepsOfAJournalThatBeganWithoutIt(t *testing.T) {
	for name, each := range map[string]struct {
		worker StepDefaults
		step   *StepOptions
		tries  int
	}{
		"on":               {worker: StepDefaults{Retry: &RetryPolicy{}}, tries: 5},
		"off for a step":   {step: noRetry, tries: 1},
		"off for a worker": {worker: StepDefaults{Retry: noRetry.Retry}, tries: 1},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			handler := func(ctx context.Context, task *Task) (any, error) {
				do(ctx, task, "early", nil, func(context.Context) error { d.record("early"); return errOutage })
				answer, err := askClerk(ctx, task)
				do(ctx, task, "late", each.step, func(context.Context) error { d.record("late"); return errOutage })
				return answer, err
			}
			d.deploy(WorkOptions{Steps: StepDefaults{Retry: noRetry.Retry}}, handler)
			d.until(EventQuestion)
			d.deploy(WorkOptions{Steps: each.worker}, handler)
			d.send("", "no")
			d.expect("no")
			d.expectEvents("early" + strings.Repeat(" late", each.tries))
		})
	}
}

func versionOf(_ context.Context, task *Task) (any, error) { return task.Version, nil }

func TestTaskKeepsItsVersionAndALowerWorkerHoldsIt(t *testing.T) {
	later := RetryLater(200*time.Millisecond, nil)
	for name, begin := range map[string]Handler{
		"unfinished step": func(ctx context.Context, task *Task) (any, error) {
			return nil, do(ctx, task, "a", nil, func(context.Context) error { return later })
		},
		"sub-task": func(ctx context.Context, task *Task) (any, error) {
			return nil, errors.Join(errorOf(task.Publish(ctx, TaskInput{To: task.To + "-child"}, nil)), later)
		},
		"state":   func(ctx context.Context, task *Task) (any, error) { return nil, errors.Join(task.Save(ctx, 1), later) },
		"suspend": func(context.Context, *Task) (any, error) { return nil, Suspend("?", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			d.options.Version = 2
			d.deploy(WorkOptions{}, begin)
			settlement := <-d.settlements
			if d.deploy(WorkOptions{Version: 1}, versionOf); settlement.GetReleased().GetSuspension() != nil {
				d.send("", "no")
			}
			d.expectHold("the task has begun with version 2 of its handler, but the worker has version 1; run a worker with version 2")
			d.deploy(WorkOptions{Version: 3}, func(ctx context.Context, task *Task) (any, error) {
				if name == "sub-task" {
					begin(ctx, task)
				}
				return versionOf(ctx, task)
			})
			d.expect("2", "held")
		})
	}
}

func TestTaskOfAWorkerWithoutAVersionHasVersion0(t *testing.T) {
	for name, begin := range map[string]Handler{
		"ask":     askClerk,
		"suspend": func(context.Context, *Task) (any, error) { return nil, Suspend("?", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			d.change(begin, WorkOptions{Version: 1}, func(ctx context.Context, task *Task) (any, error) {
				begin(ctx, task)
				return versionOf(ctx, task)
			})
			d.expect("0")
		})
	}
}

func TestInvalidHandlerOptionsAreRefused(t *testing.T) {
	client := connectAgent(t, address, "invalid-options")
	for want, options := range map[string]WorkOptions{
		"OnChange must be":       {OnChange: OnChange("stop")},
		"an OnChangeFunc":        {OnChange: OnChangeFunc(nil)},
		"Version must be from 0": {Version: -1},
	} {
		_, err := Connect(t.Context(), address, &Options{OnChange: options.OnChange, Version: options.Version})
		for _, err := range []error{err, client.Work(t.Context(), "type:invalid-options", versionOf, &options)} {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	}
}

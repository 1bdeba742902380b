package agenthubtest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"agenthub"
	pb "agenthub/agenthubv1"
)

const day = 24 * time.Hour

var input = agenthub.TaskInput{To: "type:a", MaxAttempts: 1}

// line is one call of a handler. It gets the result of the line before.
type line func(ctx context.Context, task *agenthub.Task, previous any) (any, error)

func program(version int, lines ...line) StartWorkers {
	return func(w *Workers) {
		w.Work("type:mail", func(context.Context, *agenthub.Task) (any, error) { return "sent", nil }, nil)
		w.Work("type:policy", func(ctx context.Context, task *agenthub.Task) (any, error) { return ask(ctx, task, nil) }, nil)
		w.Work("type:a", func(ctx context.Context, task *agenthub.Task) (value any, err error) {
			for _, each := range lines {
				if value, err = each(ctx, task, value); err != nil {
					break
				}
			}
			return value, err
		}, &agenthub.WorkOptions{Version: version})
	}
}

func keyed(name, key, value string) line {
	return func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return agenthub.Step(ctx, task, name, func(context.Context) (string, error) { return value, nil }, &agenthub.StepOptions{Key: key})
	}
}

func step(name, value string) line { return keyed(name, "", value) }

func request(to, payload string) line {
	return func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return task.Request(ctx, agenthub.TaskInput{To: to, Payload: payload}, nil)
	}
}

func ask(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
	return agenthub.Ask[bool](ctx, task, "Sure?", nil)
}

func receive(ctx context.Context, task *agenthub.Task, previous any) (any, error) {
	card, err := agenthub.Receive[string](ctx, task, "card", &agenthub.AskOptions{Timeout: day})
	if errors.Is(err, agenthub.ErrAnswerTimeout) {
		return "late", nil
	}
	return fmt.Sprint(previous, " ", card), err
}

func sleep(ctx context.Context, task *agenthub.Task, previous any) (any, error) {
	return previous, task.Sleep(ctx, day, nil)
}

func randomKey(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
	id, err := step("id", rand.Text())(ctx, task, nil)
	if err != nil {
		return nil, err
	}
	return keyed("use", id.(string), "")(ctx, task, nil)
}

func approve(agenthub.Content) any { return true }

func kindsOf(findings []Finding) string {
	var kinds []string
	for _, each := range findings {
		kinds = append(kinds, each.Kind)
	}
	return strings.Join(kinds, " ")
}

type failingTest struct {
	testing.TB
	message string
}

func (f *failingTest) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func expectFailure(t *testing.T, message string, test func(testing.TB)) {
	t.Helper()
	failing := &failingTest{TB: t}
	var running sync.WaitGroup
	running.Go(func() { test(failing) })
	if running.Wait(); !strings.Contains(failing.message, message) {
		t.Errorf("the failure is %q instead of %q", failing.message, message)
	}
}

func expect(t *testing.T, expected string, values ...any) {
	t.Helper()
	if actual := strings.TrimSpace(fmt.Sprintln(values...)); actual != expected {
		t.Errorf("%q instead of %q", actual, expected)
	}
}

func TestAMissingBrokerIsReported(t *testing.T) {
	t.Setenv("AGENTHUB_COMMAND", t.TempDir()+"/missing")
	expectFailure(t, "put agenthub on the PATH", func(t testing.TB) { StartBroker(t) })
	t.Setenv("AGENTHUB_COMMAND", "../../../agenthub")
	expectFailure(t, "no-such-flag", func(t testing.TB) { StartBroker(t, "--no-such-flag") })
}

func TestTheHarness(t *testing.T) {
	t.Setenv("AGENTHUB_COMMAND", "../../../agenthub")
	h := StartHarness(t)
	for name, test := range map[string]func(*testing.T, *Harness){
		"follows its script": testScript, "skips delays": testDelays, "reports mistakes": testMistakes,
		"finds a loop over a map": testMapLoop, "reports holds": testHolds, "checks changes": testChanges,
		"reports changed results": testChangedResults, "compares state": testState,
		"reports a wrong ctx": testWrongContext, "warns of a stub beside its handler": testSharedMailbox,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, h)
		})
	}
}

func testScript(t *testing.T, h *Harness) {
	clerk := func(ctx context.Context, task *agenthub.Task, previous any) (any, error) {
		answer, err := agenthub.AskWithSender[bool](ctx, task, "Pay?", &agenthub.AskOptions{Answerers: []string{"group:clerks", "!loopback"}})
		return fmt.Sprint(previous, " ", answer.OnBehalfOf), err
	}
	run := h.Run(t, program(0, randomKey, request("type:policy", ""), receive, receive, sleep, clerk), input, &Options{
		Answers:     []any{true, OnBehalfOf{"eva", true}},
		Inputs:      map[string][]any{"card": {agenthub.ErrAnswerTimeout, "visa"}},
		CheckReplay: true,
	})
	expect(t, "late visa eva 2 Pay? [[] [group:clerks !loopback]]", string(run.Result.Payload), len(run.Steps), run.Questions[1].Text(), run.Answerers)

	run = h.Run(t, program(0, func(_ context.Context, task *agenthub.Task, _ any) (any, error) {
		if len(task.Inputs) < 2 {
			return nil, agenthub.SuspendWithOptions("More?", nil, agenthub.SuspendOptions{Answerers: []string{"group:clerks"}})
		}
		return task.Inputs[1].Text(), nil
	}), input, &Options{Answers: []any{"a", "b"}})
	expect(t, "b [[group:clerks] [group:clerks]]", string(run.Result.Payload), run.Answerers)

	attempt := func(ctx context.Context, task *agenthub.Task, previous any) (any, error) {
		return step("attempt", fmt.Sprint(previous, ",", task.Attempt))(ctx, task, nil)
	}
	run = h.Run(t, program(0, step("a", "a"), attempt, attempt), agenthub.TaskInput{To: "type:a"}, &Options{CrashAfter: 2})
	expect(t, "a,1,2", string(run.Result.Payload))
}

func testDelays(t *testing.T, h *Harness) {
	var runs, tries atomic.Int32
	run := h.Run(t, program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		if runs.Add(1) == 1 {
			return nil, agenthub.RetryLater(time.Hour, errors.New("busy"))
		}
		return agenthub.Step(ctx, task, "charge", func(context.Context) (int32, error) { return tries.Add(1), errors.New("declined") }, nil)
	}), input, &Options{AllowFailure: true, Steps: agenthub.StepDefaults{Retry: &agenthub.RetryPolicy{MaxAttempts: 3, Backoff: day, MaxBackoff: day}}})
	expect(t, "failed 3", run.Result.Outcome, tries.Load())
}

func testMistakes(t *testing.T, h *Harness) {
	hang := func(ctx context.Context, _ *agenthub.Task, _ any) (any, error) { <-ctx.Done(); return nil, ctx.Err() }
	for message, each := range map[string]struct {
		line    line
		options Options
	}{
		"type:a asks 'Sure?', but question 1 has no answer": {ask, Options{}},
		"the answers [false] were not asked for":            {ask, Options{Answers: []any{true, false}}},
		`the broker refuses "perhaps"`:                      {ask, Options{Answers: []any{"perhaps"}}},
		"'Sure?' can't time out":                            {ask, Options{Answers: []any{agenthub.ErrAnswerTimeout}}},
		"were not received":                                 {sleep, Options{Inputs: map[string][]any{"card": {1}}}},
		"CrashAfter 1 was not reached":                      {sleep, Options{CrashAfter: 1}},
		"can't be combined":                                 {sleep, Options{CrashAfter: 1, CheckReplay: true}},
		"waits for the input 'card'":                        {receive, Options{}},
		"type:b has no worker":                              {request("type:b", ""), Options{}},
		"has not ended within":                              {hang, Options{Timeout: 50 * time.Millisecond}},
		"has not succeeded":                                 {step("", ""), Options{}},
		"Version":                                           {sleep, Options{Version: -1}},
	} {
		expectFailure(t, message, func(t testing.TB) { h.Run(t, program(0, each.line), input, &each.options) })
	}
}

func testMapLoop(t *testing.T, h *Harness) {
	invoices := func(keyOf func(string) string) StartWorkers {
		return program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
			for customer := range map[string]int{"ann": 10, "bob": 20, "cat": 30, "dan": 40, "eva": 50, "fay": 60} {
				if _, err := keyed("invoice", keyOf(customer), customer)(ctx, task, nil); err != nil {
					return nil, err
				}
			}
			return nil, nil
		}, ask)
	}
	options := &Options{Answers: []any{true}, CheckReplay: true}
	h.Run(t, invoices(strings.Clone), input, options)
	// Ten crashes are inside the loop, and each keeps the order in 14 of 64 cases. So 1 in 4 million checks passes.
	expectFailure(t, "differs from the undisturbed one:\n  result of step 'invoice'", func(t testing.TB) {
		h.Run(t, invoices(func(string) string { return "" }), input, options)
	})
}

func testHolds(t *testing.T, h *Harness) {
	var runs atomic.Int32
	workers := program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return keyed("look", fmt.Sprint(min(runs.Add(1), 2)), fmt.Sprint(task.Version))(ctx, task, nil)
	}, ask)
	options := &Options{Answer: approve, CheckReplay: true, Reset: func() { runs.Store(0) }, Version: 3}
	expectFailure(t, "a task of type:a is held: ", func(t testing.TB) { h.Run(t, workers, input, options) })
	options.OnChange = agenthub.Continue
	expect(t, "3", h.Run(t, workers, input, options).Steps[1].Result.Text())

	parent := program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return request("type:mail", rand.Text())(ctx, task, nil)
	})
	check := &Options{CheckReplay: true}
	expectFailure(t, "with a crash after sub-task 1 (type:mail)", func(t testing.TB) { h.Run(t, parent, input, check) })
	h.Run(t, program(0, request("type:mail", "a")), input, check)
	expectFailure(t, "nothing to check", func(t testing.TB) { h.Run(t, program(0), input, check) })
}

func testChanges(t *testing.T, h *Harness) {
	a, b, charge, mail := step("a", "1"), step("b", "1"), step("charge", ""), request("type:mail", "a")
	branch := func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		if task.Version < 2 {
			return step("charge", "other")(ctx, task, nil)
		}
		return step("pay", "")(ctx, task, nil)
	}
	wrapped := func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return agenthub.Step(ctx, task, "b", func(ctx context.Context) (any, error) { return a(ctx, task, nil) }, nil)
	}
	save := func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return nil, task.Save(ctx, "begun")
	}
	from := func(index int) line {
		return func(_ context.Context, _ *agenthub.Task, text any) (any, error) { return text.(string)[index:], nil }
	}
	for title, each := range map[string]struct {
		old, new []line
		kinds    string
	}{
		"safe edits":                     {[]line{charge, randomKey, mail, sleep}, []line{branch, randomKey, mail, sleep, b, mail}, ""},
		"a renamed step":                 {[]line{a, ask}, []line{b, ask}, "held held"},
		"a renamed step beside a branch": {[]line{charge, a}, []line{branch, b}, "held"},
		"a wrapped step":                 {[]line{a}, []line{wrapped}, "held"},
		"a new key":                      {[]line{a}, []line{keyed("a", "key", "1")}, "held"},
		"a changed payload":              {[]line{mail}, []line{request("type:mail", "b")}, "held"},
		"a dropped question":             {[]line{ask}, nil, "held"},
		"a new format of a key":          {[]line{keyed("a", "7", "1")}, []line{keyed("a", "order-7", "1")}, "repeated"},
		"a renamed step after Save":      {[]line{save, a}, []line{save, b}, "repeated"},
		"a dropped question after Save":  {[]line{save, ask}, []line{save}, "dropped"},
		"swapped steps":                  {[]line{a, step("a", "2")}, []line{step("a", "2"), a}, "swapped"},
		"a new format":                   {[]line{a}, []line{step("a", "$1"), from(1)}, "differs"},
		"a panic":                        {[]line{a}, []line{step("a", "USD1"), from(3)}, "failed"},
	} {
		found := h.CheckChange(t, program(1, each.old...), program(2, each.new...), input, &Options{Answer: approve, ReturnFindings: true})
		if kindsOf(found) != each.kinds {
			t.Error(title, found)
		}
	}
	continuing := &Options{Answer: approve, ReturnFindings: true, OnChange: agenthub.Continue}
	expect(t, "repeated changed repeated changed", kindsOf(h.CheckChange(t, program(1, a, ask), program(2, b, ask), input, continuing)))
	expectFailure(t, "  held, with a switch after step 1 ('a'): a task of type:a is held: step(\"b\") is new", func(t testing.TB) {
		h.CheckChange(t, program(0, a, ask), program(0, b, ask), input, &Options{Answer: approve})
	})
	expectFailure(t, "the old code has no step", func(t testing.TB) { h.CheckChange(t, program(0), program(0), input, nil) })
}

// receipt has a method that might restore its unexported field, so a step accepts it.
type receipt struct {
	Order string
	cents int
}

func (r *receipt) UnmarshalJSON(data []byte) error {
	type plain receipt
	return json.Unmarshal(data, (*plain)(r))
}

func testChangedResults(t *testing.T, h *Harness) {
	type quote struct {
		At      time.Time
		Total   *big.Int
		Message *pb.Content
		Extra   any
		Tags    []string `json:",omitempty"`
		cache   int      `json:"-"`
		cents   int
	}
	returning := func(cents int) StartWorkers {
		return program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
			value := quote{time.Now(), big.NewInt(7), &pb.Content{Value: &pb.Content_Text{Text: "a"}}, 1, []string{}, 1, cents}
			_, err := agenthub.Step(ctx, task, "price", func(context.Context) ([]*quote, error) { return []*quote{&value}, nil }, nil)
			return nil, err
		})
	}
	options := &Options{CheckReplay: true}
	expect(t, "[step 'price': result[0].Extra changes from int to float64]", h.Run(t, returning(0), input, options).ChangedResults)
	expectFailure(t, "result[0].cents is an unexported field", func(t testing.TB) { h.Run(t, returning(4000), input, options) })

	paying := program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return agenthub.Step(ctx, task, "pay", func(context.Context) (receipt, error) { return receipt{"A-17", 4000}, nil }, nil)
	})
	h.Run(t, paying, input, nil)
	expectFailure(t, "step 'pay': result.cents changes from 4000 to 0", func(t testing.TB) { h.Run(t, paying, input, options) })
}

func testState(t *testing.T, h *Harness) {
	var rows atomic.Int32
	write := func(commits bool) line {
		return func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
			var uncommitted int32
			_, err := agenthub.Step(ctx, task, "write", func(context.Context) (any, error) {
				if commits {
					rows.Add(1)
				} else {
					uncommitted++
				}
				return nil, nil
			}, nil)
			if err == nil {
				_, err = ask(ctx, task, nil)
			}
			return uncommitted, err
		}
	}
	commit := func(_ context.Context, _ *agenthub.Task, uncommitted any) (any, error) {
		rows.Add(uncommitted.(int32))
		return nil, nil
	}
	options := &Options{Answer: approve, CheckReplay: true, Reset: func() { rows.Store(0) }, ReadState: func() any { return rows.Load() }}
	h.Run(t, program(0, write(true), sleep, commit), input, options)
	expectFailure(t, "without a suspension, the task differs from the undisturbed one:\n  state: \"1\" instead of \"0\"", func(t testing.TB) {
		h.Run(t, program(0, write(false), sleep, commit), input, options)
	})
	expectFailure(t, "ReadState needs CheckReplay", func(t testing.TB) { h.Run(t, program(0), input, &Options{ReadState: options.ReadState}) })
}

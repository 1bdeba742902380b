// Package agenthubtest tests handlers through a real broker. A [Harness] answers questions from a script, skips sleeps,
// crashes workers, and checks that changed code can continue the tasks of the old code.
package agenthubtest

import (
	"log/slog"
	"testing"
	"time"

	"agenthub"
)

// Harness is a broker for tests of handlers. Parallel subtests may share one.
type Harness struct{ Broker }

// Options configure [Harness.Run] and [Harness.CheckChange]. All of them are optional.
type Options struct {
	// Answers has the answer to each question of the task and its sub-tasks, in order. The value
	// [agenthub.ErrAnswerTimeout] leaves a question unanswered. See also [OnBehalfOf].
	Answers []any
	// Answer replaces Answers if questions come in any order. It runs on another goroutine than the test.
	Answer func(question agenthub.Content) any
	// Inputs has such a list for each name that [agenthub.Receive] waits for.
	Inputs map[string][]any
	// Reset is called before each task, to reset your fakes.
	Reset func()
	// AllowFailure accepts an undisturbed task that does not succeed.
	AllowFailure bool
	// Timeout is how long each task may take. Default: one minute.
	Timeout time.Duration

	// CrashAfter makes the worker crash when this many steps of the task have ended. A new worker continues. Only for Run.
	CrashAfter int
	// CheckReplay runs a new task for each step and request of the undisturbed one, with a crash after it. The test fails on
	// the replay warning late, if storing loses a part of a step's result, or if steps, questions, sub-tasks or
	// the result differ. Only for Run.
	CheckReplay bool
	// ReadState returns plain values without nested pointers, such as a table's rows. CheckReplay calls it after each task,
	// and compares the items of a slice in any order. It then also runs a task that its waits don't suspend.
	ReadState func() any
	// ReturnFindings makes CheckChange return its findings instead of failing the test.
	ReturnFindings bool

	// Logger and the following fields are the [agenthub.Options] of the workers. By default, they log nothing.
	Logger        *slog.Logger
	Steps         agenthub.StepDefaults
	OnChange      agenthub.ChangePolicy
	Version       int
	LargePayloads bool
}

// StartHarness starts a broker like [StartBroker], on which a task waits neither for a back-off nor for a lost worker.
func StartHarness(t testing.TB, flags ...string) *Harness {
	t.Helper()
	return &Harness{StartBroker(t, append([]string{
		"--delivery-backoff-initial-ms=1ms", "--delivery-backoff-max-ms=1ms", "--session-grace-ms=0",
		// A debugger may pause a worker for a long time.
		"--session-heartbeat-ms=1m", "--session-timeout-ms=1h",
	}, flags...)...)}
}

// Run publishes a task in a new namespace, and runs the workers until the task has ended. Sleeps, back-offs and the delays
// of retries end at once.
//
// The test fails if the task does not succeed, if an answer or an input is missing, refused or unused, if a requested
// mailbox has no worker, if a task is held, if the crash is not reached, if CheckReplay fails, and after the timeout.
func (h *Harness) Run(t testing.TB, workers StartWorkers, task agenthub.TaskInput, options *Options) TaskRun {
	t.Helper()
	s := h.setup(t, task, options)
	if s.CrashAfter < 0 || (s.CrashAfter > 0 && s.CheckReplay) {
		t.Fatalf("CrashAfter must be the number of a step, from 1, and can't be combined with CheckReplay")
	}
	if s.ReturnFindings {
		t.Fatalf("ReturnFindings is an option of CheckChange")
	}
	first, err := s.runChecked(workers, point{kindStep, s.CrashAfter})
	logWarnings(t, first)
	check(t, err)
	if s.CrashAfter > 0 && !first.hasCrashed {
		t.Fatalf("CrashAfter %d was not reached: the number of ended steps is %d", s.CrashAfter, len(first.pointsOf(kindStep)))
	}
	check(t, first.unused)
	if s.CheckReplay {
		check(t, checkReplay(s, workers, first))
	}
	return first.TaskRun
}

// CheckChange checks that the new workers can continue a task of the old ones. It runs the task undisturbed with each, and
// then once for each step, suspension and requested sub-task, with a switch from the old to the new workers at that point.
//
// The test fails if there are findings, or if an undisturbed run fails as in [Harness.Run].
func (h *Harness) CheckChange(t testing.TB, oldWorkers, newWorkers StartWorkers, task agenthub.TaskInput, options *Options) []Finding {
	t.Helper()
	s := h.setup(t, task, options)
	if s.CrashAfter != 0 || s.CheckReplay {
		t.Fatalf("CrashAfter and CheckReplay are options of Run")
	}
	c := &change{setup: s, oldWorkers: oldWorkers, newWorkers: newWorkers}
	findings, err := c.findings()
	logWarnings(t, c.new)
	check(t, err)
	if len(findings) > 0 && !s.ReturnFindings {
		t.Fatalf("%s", describeFindings(findings))
	}
	return findings
}

func (h *Harness) setup(t testing.TB, task agenthub.TaskInput, options *Options) setup {
	t.Helper()
	if options == nil {
		options = &Options{}
	}
	if options.Answer != nil && options.Answers != nil {
		t.Fatalf("set only one of Answer and Answers")
	}
	if options.ReadState != nil && !options.CheckReplay {
		t.Fatalf("ReadState needs CheckReplay")
	}
	return setup{Options: *options, ctx: t.Context(), address: h.Address, task: task}
}

func logWarnings(t testing.TB, run *trial) {
	t.Helper()
	if run != nil {
		for _, each := range run.Warnings {
			t.Logf("warning: %s", each)
		}
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

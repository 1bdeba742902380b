package agenthubtest

import (
	"context"
	"strings"
	"testing"

	"agenthub"
)

func expectWarning(t *testing.T, run TaskRun, part string) {
	t.Helper()
	if len(run.Warnings) != 1 || !strings.Contains(run.Warnings[0], part) {
		t.Errorf("the warnings are %q instead of one with %q", run.Warnings, part)
	}
}

func testWrongContext(t *testing.T, h *Harness) {
	pay := program(0, func(ctx context.Context, task *agenthub.Task, _ any) (any, error) {
		return agenthub.Step(ctx, task, "pay", func(context.Context) (string, error) { return agenthub.StepKey(ctx), nil }, nil)
	})
	expectFailure(t, `the body of step "pay" has called StepKey`, func(t testing.TB) { h.Run(t, pay, input, nil) })
}

func testSharedMailbox(t *testing.T, h *Harness) {
	stub := func(context.Context, *agenthub.Task) (any, error) { return "stub", nil }
	app := program(0, request("type:mail", "a"), sleep)
	run := h.Run(t, func(w *Workers) {
		app(w)
		w.Work("type:mail", stub, nil)
	}, input, nil)
	expectWarning(t, run, "type:mail: several workers share this mailbox")

	run = h.Run(t, func(w *Workers) {
		program(0, step("plan", "a"), sleep)(w)
		w.Work("office", stub, &agenthub.WorkOptions{Types: []string{"print"}})
		w.Work("office", stub, &agenthub.WorkOptions{Types: []string{"scan"}})
	}, agenthub.TaskInput{To: "type:a"}, &Options{CrashAfter: 1})
	expect(t, "[]", run.Warnings)
}

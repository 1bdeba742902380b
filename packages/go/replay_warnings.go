package agenthub

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	pb "agenthub/agenthubv1"
)

// ReplayWarning says that a run of a handler may differ from an earlier one, or has left work behind, so the result of its
// task may be wrong.
type ReplayWarning struct {
	// Kind is changed, keys, discarded, unrecorded, unstored, receive, late, diverged, early_return, unreached, converted, held,
	// unawaited, orphaned or context. Expect further kinds.
	Kind string
	// Message says what has happened, and what to change.
	Message string
}

// replayWarningsOf returns a pointer, so that the struct that holds it stays comparable.
func replayWarningsOf(messages []*pb.ReplayWarning) *[]ReplayWarning {
	if len(messages) == 0 {
		return nil
	}
	warnings := make([]ReplayWarning, len(messages))
	for i, each := range messages {
		warnings[i] = ReplayWarning{each.Kind, each.Message}
	}
	return &warnings
}

// ReplayWarnings returns the first eight warnings of the task. For an ended task, set [GetTaskOptions.IncludeHistory].
func (i *TaskInfo) ReplayWarnings() []ReplayWarning {
	if i.replayWarnings != nil {
		return *i.replayWarnings
	}
	return i.Record.ReplayWarnings()
}

// ReplayWarnings returns the first eight warnings of the task.
func (r *TaskRecord) ReplayWarnings() []ReplayWarning {
	if r == nil || r.replayWarnings == nil {
		return nil
	}
	return *r.replayWarnings
}

// The broker deduplicates warnings by their text, so a text contains nothing that differs between runs.
func newWarning(kind, format string, args ...any) *pb.ReplayWarning {
	return &pb.ReplayWarning{Kind: kind, Message: fmt.Sprintf(format, args...)}
}

// describeCall names a call as all SDKs do, such as step("charge").
func describeCall(call stepName) string {
	method := call.parts[0]
	switch {
	case method == "ask" || method == "sleep":
		return method + "()"
	case method == "take":
		method = "takeInputs"
	case call.isCleanup:
		method = "cleanup"
	}
	return fmt.Sprintf("%s(%q)", method, cmp.Or(call.mailbox, call.parts[1]))
}

func describeKeyedCall(call stepName) string {
	if call.key == "" {
		return describeCall(call)
	}
	return fmt.Sprintf("%s with the key %q", describeCall(call), call.key)
}

const isBehind = "the handler has not repeated all calls up to its last wait"

const toContinue = `to continue, start a worker that makes the recorded calls (see "Held tasks")`

func warningOfHold(call string) *pb.ReplayWarning {
	return newWarning("held", "%s is new to this task, and has not started: %s; %s", call, isBehind, toContinue)
}

func warningOfIgnoredAnswer() *pb.ReplayWarning {
	return newWarning("held", "the task has an answer to a question that the handler does not ask; %s", toContinue)
}

func warningOfDivergence(call string) *pb.ReplayWarning {
	return newWarning("diverged", "%s is new to this task, and may repeat an effect: %s; "+
		`OnChange: agenthub.Hold stops such calls (see "Held tasks")`, call, isBehind)
}

// The next step if a value that an earlier run has accepted is invalid.
const acceptStored = `declare a type that accepts the stored value (see "Validators")`

func warningOfOutdatedAnswer(kind, call string) *pb.ReplayWarning {
	return newWarning(kind, "the answer to %s is no longer valid, although an earlier run has continued after it; %s", call, acceptStored)
}

func warningOfConversion(step string) *pb.ReplayWarning {
	return newWarning("converted", "the result of step %q changes by being stored, because its type decodes the stored JSON into "+
		"another value: convert values in the body instead of UnmarshalJSON", step)
}

func warningOfEarlyReturn(scope string) *pb.ReplayWarning {
	return newWarning("early_return", "%s has returned without repeating the calls of an earlier run, so the rest of its work "+
		"may be missing; put each decision into a step, because a check outside a step sees the task's own earlier effects", scope)
}

func warningOfUnreached(added, omitted stepName) *pb.ReplayWarning {
	return newWarning("unreached", "%s has run, but %s, which had succeeded in an earlier run, was not called; check whether an "+
		`effect was repeated (see "Steps that a replay leaves out")`, describeKeyedCall(added), describeKeyedCall(omitted))
}

func warningOfVersion1() *pb.ReplayWarning {
	return newWarning("held", "the task's journal has replay version 1, which this SDK continues only at feature level %d; "+
		"upgrade all brokers, and raise cluster.featureLevel if it is set", continuedReplayLevel)
}

func warningOfVersion(task, worker int) *pb.ReplayWarning {
	return newWarning("held", "the task has begun with version %d of its handler, but the worker has version %d; "+
		"run a worker with version %[1]d or higher", task, worker)
}

func warningOfStall(scope string) *pb.ReplayWarning {
	return newWarning("changed", "%s has not repeated the calls of an earlier run, so concurrent outcomes may arrive in another order: "+
		"put slow work and decisions into steps, and keep the old calls for old tasks with task.Version", scope)
}

func warningOfSleeps(scope string) *pb.ReplayWarning {
	return newWarning("changed", "the sleeps without a key in %s differ from those of an earlier run: give each sleep a key", scope)
}

func warningOfReaction(step string) *pb.ReplayWarning {
	return newWarning("changed", "the handler reacts to the error of step %q in another way than an earlier run: "+
		"branch on the Type and the Fields of a StepError, not on its Cause", step)
}

func warningOfDeadline() *pb.ReplayWarning {
	return newWarning("unrecorded", "the deadline of a ctx does not end a wait while its task is suspended: "+
		"use the timeout in AskOptions, or a race with Sleep")
}

func warningOfCause() *pb.ReplayWarning {
	return newWarning("unrecorded", "later runs get the timeout of a ctx without its cause: "+
		"use context.WithTimeout, and test for context.DeadlineExceeded")
}

func warningOfKeys(step string) *pb.ReplayWarning {
	return newWarning("keys", "several goroutines run step %q without a key, so they may get each other's results: set StepOptions.Key", step)
}

func warningOfEqualWaits() *pb.ReplayWarning {
	return newWarning("keys", "several goroutines make equal calls of Ask or Receive, so they may get each other's answers: "+
		"put the item into the question, or into the name of the input")
}

func warningOfReceives(name string) *pb.ReplayWarning {
	return newWarning("receive", "an earlier Receive of %q is still pending, and takes the next input: "+
		"cancel its ctx, or use the timeout in AskOptions instead of a race", name)
}

func warningOfDiscard(call string) *pb.ReplayWarning {
	return newWarning("discarded", "%s runs again, although later steps have reacted to its error: "+
		"turn its retry on (StepOptions.Retry), so that the handler gets only final errors", call)
}

func warningOfUnrecorded(call string) *pb.ReplayWarning {
	return newWarning("unrecorded", "the handler has continued after an error of %s that later runs don't get: return that error", call)
}

func warningOfUnstored(name string) *pb.ReplayWarning {
	return newWarning("unstored", "step %q has no stored outcome, so a replay from an earlier step may repeat its effect with another key", name)
}

func warningOfLateCall() *pb.ReplayWarning {
	return newWarning("late", "the handler was still working when its task was suspended: "+
		"put slow work into a step, cancel a wait that has lost a race, and return the error of a wait")
}

func isLooseEnd(warning *pb.ReplayWarning) bool {
	return warning.Kind == "unawaited" || warning.Kind == "orphaned" || warning.Kind == "context"
}

func warningOfUnawaited(call string) *pb.ReplayWarning {
	return newWarning("unawaited", "the handler has returned while %s was pending in a goroutine, so nothing gets its outcome; "+
		"wait for that goroutine, or cancel the ctx of the call", call)
}

func warningOfUnobserved(call string) *pb.ReplayWarning {
	return newWarning("unawaited", "%s has failed in a goroutine after the handler had returned; wait for that goroutine, and return its error", call)
}

func warningOfOrphan(mailbox string) *pb.ReplayWarning {
	return newWarning("orphaned", "the handler has returned before its sub-task in %q has ended, so that sub-task is cancelled; "+
		"publish it with Detached: true, or use Request", mailbox)
}

func warningOfContext(step, call string) *pb.ReplayWarning {
	return newWarning("context", "the body of %s has called %s with a ctx from outside the step, so the call is no part of the step; "+
		"name the body's parameter ctx, and pass that on", step, call)
}

// warningOfInput omits the text of the error, which may quote the value.
func warningOfInput(input *pb.Input, kind reflect.Type, err error) *pb.ReplayWarning {
	what, sender, field := "answer", "an unknown sender", ""
	if input.GetName() != "" {
		what = fmt.Sprintf("input %q", input.GetName())
	}
	if input.GetAnsweredBy() != "" {
		sender = input.GetAnsweredBy() + " at " + optionalTime(input.GetAtMs()).UTC().Format("2006-01-02T15:04:05.000Z")
	}
	var mismatch *json.UnmarshalTypeError
	if errors.As(err, &mismatch) && mismatch.Field != "" {
		field, kind = mismatch.Field+": ", mismatch.Type
	}
	return newWarning("input", "the %s from %s does not count, because the handler's type refuses it (%.150sno valid %.150s); "+
		"see the worker's log", what, sender, field, kind)
}

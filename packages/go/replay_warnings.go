package agenthub

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	pb "agenthub/agenthubv1"
)

// ReplayWarning says that something unusual has happened to a run of a handler.
type ReplayWarning struct {
	// Kind is held, changed, late, input or unstored. A task that an older release has run may have other kinds.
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

// callLabel names a call as all SDKs do, in markers and in messages. The name of a sub-task is its mailbox.
type callLabel struct{ method, name, key string }

func (n stepName) label() callLabel {
	switch method := n.parts[0]; {
	case method == "ask":
		return callLabel{method: method}
	case method == "take":
		return callLabel{"takeInputs", n.parts[1], ""}
	case n.isCleanup:
		return callLabel{"cleanup", n.mailbox, n.subtaskKey}
	default:
		return callLabel{method, cmp.Or(n.mailbox, n.parts[1]), cmp.Or(n.key, n.subtaskKey)}
	}
}

func (l callLabel) isSubtask() bool {
	return l.method == "request" || l.method == "publish" || l.method == "cleanup"
}

func (l callLabel) isUnfinishedStep() bool { return l.method == "step" && l.name == "" }

func (l callLabel) String() string {
	if l.isUnfinishedStep() {
		return "an unfinished step"
	}
	call := l.method + "()"
	if l.name != "" {
		call = fmt.Sprintf("%s(%q)", l.method, l.name)
	}
	if l.key != "" {
		call += fmt.Sprintf(" with the key %q", l.key)
	}
	return call
}

// describeCall omits the key.
func describeCall(call stepName) string {
	label := call.label()
	return callLabel{label.method, label.name, ""}.String()
}

const toContinue = `to continue, start a worker that makes the recorded calls (see "Held tasks")`

// The next step if a value that an earlier run has accepted is invalid.
const acceptStored = `declare a type that accepts the stored value (see "Validators")`

func warningOfAcceptance(change string) *pb.ReplayWarning {
	return newWarning("changed", "%s; OnChange has accepted that", change)
}

func warningOfVersion1() *pb.ReplayWarning {
	return newWarning("held", "the task's journal has replay version 1, which this SDK continues only at feature level %d; "+
		"upgrade all brokers, and raise cluster.featureLevel if it is set", continuedReplayLevel)
}

func warningOfVersion(task, worker int) *pb.ReplayWarning {
	return newWarning("held", "the task has begun with version %d of its handler, but the worker has version %d; "+
		"run a worker with version %[1]d or higher", task, worker)
}

func warningOfUnstored(name string) *pb.ReplayWarning {
	return newWarning("unstored", "step %q has no stored outcome, so a replay from an earlier step may repeat its effect with another key", name)
}

func warningOfLateCall() *pb.ReplayWarning {
	return newWarning("late", "the handler was still working when its task was suspended: "+
		"put slow work into a step, cancel a wait that has lost a race, and return the error of a wait")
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

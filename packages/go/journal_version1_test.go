package agenthub

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// waitsOf lists each wait with its kind, its name and its duration, and then its end with the numbers of the inputs and the event.
func waitsOf(j *journal) string {
	var waits []string
	for _, id := range slices.Sorted(maps.Keys(j.opened)) {
		wait := j.opened[id]
		text := fmt.Sprintf("%s %s(%s%d)", id, strings.TrimPrefix(wait.Kind.String(), "WAIT_KIND_"), wait.InputName, wait.GetDurationMs())
		if wait.end != nil {
			text += fmt.Sprintf(" %s%v@%d", strings.TrimPrefix(wait.end.End.String(), "WAIT_END_"), wait.end.InputNumbers, j.numbers[id])
		}
		waits = append(waits, text)
	}
	return strings.Join(waits, ", ")
}

func TestEventsOfVersion1AreReadAsWaits(t *testing.T) {
	for name, each := range map[string]struct{ events, want string }{
		"an answer":                         {"question:q input::y", "q ASK(0) INPUT[2]@2"},
		"a named input":                     {"question:r::pay input::y", "r RECEIVE(pay0) INPUT[2]@2"},
		"a timeout":                         {"question:q timeout", "q ASK(0) ELAPSED[]@2"},
		"a question without an answer":      {"question:q attempt", ""},
		"the second answer to a question":   {"question:q input::bad question:q input::y", "q ASK(0) INPUT[4]@4"},
		"an input answers only once":        {"question:q input::y input::z", "q ASK(0) INPUT[2]@2"},
		"the answer to Suspend":             {"question:q question: input::z", ""},
		"a discarded timeout":               {"question:q timeout discarded:q", ""},
		"a sleep":                           {"wait:s", "s SLEEP(30) ELAPSED[]@1"},
		"a woken sleep":                     {"wait:s woken:s", "s SLEEP(30) ELAPSED[]@1"},
		"an early input":                    {"early::a:pay early::b:pay wait:r:2:pay", "r RECEIVE(pay0) INPUT[2]@3"},
		"a question that shows a wait":      {"opened:q question:q:1 input::y", "q UNSPECIFIED(0)"},
		"a wait event that shows a wait":    {"opened:s wait:s", "s UNSPECIFIED(0)"},
		"a withdrawn wait stays withdrawn":  {"opened:s withdrawn:s wait:s", ""},
		"a question that is asked anew":     {"question:q opened:q question:q:2 input::y", "q UNSPECIFIED(0)"},
		"later events follow in one stream": {"wait:a opened:b wait:b elapsed:b", "a SLEEP(30) ELAPSED[]@1, b UNSPECIFIED(0) ELAPSED[]@4"},
	} {
		j := mustFold(t, each.events, false)
		if got := waitsOf(j); got != each.want || j.count != len(strings.Fields(each.events)) {
			t.Errorf("%s: got %q after %d events, want %q", name, got, j.count, each.want)
		}
	}
}

func TestEarlyInputOfVersion1IsTaken(t *testing.T) {
	untaken := mustFold(t, "early::a:pay early::b:pay wait:r:1:pay", true).received.untaken["pay"]
	if got := slices.Collect(maps.Keys(untaken)); !slices.Equal(got, []uint32{2}) {
		t.Errorf("got %v", got)
	}
}

func TestHandlerIsMutedUpToTheWaitOfVersion1WhoseOutputReadersKeep(t *testing.T) {
	for _, each := range []struct {
		events    string
		continues bool
		// The calls after whose outcomes the handler's output is dropped. ^ is its beginning.
		want string
	}{
		{"step:a question:b input::y step:c", false, "^a"},
		{"step:a question:b input::y step:c wait:d step:e", true, "^abc"},
		{"step:a question:b input::y step:c wait:d step:e", false, "^a"},
		{"step:a wait:b woken:b", true, "^a"},
		{"step:a wait:b", false, ""},
		{"step:a question:b input::y question: input::z", true, ""},
		{"wait:a opened:b suspended::1 wait:b elapsed:b", true, "^a"},
	} {
		j, got := mustFold(t, each.events, each.continues), ""
		mute := j.muting.of("", &j.reader)
		for handed, id := range strings.Split("^abcde", "") {
			if mute.pass(handed, "", j.numbers[id]); mute.drops() {
				got += id
			}
		}
		if got != each.want {
			t.Errorf("%+v: got %q", each, got)
		}
	}
}

// deliverVersion1 delivers a task whose journal has these events and no header, in a cluster with this level.
func deliverVersion1(t *testing.T, level uint32, events string, handler Handler) *scriptedBroker {
	b, client := startScripted(t)
	go client.Work(t.Context(), "a", handler, &WorkOptions{Version: 2})
	start := &pb.JournalStart{ContinuesAttempt: true}
	for _, event := range eventsOf(events) {
		serialized, _ := proto.Marshal(event)
		start.Events, start.EventCount = append(start.Events, serialized), start.EventCount+1
	}
	task := &pb.Task{To: "a", Id: "1", Continuation: &pb.Continuation{Journal: start}}
	delivery := &pb.Delivery{Attachment: b.nextAttach().Attachment, Lease: leaseOf(1), Attempt: 1, Task: task}
	b.outgoing <- &pb.ServerFrame{ClusterLevel: level, Delivery: []*pb.Delivery{delivery}}
	return b
}

// firstID returns the ID of the handler's first call with this name.
func firstID(name stepName) string {
	id, _ := new(stepIDs).next("", name)
	return id
}

func nameOfText(question string) stepName {
	return nameOfAsk(&pb.Content{Value: &pb.Content_Text{Text: question}})
}

func TestJournalOfVersion1GetsOnlyItsHeaderAndRepeatsNothing(t *testing.T) {
	events := fmt.Sprintf("chunk::Hello wait:%s step:%s question:%s input::yes",
		firstID(nameOfSleep("")), firstID(nameOfStep("pay", "")), firstID(nameOfText("Ship?")))
	b := deliverVersion1(t, continuedReplayLevel, events, func(ctx context.Context, task *Task) (any, error) {
		err := errors.Join(task.Emit(ctx, "Hello"), task.Sleep(ctx, 0, nil),
			do(ctx, task, "pay", nil, func(context.Context) error { return Permanent(errors.New("paid twice")) }))
		// A new question with this schema would be refused.
		answer, askErr := Ask[string](ctx, task, "Ship?", &AskOptions{Schema: []byte(`{"type": "text"}`)})
		return fmt.Sprint(answer, task.Version), errors.Join(err, askErr)
	})
	batch := b.nextWrite()
	header := &pb.JournalEntry{Entry: &pb.JournalEntry_Header{Header: &pb.JournalHeader{ReplayVersion: 3}}}
	if want := (&pb.Write{Lease: leaseOf(1), Number: 1, Entries: []*pb.JournalEntry{header}}); !proto.Equal(batch.Writes[0], want) {
		t.Errorf("got %v", batch)
	}
	b.answerWrite(batch)
	if got := b.nextSettlement(); string(got.GetCompleted().GetPayload()) != "yes0" {
		t.Errorf("got %v", got)
	}
}

func TestJournalOfVersion1IsHeldUntilTheLevelCanStoreItsHeader(t *testing.T) {
	b := deliverVersion1(t, continuedReplayLevel-1, "step:a", func(context.Context, *Task) (any, error) {
		t.Error("the handler has run")
		return nil, nil
	})
	batch := b.nextWrite()
	if entries := batch.Writes[0].Entries; len(entries) != 1 || entries[0].GetWarning().GetKind() != "held" {
		t.Errorf("got %v", entries)
	}
	b.answerWrite(batch)
	want := "the task's journal has replay version 1, which this SDK continues only at feature level 7; " +
		"upgrade all brokers, and raise cluster.featureLevel if it is set"
	if got := b.nextSettlement(); got.GetReleased().GetHeld() != want {
		t.Errorf("got %v", got)
	}
}

func TestCallInAQuestionCallbackKeepsItsIDOfVersion1(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return askClerk(ctx, task)
		}
		// The broker stores that header only for a journal without one, which no worker of these tests writes.
		task.job.update(func() {
			task.job.beginJournal()
			task.job.recorder.header = &pb.JournalHeader{ReplayVersion: continuedReplayVersion}
		})
		return task.Request(ctx, TaskInput{To: r.name}, &SubtaskOptions{OnQuestion: func(context.Context, Question) (any, error) {
			return Step(ctx, task, "decide", func(ctx context.Context) (string, error) { return task.job.scopeOf(ctx).id, nil }, nil)
		}})
	})
	r.expect(firstID(nameOfStep("decide", "")))
}

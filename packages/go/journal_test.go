package agenthub

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// eventsOf parses events such as "chunk:a:x step:a:1:result": the kind, the step, and the other fields.
func eventsOf(script string) (events []*pb.StreamEvent) {
	for word := range strings.FieldsSeq(script) {
		fields := strings.Split(word+":::", ":")
		id, event := fields[1], &pb.StreamEvent{}
		number, _ := strconv.Atoi(fields[2])
		text := &pb.Content{Value: &pb.Content_Text{Text: fields[2]}, Step: id}
		step := &pb.Step{Id: id, ChunkCount: uint32(number), State: pb.StepState_STEP_STATE_SUCCEEDED}
		switch fields[0] {
		case "chunk":
			event.Event = &pb.StreamEvent_Output{Output: text}
		case "attempt":
			event.Event = &pb.StreamEvent_Attempt{Attempt: &pb.AttemptStarted{}}
		case "question":
			event.Event = &pb.StreamEvent_Question{Question: &pb.Question{Step: id, OpenedNumber: uint32(number), InputName: fields[3]}}
		case "timeout":
			event.Event = &pb.StreamEvent_Input{Input: &pb.Input{TimedOut: true}}
		case "woken":
			event.Event = &pb.StreamEvent_Wait{Wait: &pb.Wait{Step: id, Woken: true}}
		case "input":
			event.Event = &pb.StreamEvent_Input{Input: &pb.Input{Content: text}}
		case "early":
			event.Event = &pb.StreamEvent_EarlyInput{EarlyInput: &pb.Input{Content: text, Name: fields[3]}}
		case "wait":
			event.Event = &pb.StreamEvent_Wait{Wait: &pb.Wait{Step: id, InputNumber: uint32(number), InputName: fields[3], AtMs: 100, UntilMs: 130}}
		case "part":
			event.Event = &pb.StreamEvent_StepPart{StepPart: &pb.StepPart{Step: id, Offset: uint32(number), Result: []byte(fields[3])}}
		case "step":
			// Each dot stands for a byte in the parts.
			step.Result, step.ResultBytes = []byte(strings.TrimLeft(fields[3], ".")), uint32(len(fields[3]))
			event.Event = &pb.StreamEvent_Step{Step: step}
		case "failed":
			step.State, step.Error = pb.StepState_STEP_STATE_FAILED, &pb.StepError{Message: "!"}
			event.Event = &pb.StreamEvent_Step{Step: step}
		case "try":
			step.State, step.Error, step.RetryAfterMs = pb.StepState_STEP_STATE_FAILED, &pb.StepError{}, new(uint32)
			event.Event = &pb.StreamEvent_Step{Step: step}
		case "final":
			step.State, step.Error = pb.StepState_STEP_STATE_FAILED, &pb.StepError{Final: true}
			event.Event = &pb.StreamEvent_Step{Step: step}
		case "unknown":
			step.State = 9
			event.Event = &pb.StreamEvent_Step{Step: step}
		case "handed", "cancelled":
			calls, _ := strconv.Atoi(fields[3])
			entry := &pb.HandOver{Id: id, Position: uint32(number), Calls: uint32(calls)}
			if fields[0] == "cancelled" {
				entry.CancelledAfterMs = new(uint32)
			}
			event.Event = &pb.StreamEvent_HandOver{HandOver: entry}
		case "opened":
			event.Event = &pb.StreamEvent_WaitOpened{WaitOpened: &pb.WaitOpened{Id: id}}
		case "elapsed":
			event.Event = &pb.StreamEvent_WaitEnded{WaitEnded: &pb.WaitEnded{Id: id, End: pb.WaitEnd_WAIT_END_ELAPSED}}
		case "withdrawn":
			event.Event = &pb.StreamEvent_WaitEnded{WaitEnded: &pb.WaitEnded{Id: id, End: pb.WaitEnd_WAIT_END_WITHDRAWN}}
		case "suspended":
			scopes := []*pb.ScopePosition{{Scope: id, Position: uint32(number)}}
			event.Event = &pb.StreamEvent_Suspended{Suspended: &pb.Suspended{Scopes: scopes}}
		case "discarded":
			step.State = pb.StepState_STEP_STATE_DISCARDED
			event.Event = &pb.StreamEvent_Step{Step: step}
		}
		events = append(events, event)
	}
	return events
}

// summaryOf lists steps as id=result(chunks), with a + if visible, then the ended waits and the inputs.
func summaryOf(j *journal) string {
	var words []string
	for _, id := range slices.Sorted(maps.Keys(j.steps)) {
		step := j.steps[id]
		word := fmt.Sprintf("%s=%s%s(%s)", id, step.result, step.Error.GetMessage(), strings.Join(textsOf(&pb.Write{Chunks: step.chunks}), ""))
		if len(step.chunks) > 0 && len(j.reader.missing(step)) == 0 {
			word += "+"
		}
		words = append(words, word)
	}
	for _, id := range slices.Sorted(maps.Keys(j.opened)) {
		word := id + "?"
		for _, number := range j.opened[id].end.InputNumbers {
			word += j.received.byNumber[int(number)].GetContent().GetText()
		}
		words = append(words, word)
	}
	for _, input := range j.inputs {
		words = append(words, "input:"+input.Content.GetText())
	}
	return strings.Join(words, " ")
}

func TestJournalFold(t *testing.T) {
	for name, each := range map[string]struct {
		events    string
		continues bool
		want      string
	}{
		"a new attempt hides output":           {"attempt chunk:a:x step:a:1:r", false, "a=r(x)"},
		"a question keeps output":              {"chunk:a:x step:a:1 question:q input::y chunk:b:z step:b:1", false, "a=(x)+ b=(z) q?y"},
		"a sleep keeps output in its attempt":  {"chunk:a:x step:a:1 wait:s", true, "a=(x)+ s?"},
		"a sleep keeps no output after it":     {"question:q input::y chunk:a:x step:a:1 wait:s", false, "a=(x) q?y s?"},
		"repeated chunks make a step visible":  {"chunk:a:x step:a:1 attempt chunk:a:x question:q input::y", true, "a=(x)+ q?y"},
		"an earlier attempt stays hidden":      {"chunk:a:x step:a:1 attempt question:q input::y", true, "a=(x) q?y"},
		"chunks of a cut-off run don't count":  {"chunk:a:old attempt chunk:a:x chunk::own chunk:b:z chunk:a:y step:a:2", false, "a=(xy)"},
		"inner chunks belong to outer steps":   {"chunk:a:x chunk:a/b:y chunk:ab:z step:a/b:1 step:a:2 wait:s", true, "a=(xy)+ a/b=(y)+ s?"},
		"a discarded step is absent":           {"failed:a failed:b discarded:a", false, "b=!()"},
		"parts are joined":                     {"part:a:0:old part:a:0:re part:b:0:x part:a:2:su step:a:0:....lt", false, "a=result()"},
		"parts of a cut-off run are ignored":   {"part:a:0:old step:a:0:new", false, "a=new()"},
		"Suspend has inputs":                   {"question:q input::y question: input::z", true, "q?y input:z"},
		"a repeated question drops its answer": {"question:q input::bad question:q", false, ""},
		"a discarded question has no answer":   {"question:q input:: discarded:q", false, ""},
		"a wait takes its early input":         {"early::one early::two wait:r:1 wait:r:2", true, "r?two"},
		"unknown events are skipped":           {"future step:a", false, "a=()"},
	} {
		if j, err := foldJournal(eventsOf(each.events), &pb.JournalStart{ContinuesAttempt: each.continues}); err != nil || summaryOf(j) != each.want {
			t.Errorf("%s: got %q, %v; want %q", name, summaryOf(j), err, each.want)
		}
	}
	for _, events := range []string{"step:a:0:..lt", "chunk:a:x step:a:2", "unknown:a"} {
		if _, err := foldJournal(eventsOf(events), &pb.JournalStart{}); status.Code(err) != codes.DataLoss || classify(err).kind != kindPermanent {
			t.Errorf("%s: %v", events, err)
		}
	}
}

func mustFold(t *testing.T, events string, continuesAttempt bool) *journal {
	t.Helper()
	j, err := foldJournal(eventsOf(events), &pb.JournalStart{ContinuesAttempt: continuesAttempt})
	if err != nil {
		t.Fatal(events, err)
	}
	return j
}

func TestDiscardDropsEntriesAndMovesLaterOnesUp(t *testing.T) {
	// A question mark stands for an optional entry.
	for events, want := range map[string]string{
		"handed:a:0 failed:x handed:x:1 handed:b:2 discarded:x":                  "a0 b1?",
		"failed:x handed:a:0 handed:x:1 discarded:x":                             "a0",
		"cancelled:a:0 failed:x handed:x:1 cancelled:b:2 handed:c:3 discarded:x": "a0 c1?",
		"failed:x handed:a:1 discarded:x":                                        "a0?",
		"cancelled:x:0 cancelled:y:1 handed:a:2 discarded:x discarded:y":         "a0?",
		"failed:x handed:x:0 discarded:x step:x handed:x:0":                      "x0",
		"failed:s/x cancelled:a:0 discarded:s/x":                                 "a0",
	} {
		var got []string
		for _, each := range mustFold(t, events, false).scopes[""].entries {
			got = append(got, fmt.Sprint(each.Id, each.position, map[bool]string{true: "?"}[each.isOptional]))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v", events, got)
		}
	}
}

func TestJournalCountsTriesAndKnowsOutcomes(t *testing.T) {
	for events, want := range map[string]string{
		"try:a try:a":                     "false 2 2",
		"try:a final:a":                   "true 1 2",
		"try:a final:a discarded:a try:a": "false 1 3",
		"opened:a question:a:1 input::":   "false 0 0",
		"opened:a wait:a":                 "false 0 0",
		"opened:a elapsed:a":              "true 0 0",
		"opened:a elapsed:a withdrawn:a":  "false 0 0",
		"opened:a elapsed:a opened:a":     "false 0 0",
	} {
		if j := mustFold(t, events, false); fmt.Sprint(j.has("a"), j.tries["a"].count, j.tries["a"].ever) != want {
			t.Errorf("%s: %t, %+v", events, j.has("a"), j.tries["a"])
		}
	}
}

func TestNewAttemptRepeatsOnlyTheChunksThatReadersLack(t *testing.T) {
	for events, want := range map[string]string{
		"chunk:a:x question:q chunk:a:y step:a:1":                  "y",
		"chunk:a:bad try:a:1 attempt chunk:a:x step:a:1":           "x",
		"chunk:a:bad final:a:1":                                    "",
		"chunk:a:x chunk:a/b:y step:a:2 attempt chunk:a:x attempt": "xy",
	} {
		j := mustFold(t, events, false)
		if got := strings.Join(textsOf(&pb.Write{Chunks: j.reader.missing(j.steps["a"])}), ""); got != want {
			t.Errorf("%s: got %q", events, got)
		}
	}
}

func TestScopeIsMutedUpToTheSuspensionWhoseOutputReadersKeep(t *testing.T) {
	for _, each := range []struct {
		events    string
		continues bool
		// The number of outcomes after which the handler's output is new.
		want int
	}{
		{"suspended::1 question:q:1 suspended::3", true, 4},
		{"suspended::1 question:q:1 suspended::3", false, 2},
		{"suspended::3", false, 0},
		{"suspended::1 question:q:1 question:", true, 0},
	} {
		j, handed := mustFold(t, each.events, each.continues), 0
		for mute := j.muting.of("", &j.reader); mute.drops(); mute.pass(handed, "", 0) {
			handed++
		}
		if handed != each.want {
			t.Errorf("%+v: got %d", each, handed)
		}
	}
}

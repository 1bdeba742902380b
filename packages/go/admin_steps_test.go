package agenthub

import (
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

func TestWaitIsAbandonedIfItsTaskHasEndedFirst(t *testing.T) {
	question := &pb.StreamEvent{Event: &pb.StreamEvent_Question{Question: &pb.Question{Step: "q", TimeoutAtMs: 30}}}
	sleep := func(untilMs int64) *pb.StreamEvent {
		return &pb.StreamEvent{Event: &pb.StreamEvent_Wait{Wait: &pb.Wait{Step: "s", UntilMs: untilMs}}}
	}
	end := &pb.StreamEvent{Event: &pb.StreamEvent_End{End: &pb.Ended{Result: &pb.Result{FinishedAtMs: 20}}}}
	opened := &pb.StreamEvent{Event: &pb.StreamEvent_WaitOpened{WaitOpened: &pb.WaitOpened{Id: "q", Kind: pb.WaitKind_WAIT_KIND_ASK}}}
	for name, each := range map[string]struct {
		events []*pb.StreamEvent
		want   StepState
	}{
		"an open question":                {[]*pb.StreamEvent{question}, StepWaiting},
		"a question of an ended task":     {[]*pb.StreamEvent{question, end}, StepAbandoned},
		"a question that is asked again":  {[]*pb.StreamEvent{question, question}, StepAbandoned},
		"a sleep that outlasts its task":  {[]*pb.StreamEvent{sleep(30), end}, StepAbandoned},
		"a sleep that ends before a task": {[]*pb.StreamEvent{sleep(10), end}, StepSucceeded},
		"a sleep before an opened wait":   {[]*pb.StreamEvent{sleep(10), opened}, StepSucceeded},
		"a question that is opened anew":  {[]*pb.StreamEvent{question, opened}, StepAbandoned},
	} {
		var list stepList
		for i, event := range each.events {
			list.add(event, i+1)
		}
		if got := list.at(time.UnixMilli(100))[0]; got.State != each.want || got.EndedAt.IsZero() != (each.want == StepAbandoned) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTheListMarksADiscardedResult(t *testing.T) {
	var list stepList
	for i, state := range []pb.StepState{pb.StepState_STEP_STATE_SUCCEEDED, pb.StepState_STEP_STATE_DISCARDED, pb.StepState_STEP_STATE_SUCCEEDED} {
		list.add(&pb.StreamEvent{Event: &pb.StreamEvent_Step{Step: &pb.Step{Id: "a", State: state}}}, i+1)
	}
	if got := list.at(time.Now()); len(got) != 2 || !got[0].Discarded || got[1].Discarded {
		t.Errorf("%+v", got)
	}
}

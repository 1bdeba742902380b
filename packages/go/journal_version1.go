package agenthub

import (
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const (
	// The replay version of a journal that began without a header, in version 1, and continues with the events of version 2.
	// It keeps the task from workers that would ignore the earlier waits.
	continuedReplayVersion = 3
	// The feature level at which brokers accept that header.
	continuedReplayLevel = 7
)

// beganInVersion1 needs the lock of the session.
func (j *job) beganInVersion1() bool {
	return j.recorder.header.ReplayVersion == continuedReplayVersion
}

// continueVersion1 gives a journal without a header its header, or holds the task. It needs the lock of the session.
func (j *job) continueVersion1() {
	j.recorder.header = &pb.JournalHeader{ReplayVersion: continuedReplayVersion}
	if j.session.clusterLevel < continuedReplayLevel {
		j.hold(warningOfVersion1())
	} else {
		j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_Header{Header: j.recorder.header}})
	}
}

// version1Reader reads the waits of replay version 1, which has only the events question, input and wait for them. In later
// versions, those events only show a wait. The zero value is ready for the first event.
type version1Reader struct {
	// The question that an input would answer, or nil.
	asked *pb.WaitOpened
	// The IDs of the stored waitOpened events.
	opened map[string]bool
}

// read returns the events that a stored one stands for besides itself, and whether it has suspended the handler.
func (r *version1Reader) read(message *pb.StreamEvent, number int) (events []*pb.StreamEvent, isSuspension bool) {
	switch event := message.Event.(type) {
	case *pb.StreamEvent_WaitOpened:
		put(&r.opened, event.WaitOpened.Id, true)
	case *pb.StreamEvent_Question:
		if r.asked = waitOfQuestion(event.Question); r.asked != nil {
			// The broker has no such open wait, so a question without an answer must be asked anew.
			return endedWait(r.asked, &pb.WaitEnded{End: pb.WaitEnd_WAIT_END_WITHDRAWN}), true
		}
	case *pb.StreamEvent_Input:
		if asked := r.asked; asked != nil {
			r.asked = nil
			return endedWait(asked, endOfInput(event.Input, number)), false
		}
	case *pb.StreamEvent_Wait:
		if !event.Wait.Woken && !r.opened[event.Wait.Step] {
			return sleepOrEarlyInput(event.Wait), true
		}
	}
	return nil, false
}

// waitOfQuestion returns nil for the question of [Suspend], and for one that shows an opened wait.
func waitOfQuestion(question *pb.Question) *pb.WaitOpened {
	if question.Step == "" || question.OpenedNumber != 0 {
		return nil
	}
	wait := &pb.WaitOpened{
		Id: question.Step, Kind: pb.WaitKind_WAIT_KIND_ASK, Question: question.Content, InputName: question.InputName,
		Answerers: question.Answerers, AtMs: question.AtMs,
	}
	if question.InputName != "" {
		wait.Kind = pb.WaitKind_WAIT_KIND_RECEIVE
	}
	return wait
}

func endOfInput(input *pb.Input, number int) *pb.WaitEnded {
	if input.TimedOut {
		return &pb.WaitEnded{End: pb.WaitEnd_WAIT_END_ELAPSED, AtMs: input.AtMs}
	}
	return &pb.WaitEnded{End: pb.WaitEnd_WAIT_END_INPUT, InputNumbers: []uint32{uint32(number)}, AtMs: input.AtMs}
}

func sleepOrEarlyInput(wait *pb.Wait) []*pb.StreamEvent {
	if wait.InputNumber > 0 {
		return endedWait(
			&pb.WaitOpened{Id: wait.Step, Kind: pb.WaitKind_WAIT_KIND_RECEIVE, InputName: wait.InputName, AtMs: wait.AtMs},
			&pb.WaitEnded{End: pb.WaitEnd_WAIT_END_INPUT, InputNumbers: []uint32{wait.InputNumber}, AtMs: wait.AtMs},
		)
	}
	duration := proto.Uint64(uint64(max(wait.UntilMs-wait.AtMs, 0)))
	return endedWait(
		&pb.WaitOpened{Id: wait.Step, Kind: pb.WaitKind_WAIT_KIND_SLEEP, DurationMs: duration, AtMs: wait.AtMs},
		&pb.WaitEnded{End: pb.WaitEnd_WAIT_END_ELAPSED, AtMs: wait.UntilMs},
	)
}

func endedWait(wait *pb.WaitOpened, end *pb.WaitEnded) []*pb.StreamEvent {
	end.Id = wait.Id
	return []*pb.StreamEvent{{Event: &pb.StreamEvent_WaitOpened{WaitOpened: wait}}, {Event: &pb.StreamEvent_WaitEnded{WaitEnded: end}}}
}

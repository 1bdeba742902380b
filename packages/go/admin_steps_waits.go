package agenthub

import (
	"strings"
	"time"

	pb "agenthub/agenthubv1"
)

var listedWaitKinds = map[pb.WaitKind]StepKind{
	pb.WaitKind_WAIT_KIND_ASK: StepKindAsk, pb.WaitKind_WAIT_KIND_RECEIVE: StepKindReceive, pb.WaitKind_WAIT_KIND_SLEEP: StepKindSleep,
}

// listedWait is an opened wait. If its info has a kind, index is its position in the list.
type listedWait struct {
	info  StepInfo
	index int
}

func (l *stepList) openWait(wait *pb.WaitOpened, number int) {
	info := StepInfo{
		Number:    number,
		ID:        wait.Id,
		Depth:     strings.Count(wait.Id, "/"),
		Kind:      listedWaitKinds[wait.Kind],
		Name:      wait.InputName,
		State:     StepWaiting,
		StartedAt: optionalTime(wait.AtMs),
		Question:  optionalContent(wait.Question),
		answerers: strings.Join(wait.Answerers, "\n"),
	}
	if wait.DurationMs != nil {
		info.EndedAt = optionalTime(wait.AtMs + int64(*wait.DurationMs))
	}
	if put(&l.opened, wait.Id, listedWait{info, len(l.steps)}); info.Kind != 0 {
		l.steps = append(l.steps, info)
	}
}

func (l *stepList) endWait(end *pb.WaitEnded) {
	wait, isKnown := l.opened[end.Id]
	if !isKnown {
		return
	}
	info := wait.info
	info.State = StepSucceeded
	switch {
	case end.End == pb.WaitEnd_WAIT_END_WITHDRAWN:
		info.State, info.EndedAt = StepAbandoned, time.Time{}
	case end.End != pb.WaitEnd_WAIT_END_ELAPSED:
		info.EndedAt = optionalTime(end.AtMs)
	case info.Kind != StepKindSleep:
		info.State = StepTimedOut
	}
	for _, number := range end.InputNumbers {
		// Each input of TakeInputs is listed as a receive.
		if info.setAnswer(l.inputs[int(number)]); wait.info.Kind == 0 {
			info.Kind = StepKindReceive
			l.steps = append(l.steps, info)
		}
	}
	if wait.info.Kind != 0 {
		l.steps[wait.index] = info
	}
}

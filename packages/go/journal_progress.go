package agenthub

import (
	"maps"
	"strings"

	pb "agenthub/agenthubv1"
)

// progress has the calls of a task, and the point up to which an unchanged handler makes no others.
type progress struct {
	// The number of the first event of each call, by ID. That includes withdrawn and discarded calls, and steps that were cut off.
	calls map[string]int
	// How many outcomes each scope had got at the last suspension. It lacks the scopes that may take another path now.
	positions        map[string]int
	suspensionNumber int
	// True for the waits with an answer that no later suspension accounts for.
	answered map[string]bool
	// Whether a call has begun, failed or was discarded since the last suspension.
	hasMoved bool
}

func (p *progress) hasCall(id string) bool { return p.calls[id] > 0 }

func (p *progress) hadCallAtSuspension(id string) bool {
	return p.hasCall(id) && p.calls[id] <= p.suspensionNumber
}

// answeredIn returns the waits of the scope from before the last suspension, whose answers the handler may not have read.
func (p *progress) answeredIn(scope string) (ids map[string]bool) {
	for id, isAnswered := range p.answered {
		if isAnswered && outerStepID(id) == scope && p.hadCallAtSuspension(id) {
			put(&ids, id, true)
		}
	}
	return ids
}

func (p *progress) add(message *pb.StreamEvent, number int) {
	switch event := message.Event.(type) {
	case *pb.StreamEvent_Step:
		p.addCall(event.Step.Id, number)
	case *pb.StreamEvent_WaitOpened:
		p.addCall(event.WaitOpened.Id, number)
	case *pb.StreamEvent_WaitEnded:
		put(&p.answered, event.WaitEnded.Id, event.WaitEnded.End == pb.WaitEnd_WAIT_END_INPUT)
	case *pb.StreamEvent_HandOver:
		p.addCall(event.HandOver.Id, number)
	case *pb.StreamEvent_Suspended:
		positions := map[string]int{}
		for _, each := range event.Suspended.Scopes {
			p.addCall(each.Scope, number)
			positions[each.Scope] = int(each.Position)
		}
		// The handler was still working at a premature suspension.
		if event.Suspended.QuietMs == 0 {
			// A run that has only waited again may have ignored the answers.
			if p.hasMoved {
				p.answered = nil
			}
			p.positions, p.suspensionNumber, p.hasMoved = positions, number, false
		}
	}
}

func (p *progress) addCall(id string, number int) {
	if !p.hasCall(id) {
		p.hasMoved = true
		put(&p.calls, id, number)
	}
}

// endTry applies the failure of a step, whose next try may make other calls.
func (p *progress) endTry(step string) {
	p.hasMoved = true
	maps.DeleteFunc(p.positions, func(scope string, _ int) bool { return scope == step || strings.HasPrefix(scope, step+"/") })
}

// discard applies to a call that may get another outcome. That changes nothing before recordedAt, which is the number of the
// outcome's event, or 0 without one.
func (p *progress) discard(recordedAt int) {
	p.hasMoved = true
	if recordedAt > 0 && recordedAt < p.suspensionNumber {
		p.positions = nil
	}
}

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
}

func (p *progress) hasCall(id string) bool { return p.calls[id] > 0 }

func (p *progress) hadCallAtSuspension(id string) bool {
	return p.hasCall(id) && p.calls[id] <= p.suspensionNumber
}

func (p *progress) add(message *pb.StreamEvent, number int) {
	switch event := message.Event.(type) {
	case *pb.StreamEvent_Step:
		p.addCall(event.Step.Id, number)
	case *pb.StreamEvent_WaitOpened:
		p.addCall(event.WaitOpened.Id, number)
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
			p.positions, p.suspensionNumber = positions, number
		}
	}
}

func (p *progress) addCall(id string, number int) {
	if !p.hasCall(id) {
		put(&p.calls, id, number)
	}
}

// endTry applies the failure of a step, whose next try may make other calls.
func (p *progress) endTry(step string) {
	maps.DeleteFunc(p.positions, func(scope string, _ int) bool { return scope == step || strings.HasPrefix(scope, step+"/") })
}

// discard applies to a call that may get another outcome. That changes nothing before recordedAt, which is the number of the
// outcome's event, or 0 without one.
func (p *progress) discard(recordedAt int) {
	if recordedAt > 0 && recordedAt < p.suspensionNumber {
		p.positions = nil
	}
}

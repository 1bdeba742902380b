package agenthub

import (
	"maps"
	"strings"

	pb "agenthub/agenthubv1"
)

// Begins the ID of a HandOver that records the position of an idle parent. The ID of the scope follows.
const idlePrefix = "idle/"

// scopePosition is where a scope was at a suspension.
type scopePosition struct {
	// How many outcomes the scope had got.
	handed int
	// For an idle parent, which was not suspended: how many calls the scope had made. Otherwise 0.
	calls int
}

// progress has the calls of a task, and the point up to which an unchanged handler makes no others.
type progress struct {
	// The number of the first event of each call, by ID. That includes withdrawn and discarded calls, and steps that were cut off.
	calls map[string]int
	// Where each scope was at the last suspension. It lacks the scopes that may take another path now.
	positions        map[string]scopePosition
	suspensionNumber int
	// The positions of an idle parent's steps, until that of its handler completes them.
	idlePositions map[string]scopePosition
	openWaits     map[string]pb.WaitKind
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
		put(&p.openWaits, event.WaitOpened.Id, event.WaitOpened.Kind)
	case *pb.StreamEvent_WaitEnded:
		put(&p.answered, event.WaitEnded.Id, event.WaitEnded.End == pb.WaitEnd_WAIT_END_INPUT)
		delete(p.openWaits, event.WaitEnded.Id)
	case *pb.StreamEvent_HandOver:
		id, isIdle := strings.CutPrefix(event.HandOver.Id, idlePrefix)
		p.addCall(id, number)
		if isIdle {
			p.addIdlePosition(id, event.HandOver, number)
		}
	case *pb.StreamEvent_Suspended:
		positions := map[string]scopePosition{}
		for _, each := range event.Suspended.Scopes {
			p.addCall(each.Scope, number)
			positions[each.Scope] = scopePosition{handed: int(each.Position)}
		}
		// The handler was still working at a premature suspension.
		if event.Suspended.QuietMs == 0 && !p.isRetryDelay() {
			p.setPositions(positions, number)
		}
	}
}

// isRetryDelay reports whether only delays between tries are open, which don't count as waits. Example: a step fails after its
// delays, and the fix adds a step before it. The replay of the dead letter must run that step.
func (p *progress) isRetryDelay() bool {
	for _, kind := range p.openWaits {
		if kind != pb.WaitKind_WAIT_KIND_RETRY {
			return false
		}
	}
	return len(p.openWaits) > 0
}

func (p *progress) addIdlePosition(scope string, event *pb.HandOver, number int) {
	put(&p.idlePositions, scope, scopePosition{handed: int(event.Position), calls: int(event.Calls)})
	if scope == "" {
		p.setPositions(p.idlePositions, number)
		p.idlePositions = nil
	}
}

func (p *progress) setPositions(positions map[string]scopePosition, number int) {
	// A run that has only waited again may have ignored the answers.
	if p.hasMoved {
		p.answered = nil
	}
	p.positions, p.suspensionNumber, p.hasMoved = positions, number, false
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
	maps.DeleteFunc(p.positions, func(scope string, _ scopePosition) bool { return scope == step || strings.HasPrefix(scope, step+"/") })
}

// discard applies to a call that may get another outcome. That changes nothing before recordedAt, which is the number of the
// outcome's event, or 0 without one.
func (p *progress) discard(recordedAt int) {
	p.hasMoved = true
	if recordedAt > 0 && recordedAt < p.suspensionNumber {
		p.positions = nil
	}
}

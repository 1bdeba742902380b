package agenthub

import (
	"slices"

	pb "agenthub/agenthubv1"
)

// resultParts collects the beginnings of large results, by the ID of their step.
type resultParts map[string][]byte

func (p *resultParts) add(part *pb.StepPart) {
	if part.Offset == 0 {
		delete(*p, part.Step)
	}
	put(p, part.Step, append((*p)[part.Step], part.Result...))
}

// take returns the serialized result of a step, and whether it is complete.
func (p resultParts) take(step *pb.Step) ([]byte, bool) {
	result := step.Result
	// Otherwise the parts are from an execution that was cut off.
	if len(result) != int(step.ResultBytes) {
		result = append(p[step.Id], result...)
	}
	delete(p, step.Id)
	return result, len(result) == int(step.ResultBytes)
}

// receivedInputs are the inputs among the events that a run has read.
type receivedInputs struct {
	byNumber map[int]*pb.Input
	// The event numbers of the early inputs that no wait has taken, by name.
	untaken map[string]map[uint32]bool
}

// add ignores an event that is no input, or is known.
func (r *receivedInputs) add(number int, event *pb.StreamEvent) {
	if input := event.GetInput(); input != nil {
		put(&r.byNumber, number, input)
	} else if early := event.GetEarlyInput(); early != nil && r.byNumber[number] == nil {
		put(&r.byNumber, number, early)
		r.giveBack(early.Name, []uint32{uint32(number)})
	}
}

func (r *receivedInputs) take(name string, numbers []uint32) {
	for _, number := range numbers {
		delete(r.untaken[name], number)
	}
}

func (r *receivedInputs) giveBack(name string, numbers []uint32) {
	untaken := r.untaken[name]
	for _, number := range numbers {
		put(&untaken, number, true)
	}
	put(&r.untaken, name, untaken)
}

// entry is a recorded hand-over.
type entry struct {
	*pb.HandOver
	// The number of its event.
	number int
	// Its position, without the discarded outcomes before it.
	position int
	// Its call may never be made again, and its counts may be too high, as after a discarded error.
	isOptional bool
}

func (e *entry) isCancellation() bool { return e != nil && e.CancelledAfterMs != nil }

// withoutDiscarded removes the entry of a discarded call, and the cancellations that its error may have caused. failedAt is
// the number of the call's record, or 0. A sequential call has taken a position without an entry.
func withoutDiscarded(entries []entry, id string, failedAt int, isSequential bool) []entry {
	own := slices.IndexFunc(entries, func(each entry) bool { return each.Id == id })
	dropped := 0
	switch {
	case own >= 0 && (failedAt == 0 || entries[own].number < failedAt):
		failedAt = entries[own].number
	case failedAt == 0:
		return entries
	case own < 0 && isSequential:
		dropped = 1
	}
	kept := entries[:0]
	for _, each := range entries {
		if each.number >= failedAt {
			if each.Id == id || each.isCancellation() {
				dropped++
				continue
			}
			each.position, each.isOptional = each.position-dropped, each.isOptional || dropped > 0
		}
		kept = append(kept, each)
	}
	return kept
}

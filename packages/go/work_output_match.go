package agenthub

import (
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// outputMatch compares the chunks of a run with those that a new attempt would make readers discard. If the run begins
// with all of them, it need not store them again.
type outputMatch struct {
	// The chunks of the run so far.
	matched []*pb.Content
	// The steps of which readers have chunks, and the steps around them.
	steps      map[string]bool
	concurrent map[string]bool
	// The chunks to come. Each concurrent step has its own list, because it may overtake others.
	expected map[string][]*pb.Content
}

// tentativeStart returns the index from which a new attempt discards the output.
func tentativeStart(events []*pb.StreamEvent) int {
	index := len(events)
	for index > 0 && events[index-1].GetQuestion() == nil && events[index-1].GetAttempt() == nil {
		index--
	}
	return index
}

func newOutputMatch(events []*pb.StreamEvent) *outputMatch {
	m := &outputMatch{}
	for _, event := range events {
		if step := event.GetStep(); step.GetConcurrent() {
			put(&m.concurrent, step.Id, true)
		}
	}
	for _, event := range events[tentativeStart(events):] {
		if chunk := event.GetOutput(); chunk != nil {
			branch := m.branchOf(chunk.Step)
			put(&m.expected, branch, append(m.expected[branch], chunk))
			for id := chunk.Step; id != ""; id = outerStepID(id) {
				put(&m.steps, id, true)
			}
		}
	}
	return m
}

func (m *outputMatch) isComplete() bool { return len(m.expected) == 0 }

// take takes the next chunk of the run, if readers have it.
func (m *outputMatch) take(chunk *pb.Content) bool {
	branch := m.branchOf(chunk.Step)
	chunks := m.expected[branch]
	if len(chunks) == 0 || !isSameChunk(chunks[0], chunk) {
		return false
	}
	if m.expected[branch] = chunks[1:]; len(chunks) == 1 {
		delete(m.expected, branch)
	}
	m.matched = append(m.matched, chunk)
	return true
}

func (m *outputMatch) branchOf(step string) string {
	for step != "" && !m.concurrent[step] {
		step = outerStepID(step)
	}
	return step
}

func isSameChunk(a, b *pb.Content) bool {
	return a.Step == b.Step && a.ContentType == b.ContentType && proto.Equal(&pb.Content{Value: a.Value}, &pb.Content{Value: b.Value})
}

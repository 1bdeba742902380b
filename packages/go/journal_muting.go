package agenthub

import (
	"math"
	"slices"

	pb "agenthub/agenthubv1"
)

// readerOutput tracks the chunks that a reader of the task has.
type readerOutput struct {
	// By the ID of a step: its chunks, and those of the steps inside it.
	chunks map[string][]*pb.Content
	// How many of them the next attempt would discard.
	tentative map[string]int
	// The same two counts for the handler's own chunks.
	own, ownTentative int
}

func (r *readerOutput) add(step string, chunks ...*pb.Content) {
	if step == "" {
		r.own, r.ownTentative = r.own+len(chunks), r.ownTentative+len(chunks)
	}
	for id := step; id != ""; id = outerStepID(id) {
		put(&r.chunks, id, append(r.chunks[id], chunks...))
		put(&r.tentative, id, r.tentative[id]+len(chunks))
	}
}

// addOmitted adds a chunk without a value for each omitted one.
func (r *readerOutput) addOmitted(omitted *pb.OmittedOutput) {
	for _, each := range omitted.Steps {
		r.add(each.Step, slices.Repeat([]*pb.Content{{Step: each.Step}}, int(each.Count))...)
	}
}

// commit applies a question, after which readers keep what they have.
func (r *readerOutput) commit() { r.tentative, r.ownTentative = nil, 0 }

func (r *readerOutput) beginAttempt() {
	for id, count := range r.tentative {
		// Clipped, because a recorded step may refer to the rest.
		r.chunks[id] = slices.Clip(r.chunks[id][:len(r.chunks[id])-count])
	}
	r.own -= r.ownTentative
	r.commit()
}

// chunksOf returns the output of a step at its record, and whether that output is complete.
func (r *readerOutput) chunksOf(step *pb.Step) ([]*pb.Content, bool) {
	switch chunks := r.chunks[step.Id]; {
	case int(step.ChunkCount) > len(chunks):
		return nil, false
	case step.Error.GetFinal():
		return nil, true
	default:
		return chunks, true
	}
}

// missing returns the chunks of a finished step that readers lack.
func (r *readerOutput) missing(step *recordedStep) []*pb.Content {
	has := len(r.chunks[step.Id])
	if has >= len(step.chunks) {
		return nil
	}
	return step.chunks[has:]
}

// ownChunks returns how many chunks readers have of a scope, without those of the steps inside it.
func (r *readerOutput) ownChunks(scope string) (count int) {
	if scope == "" {
		return r.own
	}
	for _, chunk := range r.chunks[scope] {
		if chunk.Step == scope {
			count++
		}
	}
	return count
}

// muting finds the suspension up to which readers have the output of the unfinished scopes.
type muting struct{ last, atQuestion mutingMark }

type mutingMark struct {
	number      int
	positions   map[string]int
	endedWaits  []string
	isPremature bool
}

func (m *muting) suspend(event *pb.Suspended, number int) {
	m.last = mutingMark{number: number, endedWaits: event.EndedWaits, isPremature: event.QuietMs > 0}
	for _, each := range event.Scopes {
		put(&m.last.positions, each.Scope, int(each.Position))
	}
}

// suspendBefore applies a suspension without positions: readers have the handler's output up to the outcome of this event.
func (m *muting) suspendBefore(number int) {
	m.last = mutingMark{number: number - 1, positions: map[string]int{"": math.MaxInt}}
}

func (m *muting) ask(question *pb.Question) {
	if question.Step == "" {
		m.last = mutingMark{}
	}
	m.atQuestion = m.last
}

func (m *muting) beginAttempt() { m.last = m.atQuestion }

// restart ends the muting of a step that may emit something else now.
func (m *muting) restart(step string) {
	delete(m.last.positions, step)
	delete(m.atQuestion.positions, step)
}

// of returns the state in which a scope begins.
func (m *muting) of(scope string, reader *readerOutput) mute {
	position, isListed := m.last.positions[scope]
	if !isListed {
		return mute{}
	}
	if m.last.isPremature {
		// Example: the handler emits "1", is suspended while it works, and would have emitted "2" at the same position.
		// Readers lack "2", so only as many chunks are dropped as readers have.
		return mute{reader.ownChunks(scope), position, m.last.number, m.last.endedWaits}
	}
	return mute{math.MaxInt, position, m.last.number, m.last.endedWaits}
}

// mute drops the chunks of a scope that readers already have. The zero value drops none.
//
// Example: a handler emits "Checking", and asks a question. After the answer, the replay emits "Checking" again, which
// readers already have. So the scope's chunks are dropped until it gets an outcome that it lacked at the suspension.
type mute struct {
	// How many more chunks it may drop.
	chunks int
	// The scope's position at the suspension, and the number of that event.
	position, number int
	// The waits that the scope lacked then, although they had ended.
	endedWaits []string
}

// drops decides about the next chunk.
func (m *mute) drops() bool {
	if m.chunks == 0 {
		return false
	}
	m.chunks--
	return true
}

// pass applies a hand-over. handed counts the outcomes of the scope, and number is that of the outcome's record, or 0.
func (m *mute) pass(handed int, id string, number int) {
	// The position is not reached if the scope leaves out items that an earlier run has finished.
	if handed > m.position || number > m.number || slices.Contains(m.endedWaits, id) {
		*m = mute{}
	}
}

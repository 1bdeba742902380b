package agenthub

import (
	"encoding/binary"

	pb "agenthub/agenthubv1"
)

// The replay version of new journals.
const replayVersion = 2

// recorder is the state of a run's writes to the journal. Like all functions in this file, it needs the lock of the session.
type recorder struct {
	header *pb.JournalHeader
	// Whether the header is stored, or queued.
	hasJournal bool
	// What a handler with only sub-tasks would have recorded, and whether a further call may depend on that or on the version.
	buffer       []bufferedRecord
	needsJournal bool
	// The write that must be durable before the next effect.
	barrier uint32
	// The messages of the warnings so far.
	warned map[string]bool
}

// bufferedRecord is an entry, a marker, or the failure of a request.
type bufferedRecord struct {
	entry   *pb.HandOver
	failure *recordedStep
}

var headerWithoutNamespace = &pb.JournalHeader{ReplayVersion: replayVersion}

// newHeader returns the header for a task without a journal.
func (s *session) newHeader(delivery *pb.Delivery) *pb.JournalHeader {
	// The position of the delivery's number in a lease.
	const at = 14
	switch {
	// An earlier delivery may have used a key without the namespace, and left no record.
	case s.namespace == "", binary.LittleEndian.Uint16(delivery.Lease[at:]) != 1, delivery.Attempt != 1,
		delivery.Task.GetContinuation().GetFirstAcceptedAtMs() != 0:
		return headerWithoutNamespace
	}
	return &pb.JournalHeader{ReplayVersion: replayVersion, KeyNamespace: s.namespace}
}

// beginJournal queues the header and the buffered records, unless the task has a journal.
func (j *job) beginJournal() {
	r := &j.recorder
	if r.hasJournal {
		return
	}
	r.hasJournal = true
	header := &pb.JournalEntry{Entry: &pb.JournalEntry_Header{Header: r.header}}
	// A step that is cut off must get the same idempotency key again, and the same version.
	if r.header.KeyNamespace == "" && r.header.HandlerVersion == 0 {
		j.output.header = header
	} else {
		r.barrier = j.output.addEntry(header)
	}
	for _, each := range r.buffer {
		j.recordOutcome(each, true)
	}
	r.buffer = nil
}

// storeVersion precedes a saved state, which a later run must read with the same version.
func (j *job) storeVersion() {
	if j.recorder.header.HandlerVersion > 0 {
		j.beginJournal()
	}
}

// recordOutcome queues a record that must be durable before the next effect, or buffers it while the task has no journal.
func (j *job) recordOutcome(record bufferedRecord, needsJournal bool) {
	switch r := &j.recorder; {
	case !r.hasJournal:
		r.buffer, r.needsJournal = append(r.buffer, record), r.needsJournal || needsJournal
	case record.entry != nil:
		if number := j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_HandOver{HandOver: record.entry}}); !isMarker(record.entry) {
			r.barrier = number
		}
	default:
		r.barrier, _ = j.output.addResult(record.failure.Step, record.failure.result, func() error { return nil })
	}
}

// discard makes a failed call start again.
func (j *job) discard(c *scopeCall) {
	record := &pb.Step{Id: c.id, State: pb.StepState_STEP_STATE_DISCARDED, Subtask: c.isSubtask()}
	if c.kind == callStep {
		record.Name = c.name.parts[1]
	}
	j.output.addStep(record)
	j.journal.extend().discard(c.id)
}

// awaitBarrier blocks until everything that the handler has learned so far is durable.
func (j *job) awaitBarrier() error { return j.output.awaitStored(j.output.ctx, j.recorder.barrier) }

// warn logs a replay warning once, and records it in the task.
func (j *job) warn(warning *pb.ReplayWarning) {
	s := j.session
	if j.recorder.warned[warning.Message] {
		return
	}
	put(&j.recorder.warned, warning.Message, true)
	j.log().Warn("a run of the handler may differ from an earlier one: "+warning.Message, "kind", warning.Kind)
	entry := &pb.JournalEntry{Entry: &pb.JournalEntry_Warning{Warning: warning}}
	switch {
	case !j.output.ended:
		j.beginJournal()
		j.output.addEntry(entry)
	case s.link != nil && s.link.welcomed:
		write := &pb.Write{Lease: j.lease.id, Entries: []*pb.JournalEntry{entry}}
		s.link.send(&pb.ClientFrame{Write: []*pb.WriteBatch{{Batch: s.nextNumber(), Writes: []*pb.Write{write}}}})
	}
}

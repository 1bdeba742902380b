package agenthub

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// Bytes of a task's unacknowledged output above which Emit blocks.
const maxUnacknowledgedOutput = 512 << 10

// Unacknowledged output of this size is sent at once, so that pacing does not limit the throughput of a task.
const maxPacedOutput = 8 << 10

var errHandlerEnded = errors.New("agenthub: the handler of this task has returned, so the task takes no more output or state")

// Emit appends a chunk to the output of the task, which readers get in order and without gaps. The chunk is text, bytes
// or a JSON-serializable value, of at most the broker's limits.chunkBytes.
//
// Emit copies the chunk and returns. It blocks only while too much output is unacknowledged. If the broker refuses the
// output, the handler's ctx ends and the task fails permanently, whatever the handler returns. Emit is safe for
// concurrent use until the handler returns.
//
// With the ctx of a [Step], the chunk belongs to that step, or after its end to the step or the handler around it. A run that
// continues after [Ask] or [Task.Sleep] drops the chunks that readers already have.
func (t *Task) Emit(ctx context.Context, chunk any) error {
	if t.job == nil {
		return nil
	}
	content, err := t.job.session.sendableContent("chunk", sanitizedContent(chunk))
	if err != nil {
		return Permanent(err)
	}
	scope := t.job.scopeOf(ctx)
	t.job.session.mu.Lock()
	defer t.job.session.mu.Unlock()
	if err := scope.checkContext("Emit"); err != nil {
		return err
	}
	return t.job.explainLate("Emit", scope.emit(ctx, content))
}

// Save replaces the saved state of the task, which later deliveries get in [Task.State]. It returns when the state and
// the output before it are durable. The state has the types and the size limit of a chunk.
func (t *Task) Save(ctx context.Context, state any) error {
	if t.job == nil {
		return nil
	}
	content, err := t.job.session.sendableContent("state", state)
	if err != nil {
		return Permanent(err)
	}
	o := &t.job.output
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	if err := o.awaitRoom(ctx); err != nil {
		return t.job.explainLate("Save", err)
	}
	if s := t.job.scopeOf(ctx); s.within((*scope).hasTimedOut) {
		return t.job.stepEndedError("Save")
	} else if t.job.suspended {
		return s.refuseOutput(ctx)
	} else if err := s.refuseIfPostponed(); err != nil {
		return err
	}
	t.job.storeVersion()
	t.job.idle.suspension.mustStay = true
	message := o.extend(proto.Size(content) + fieldOverhead)
	message.State = content
	return o.awaitStored(ctx, message.Number)
}

// output holds the unacknowledged writes of a lease. It is guarded by the lock of the session.
type output struct {
	session *session
	lease   *lease
	// The handler's context. It ends with the lease, or with a refusal as its cause.
	ctx context.Context
	// Oldest first. Only the first is ever in flight.
	writes []*write
	// The header of a new journal, which goes with the next write.
	header *pb.JournalEntry
	// Set while readers have chunks that this run has not emitted yet.
	match *outputMatch
	// The size of writes.
	bytes int
	// The number of the last acknowledged write.
	acknowledged uint32
	// The number of the last write that must not be held. Later ones have only chunks that follow a chunk.
	lastUrgent uint32
	// Whether the last item that was added is a chunk.
	endsWithChunk bool
	// Whether the first write waits for the writer's interval.
	isHeld bool
	// Why the broker has permanently refused a write.
	refusal *Error
	// Whether the handler has returned.
	ended bool
	// Closed at the next acknowledgement. Nil while no goroutine waits.
	progressed chan struct{}
}

type write struct {
	message *pb.Write
	size    int
	// The content of a write that was sent must not change, because the broker may have stored it.
	sent bool
	// It has the failure or the discard of a step.
	hasFailure bool
}

// awaitRoom blocks while too much output is unacknowledged. It fails if the task takes no more output.
func (o *output) awaitRoom(ctx context.Context) error {
	err := o.await(ctx, func() bool { return o.ended || (o.ctx.Err() == nil && o.bytes < maxUnacknowledgedOutput) })
	if err == nil && o.ended {
		return errHandlerEnded
	}
	return err
}

// awaitStored blocks until the broker has acknowledged the write with this number.
func (o *output) awaitStored(ctx context.Context, number uint32) error {
	return o.await(ctx, func() bool { return o.acknowledged >= number })
}

// keep is called before any write. Readers keep their output, unless the run emits something else.
func (o *output) keep(match *outputMatch) {
	if !match.isComplete() {
		o.match = match
		o.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_KeepOutput{KeepOutput: true}})
	}
}

// endMatch replaces the output of readers, if they have more than this run has emitted.
func (o *output) endMatch() {
	match := o.match
	o.match = nil
	if match == nil {
		return
	}
	o.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_KeepOutput{KeepOutput: false}})
	for _, chunk := range match.matched {
		o.addChunk(chunk)
	}
}

func (o *output) addChunk(chunk *pb.Content) {
	if o.match != nil && o.match.take(chunk) {
		if o.match.isComplete() {
			o.match = nil
		}
		return
	}
	o.endMatch()
	message := o.add(proto.Size(chunk)+fieldOverhead, true)
	message.Chunks = append(message.Chunks, chunk)
}

// addStep queues the event of a step, and returns the number of the write.
func (o *output) addStep(step *pb.Step) uint32 {
	// The output of a step is what readers have of it at its record.
	if o.match != nil && o.match.steps[step.Id] {
		o.endMatch()
	}
	message := o.extend(proto.Size(step) + fieldOverhead)
	message.Steps = append(message.Steps, step)
	if step.State != pb.StepState_STEP_STATE_SUCCEEDED {
		o.writes[len(o.writes)-1].hasFailure = true
	}
	return message.Number
}

// addEntry queues a change of the journal, and returns the number of the write.
func (o *output) addEntry(entry *pb.JournalEntry) uint32 {
	// The broker stores the entries of a write before its steps, but a discard depends on their order.
	if count := len(o.writes); count > 0 && o.writes[count-1].hasFailure {
		o.beginWrite()
	}
	message := o.extend(proto.Size(entry) + fieldOverhead)
	message.Entries = append(message.Entries, entry)
	return message.Number
}

// hasPendingRecords reports whether a change of the journal is unacknowledged.
func (o *output) hasPendingRecords() bool {
	return slices.ContainsFunc(o.writes, func(each *write) bool { return len(each.message.Entries)+len(each.message.Steps) > 0 })
}

// writeStep writes the event of a step with its serialized result, and blocks until both are durable. Only the end of the
// lease interrupts it, because the work of the step is done.
func (o *output) writeStep(step *pb.Step, result []byte) error {
	number, err := o.addResult(step, result, func() error { return o.awaitRoom(o.ctx) })
	if err != nil {
		return err
	}
	return o.awaitStored(o.ctx, number)
}

// addResult is addStep with a serialized result. It calls awaitRoom before each part.
func (o *output) addResult(step *pb.Step, result []byte, awaitRoom func() error) (uint32, error) {
	step.ResultBytes = uint32(len(result))
	for offset := 0; ; {
		if err := awaitRoom(); err != nil {
			return 0, err
		}
		end := offset + min(int(o.session.limits.GetChunkBytes()), o.session.maxWriteBytes())
		if end >= len(result) {
			step.Result = result[offset:]
			return o.addStep(step), nil
		}
		part := &pb.StepPart{Step: step.Id, Offset: uint32(offset), Result: result[offset:end]}
		message := o.extend(proto.Size(part) + fieldOverhead)
		message.Parts, offset = append(message.Parts, part), end
	}
}

// changeSlot queues a change of the lease's slot, which replaces one that has not been sent. It returns the number of the
// write.
func (o *output) changeSlot(change pb.SlotChange) uint32 {
	message := o.extend(fieldOverhead)
	message.Slot = change
	return message.Number
}

// withdrawAcquire turns each unacknowledged ACQUIRE into a RELEASE, which a full throttle does not refuse. The write can't
// be dropped, because output may share it or follow it. The broker may store either version.
func (o *output) withdrawAcquire() {
	for _, each := range o.writes {
		if each.message.Slot == pb.SlotChange_SLOT_CHANGE_ACQUIRE {
			// A copy, because the connection may be encoding the message.
			each.message = proto.Clone(each.message).(*pb.Write)
			each.message.Slot = pb.SlotChange_SLOT_CHANGE_RELEASE
		}
	}
}

// extend returns the write for an item other than a chunk.
func (o *output) extend(size int) *pb.Write { return o.add(size, false) }

// add returns the last write, or a new one if that can't take size more bytes.
func (o *output) add(size int, isChunk bool) *pb.Write {
	count := len(o.writes)
	if count == 0 || o.writes[count-1].sent || o.writes[count-1].size+size > o.session.maxWriteBytes() {
		o.beginWrite()
	}
	last := o.writes[len(o.writes)-1]
	continuesOutput := isChunk && o.endsWithChunk && o.header == nil
	if o.header != nil {
		last.message.Entries, o.header = append(last.message.Entries, o.header), nil
	}
	last.size += size
	o.bytes += size
	o.endsWithChunk = isChunk
	if !continuesOutput || o.bytes >= maxPacedOutput {
		o.hurry()
	}
	if count == 0 {
		o.schedule()
	}
	return last.message
}

func (o *output) beginWrite() {
	message := &pb.Write{Lease: o.lease.id, Number: o.acknowledged + uint32(len(o.writes)) + 1}
	o.writes = append(o.writes, &write{message: message})
}

// hurry sends all writes so far as soon as possible.
func (o *output) hurry() {
	o.lastUrgent = o.acknowledged + uint32(len(o.writes))
	o.session.writer.release(o)
}

// schedule passes a write to the writer. It is called once for each write, when that becomes the first.
func (o *output) schedule() {
	if o.acknowledged < o.lastUrgent {
		o.session.writer.schedule(o)
	} else {
		o.session.writer.hold(o)
	}
}

// await blocks until ready returns true. It fails if ctx or the handler's context is done first.
func (o *output) await(ctx context.Context, ready func() bool) error {
	for !ready() {
		if o.ctx.Err() != nil {
			return context.Cause(o.ctx)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if o.progressed == nil {
			o.progressed = make(chan struct{})
		}
		progressed := o.progressed
		o.session.mu.Unlock()
		select {
		case <-progressed:
		case <-o.ctx.Done():
		case <-ctx.Done():
		}
		o.session.mu.Lock()
	}
	return nil
}

// stored removes the write that was in flight, and schedules the next one.
func (o *output) stored() {
	o.acknowledged++
	o.bytes -= o.writes[0].size
	o.writes[0] = nil
	o.writes = o.writes[1:]
	if len(o.writes) > 0 {
		o.schedule()
	}
	o.notify()
}

// notify wakes the goroutines in await.
func (o *output) notify() {
	if o.progressed != nil {
		close(o.progressed)
		o.progressed = nil
	}
}

// refuse stops the handler, whose task then fails with the refusal.
func (o *output) refuse(refusal *Error) {
	o.refusal = refusal
	o.lease.cancel(refusal)
}

package agenthub

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// Bytes of a task's unacknowledged output above which Emit blocks.
const maxUnacknowledgedOutput = 512 << 10

var errHandlerEnded = errors.New("agenthub: the handler of this task has returned, so the task takes no more output or state")

// Emit appends a chunk to the output of the task, which readers get in order and without gaps. The chunk is text, bytes
// or a JSON-serializable value, of at most the broker's limits.chunkBytes.
//
// Emit copies the chunk and returns. It blocks only while too much output is unacknowledged. If the broker refuses the
// output, the handler's ctx ends and the task fails permanently, whatever the handler returns. Emit is safe for
// concurrent use until the handler returns.
func (t *Task) Emit(ctx context.Context, chunk any) error {
	if t.job == nil {
		return nil
	}
	content, err := t.job.session.sendableContent("chunk", chunk)
	if err != nil {
		return Permanent(err)
	}
	return t.job.output.emit(ctx, content)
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
	return t.job.output.save(ctx, content)
}

// output holds the unacknowledged writes of a lease. It is guarded by the lock of the session.
type output struct {
	session *session
	lease   *lease
	// The handler's context. It ends with the lease, or with a refusal as its cause.
	ctx context.Context
	// Oldest first. Only the first is ever in flight.
	writes []*write
	// The size of writes.
	bytes int
	// The number of the last acknowledged write.
	acknowledged uint32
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
}

func (o *output) emit(ctx context.Context, chunk *pb.Content) error {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	message, err := o.reserve(ctx, chunk)
	if err == nil {
		message.Chunks = append(message.Chunks, chunk)
	}
	return err
}

func (o *output) save(ctx context.Context, state *pb.Content) error {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	message, err := o.reserve(ctx, state)
	if err != nil {
		return err
	}
	message.State = state
	return o.await(ctx, func() bool { return o.acknowledged >= message.Number })
}

// reserve waits for room in the buffer, and returns the write that content must be added to.
func (o *output) reserve(ctx context.Context, content *pb.Content) (*pb.Write, error) {
	err := o.await(ctx, func() bool { return o.ended || (o.ctx.Err() == nil && o.bytes < maxUnacknowledgedOutput) })
	if err != nil {
		return nil, err
	}
	if o.ended {
		return nil, errHandlerEnded
	}
	return o.extend(proto.Size(content) + fieldOverhead), nil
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

// extend returns the last write, or a new one if that can't take size more bytes.
func (o *output) extend(size int) *pb.Write {
	count := len(o.writes)
	if count == 0 || o.writes[count-1].sent || o.writes[count-1].size+size > o.session.maxBatchBytes() {
		message := &pb.Write{Lease: o.lease.id, Number: o.acknowledged + uint32(count) + 1}
		o.writes = append(o.writes, &write{message: message})
	}
	if count == 0 {
		o.session.writer.schedule(o)
	}
	last := o.writes[len(o.writes)-1]
	last.size += size
	o.bytes += size
	return last.message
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
		o.session.writer.schedule(o)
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

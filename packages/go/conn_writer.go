package agenthub

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// An upper bound of the bytes that protobuf adds to an embedded message: its tag and its length.
const fieldOverhead = 5

// The shortest interval between the frames that only continue output.
const outputInterval = 20 * time.Millisecond

// So many held writes leave before the interval ends: a larger frame would save little, and delay all its chunks.
const maxHeldWrites = 256

// writer sends the next write of each lease in shared batches, and again until it is acknowledged. It is guarded by the
// lock of the session.
type writer struct {
	session *session
	// The outputs whose first write goes into the next batch.
	scheduled []*output
	// The outputs of each unacknowledged batch, in the order of its writes.
	inFlight map[uint64][]*output
	// The outputs that were held in this interval, some of which may have been released. A timer runs while there are any.
	held []*output
	// When the next interval begins.
	heldUntil time.Time
	heldTimer *time.Timer
}

func (w *writer) schedule(o *output) {
	w.scheduled = append(w.scheduled, o)
	if l := w.session.link; l != nil {
		l.signal()
	}
}

// hold schedules a write at the end of the interval, or at once after a pause. A model emits its tokens one by one, and
// a frame costs far more than a token, so the held writes of all leases leave together.
func (w *writer) hold(o *output) {
	o.isHeld = true
	if w.held = append(w.held, o); len(w.held) == 1 {
		w.heldTimer = time.AfterFunc(time.Until(w.heldUntil), func() {
			w.session.mu.Lock()
			defer w.session.mu.Unlock()
			w.releaseAll()
		})
	} else if len(w.held) == maxHeldWrites && w.heldTimer.Stop() {
		w.releaseAll()
	}
}

// release schedules the write of an output if it is held.
func (w *writer) release(o *output) {
	if o.isHeld {
		o.isHeld = false
		w.schedule(o)
	}
}

func (w *writer) releaseAll() {
	for _, o := range w.held {
		w.release(o)
	}
	w.held, w.heldUntil = nil, time.Now().Add(outputInterval)
}

// resend schedules the writes that an earlier connection has not acknowledged.
func (w *writer) resend() {
	for _, outputs := range w.inFlight {
		w.scheduled = append(w.scheduled, outputs...)
	}
	clear(w.inFlight)
}

// flush queues the scheduled writes on a connection that the broker has welcomed.
func (w *writer) flush(l *link) {
	s := w.session
	var batch *pb.WriteBatch
	bytes := 0
	for _, o := range w.scheduled {
		if o.ctx.Err() != nil {
			continue
		}
		next := o.writes[0]
		if !next.sent {
			if next.message.Cost = s.takeCost(o.lease); next.message.Cost != nil {
				next.message.EstimatedCost = o.lease.estimatedCost
			}
		}
		size := proto.Size(next.message) + fieldOverhead
		// The broker would never answer such a write.
		if refusal := s.checkFrameSize(size + 4*fieldOverhead); refusal != nil {
			o.refuse(refusal)
			continue
		}
		if batch == nil || bytes+size > s.maxBatchBytes() || len(batch.Writes) >= int(s.limits.GetBatchTasks()) {
			batch, bytes = &pb.WriteBatch{Batch: s.nextNumber()}, 0
			l.send(&pb.ClientFrame{Write: []*pb.WriteBatch{batch}})
		}
		next.sent = true
		bytes += size
		batch.Writes = append(batch.Writes, next.message)
		w.inFlight[batch.Batch] = append(w.inFlight[batch.Batch], o)
	}
	w.scheduled = nil
}

func (w *writer) acknowledged(ack *pb.WriteAck) {
	outputs := w.inFlight[ack.Batch]
	delete(w.inFlight, ack.Batch)
	refusals := refusalsByIndex(ack.Refused)
	for index, o := range outputs {
		switch refusal := refusals[index]; {
		case refusal == nil:
			o.stored()
		case refusal.Code == codes.Aborted && refusal.RetryAfter == 0:
			w.session.abortLease(o.lease.id, refusal)
		case refusal.temporary():
			w.retryAfter(o, refusal.RetryAfter)
		default:
			o.refuse(refusal)
		}
	}
}

func (w *writer) retryAfter(o *output, after time.Duration) {
	if after == 0 {
		after = defaultRetryDelay
	}
	time.AfterFunc(after, func() {
		w.session.mu.Lock()
		defer w.session.mu.Unlock()
		w.schedule(o)
	})
}

package agenthub

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const (
	// An upper bound of the bytes that a frame adds to a call: two embeddings and the batch number.
	callOverhead = 2*fieldOverhead + 9
	// The retry delay after a temporary refusal that names none.
	defaultRetryDelay = 200 * time.Millisecond
)

// call is a message that needs an acknowledgement.
type call struct {
	// Exactly one of these is set.
	publish    *pb.Publish
	settlement *pb.Settlement
	cancel     *pb.CancelCall

	// Increases in the order in which calls are started.
	number uint64
	// An upper bound of the size of a frame that has only this call.
	size int
	// Only a publish has one. It is buffered, so that sending the answer never blocks.
	answer chan answer
	// How often the call has been sent.
	sends int
	// Whether the call releases an aborted lease, which must not be listed as in flight.
	aborted bool
	// See the field of lease.
	onExhausted func()
}

type answer struct {
	// Nil if the broker has accepted all tasks, and has nothing to report about them.
	ack *pb.PublishAck
	// Whether the call was sent more than once, so that an earlier copy may have taken effect.
	resent bool
	err    error
}

// startCall sends a call, and resends it on each new connection until it is acknowledged.
func (s *session) startCall(c *call) *call {
	c.number = s.nextNumber()
	switch {
	case c.publish != nil:
		c.size, c.answer = proto.Size(c.publish)+callOverhead, make(chan answer, 1)
		s.unacknowledged += c.size
	case c.settlement != nil:
		c.size = proto.Size(c.settlement) + callOverhead
	default:
		c.cancel.Call = c.number
		c.size = proto.Size(c.cancel) + callOverhead
	}
	s.calls[c.number] = c
	if s.err != nil {
		s.answered(c.number, answer{err: s.err})
	}
	s.send(c.number)
	return c
}

// nextNumber returns a number for a call or a batch.
func (s *session) nextNumber() uint64 {
	s.last++
	return s.last
}

func (s *session) send(number uint64) {
	c := s.calls[number]
	// The broker's limits are unknown until the welcome.
	if c == nil || s.link == nil || !s.link.welcomed {
		return
	}
	if refusal := s.checkFrameSize(c.size); refusal != nil {
		// Only a batch of one task can be this large.
		if c.publish != nil {
			refusal.Limit = "limits.taskBytes"
			refusal.Message = fmt.Sprintf("the task has %d bytes; at most %d are accepted (limits.taskBytes)", c.size, s.limits.GetTaskBytes())
		}
		refusal.Message += "; " + uploadHint
		s.answered(number, answer{err: refusal})
		return
	}
	if c.sends++; c.sends > 1 && c.publish != nil {
		// The broker may have stored the first copy, and would report the tasks as duplicates of themselves.
		c.publish.ChosenIds = append(c.publish.ChosenIds, c.publish.CheckDuplicates...)
		c.publish.CheckDuplicates = nil
	}
	if c.cancel != nil {
		s.link.send(&pb.ClientFrame{Cancel: []*pb.CancelCall{c.cancel}})
	} else {
		s.batch(s.link, c)
	}
}

// published answers the calls of an acknowledged batch of tasks.
func (s *session) published(ack *pb.PublishAck, calls []*call) {
	for i, part := range splitAck(ack, calls) {
		s.answered(calls[i].number, answer{ack: part})
	}
}

// checkFrameSize refuses a frame for which the broker would end this connection, and the next one as well.
func (s *session) checkFrameSize(size int) *Error {
	limit := int(s.limits.GetFrameBytes())
	if limit == 0 || size <= limit {
		return nil
	}
	return &Error{
		Code:    codes.ResourceExhausted,
		Message: fmt.Sprintf("%d bytes exceed the message size limit (grpc.maxMessageBytes is %d)", size, limit),
		Limit:   "grpc.maxMessageBytes",
	}
}

// maxBatchBytes returns the size up to which tasks, settlements or writes are combined in one batch.
func (s *session) maxBatchBytes() int { return min(batchBytes, int(s.limits.GetFrameBytes())/2) }

// maxWriteBytes returns the size up to which chunks and steps are combined in one write.
func (s *session) maxWriteBytes() int {
	return min(s.maxBatchBytes(), int(cmp.Or(s.limits.GetStreamBytes(), math.MaxInt32)))
}

// taskBytes returns the maximum payload size.
func (s *session) taskBytes() int { return int(cmp.Or(s.limits.GetTaskBytes(), math.MaxInt32)) }

// retryAfter resends a call after a temporary refusal.
func (s *session) retryAfter(number uint64, after time.Duration) {
	time.AfterFunc(max(after, defaultRetryDelay), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.send(number)
	})
}

func (s *session) answered(number uint64, a answer) {
	c := s.calls[number]
	if c == nil {
		return
	}
	delete(s.calls, number)
	if c.publish != nil {
		s.unacknowledged -= c.size
		a.resent = c.sends > 1
		c.answer <- a
	}
	s.changed.Broadcast()
}

package agenthub

import (
	"time"

	pb "agenthub/agenthubv1"
)

// How long a reported cost waits for a write that takes it along.
var costDelay = time.Second

// addCost adds to the reported cost of a lease. The broker gets the sum soon, so that it counts even if the worker dies.
func (s *session) addCost(held *lease, cost int64) {
	held.cost = plusCost(held.cost, cost)
	s.sendCostAfter(held, costDelay)
}

// takeCost returns the cost of a lease for its next write, or nil if the broker has been sent that sum.
func (s *session) takeCost(held *lease) *uint32 {
	if held.cost == held.sentCost {
		return nil
	}
	held.sentCost = held.cost
	return held.cost
}

func (s *session) sendCostAfter(held *lease, delay time.Duration) {
	if held.costTimer != nil || held.cost == held.sentCost || !s.isUnsettled(held) {
		return
	}
	held.costTimer = time.AfterFunc(delay, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		held.costTimer = nil
		if s.isUnsettled(held) {
			s.sendCost(held)
		}
	})
}

// sendCost sends a write that has only the cost, unless the broker has been sent that sum.
func (s *session) sendCost(held *lease) {
	if s.link == nil || !s.link.welcomed {
		s.sendCostAfter(held, costDelay)
		return
	}
	if cost := s.takeCost(held); cost != nil {
		batch := &pb.WriteBatch{Batch: s.nextNumber(), Writes: []*pb.Write{{Lease: held.id, Cost: cost, EstimatedCost: held.estimatedCost}}}
		s.costWrites[batch.Batch] = held
		s.link.send(&pb.ClientFrame{Write: []*pb.WriteBatch{batch}})
	}
}

// costAcknowledged repeats a write of [session.sendCost] if its refusal has a retry delay. Other refusals don't matter,
// because the settlement has the cost as well.
func (s *session) costAcknowledged(ack *pb.WriteAck) {
	held := s.costWrites[ack.Batch]
	delete(s.costWrites, ack.Batch)
	if held != nil && len(ack.Refused) > 0 && ack.Refused[0].RetryAfterMs > 0 {
		held.sentCost = nil
		s.sendCostAfter(held, refused(ack.Refused[0]).RetryAfter)
	}
}

// resendCosts repeats the writes of [session.sendCost] that an earlier connection has not acknowledged.
func (s *session) resendCosts() {
	for _, held := range s.costWrites {
		held.sentCost = nil
		s.sendCostAfter(held, 0)
	}
	clear(s.costWrites)
}

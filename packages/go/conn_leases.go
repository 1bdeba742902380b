package agenthub

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// lease is the right to work on a task.
type lease struct {
	id         []byte
	attachment *attachment
	// Cancels the handler's context with a cause. Set by the receiver of the delivery.
	cancel context.CancelCauseFunc
	// The ID of the task, for log messages. Set by the receiver of the delivery.
	taskID string
	// The end of the last time limit extension.
	until time.Time
	// Whether the last extension was 0, and has not been sent again.
	restartsLimit bool
	// Whether the broker has aborted the lease, and waits for the work to stop before it frees the throttle slot and
	// the serial key.
	aborted bool
	// The sum that the handler has reported, and the last one that a write has carried. Nil if there is none.
	cost, sentCost *uint32
	// The part of cost that is the estimates of steps without a report.
	estimatedCost uint32
	// Sends the cost, unless a write takes it first. Nil if it does not run.
	costTimer *time.Timer
	// The position among the deliveries of its worker.
	order uint64
	// Set by whichever comes first: the start of the handler, or releaseUnstarted.
	claimed atomic.Bool
	// Called without the lock if the settlement has used the task's last attempt. May be nil.
	onExhausted func()
}

func (s *session) delivered(delivery *pb.Delivery) {
	a := s.attachments[delivery.Attachment]
	if len(delivery.Lease) == 0 {
		// A copy for a listener.
		if a != nil {
			a.deliver(delivery, nil)
		}
		return
	}
	held := &lease{id: delivery.Lease, attachment: a, cancel: func(error) {}}
	s.held[string(held.id)] = held
	if a == nil {
		// The delivery raced with the detach.
		s.settle(held, release(0))
		return
	}
	a.deliver(delivery, held)
}

// abortLease stops the work on a lease that the broker has ended.
func (s *session) abortLease(id []byte, why error) {
	if held := s.held[string(id)]; held != nil {
		held.aborted = true
		s.drop(held, why)
		// The broker may have refused the write that had the cost.
		held.sentCost = nil
		s.sendCost(held)
	}
}

// isUnsettled reports whether a lease is held, or is aborted and not yet released.
func (s *session) isUnsettled(held *lease) bool {
	return held.aborted || s.held[string(held.id)] == held
}

// drop forgets a lease, and cancels its handler.
func (s *session) drop(held *lease, why error) {
	delete(s.held, string(held.id))
	held.cancel(why)
	if held.costTimer != nil {
		held.costTimer.Stop()
		held.costTimer = nil
	}
	s.changed.Broadcast()
}

// settle ends a lease, if it is still ours. An aborted lease is released instead, which frees its throttle slot and
// its serial key.
func (s *session) settle(held *lease, settlement *pb.Settlement) {
	if held.aborted {
		held.aborted = false
		released := release(0)
		released.Cost, released.EstimatedCost = held.cost, held.estimatedCost
		s.finish(held.id, released).aborted = true
		return
	}
	if s.held[string(held.id)] != held {
		return
	}
	settlement.Cost, settlement.EstimatedCost = held.cost, held.estimatedCost
	s.finish(held.id, settlement).onExhausted = held.onExhausted
	if settlement.GetReleased().GetSuspension().GetIdle() != nil {
		s.drop(held, errSettledAsIdle)
	} else {
		s.drop(held, context.Canceled)
	}
}

func (s *session) finish(lease []byte, settlement *pb.Settlement) *call {
	settlement.Lease = lease
	return s.startCall(&call{settlement: settlement})
}

// release returns the settlement that requeues a task without using an attempt.
func release(after time.Duration) *pb.Settlement {
	return &pb.Settlement{Verdict: &pb.Settlement_Released{Released: &pb.Released{AfterMs: milliseconds(after)}}}
}

// releaseAll requeues the tasks that an attachment still holds, without using an attempt, and returns their IDs.
func (s *session) releaseAll(a *attachment) (taskIDs []string) {
	for _, each := range s.held {
		if each.attachment == a {
			s.settle(each, release(0))
			taskIDs = append(taskIDs, each.taskID)
		}
	}
	return taskIDs
}

// holdMailbox sends a release that holds its mailbox, and then releases the attachment's tasks that have not started.
func (s *session) holdMailbox(held *lease, settlement *pb.Settlement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[string(held.id)] != held {
		return
	}
	s.settle(held, settlement)
	s.releaseUnstarted(held.attachment)
}

// releaseUnstarted requeues the tasks of an attachment whose handlers have not started, in the order of their delivery.
func (s *session) releaseUnstarted(a *attachment) {
	var unstarted []*lease
	for _, each := range s.held {
		if each.attachment == a && each.claimed.CompareAndSwap(false, true) {
			unstarted = append(unstarted, each)
		}
	}
	slices.SortFunc(unstarted, func(a, b *lease) int { return cmp.Compare(a.order, b.order) })
	for _, each := range unstarted {
		s.settle(each, release(0))
	}
}

func (s *session) settling() bool {
	for _, each := range s.calls {
		if each.settlement != nil {
			return true
		}
	}
	return false
}

// settled ends or repeats the calls of an acknowledged batch of settlements.
func (s *session) settled(ack *pb.SettleAck, calls []*call) {
	refusals := refusalsByIndex(ack.Refused)
	for index, c := range calls {
		switch refusal := refusals[index]; {
		case s.calls[c.number] == nil:
			// Another copy of the call has been answered.
		case c.onExhausted != nil && slices.Contains(ack.Exhausted, uint32(index)):
			s.logging.Go(c.onExhausted)
		case refusal == nil || c.aborted:
			// The broker refuses every settlement of an aborted lease.
		case refusal.temporary():
			s.retryAfter(c.number, refusal.RetryAfter)
			continue
		case refusal.Code == codes.ResourceExhausted && c.settlement.GetFailed() == nil:
			// The result is too large, and the lease is still held, so fail the task.
			failed := failure(refusal.Message, false)
			failed.Cost = c.settlement.Cost
			s.finish(c.settlement.Lease, failed)
		default:
			s.log.Debug("a settlement came too late", "reason", refusal.Message)
		}
		s.answered(c.number, answer{})
	}
}

// extend extends the time limit of an attempt.
func (s *session) extend(held *lease, by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[string(held.id)] == held {
		held.until, held.restartsLimit = time.Now().Add(by), by == 0
		s.link.send(&pb.ClientFrame{Extend: []*pb.Extend{{Lease: held.id, RunMs: milliseconds(by)}}})
	}
}

// newHeartbeat returns a heartbeat, which renews all leases and carries their count and hash.
func (s *session) newHeartbeat() *pb.Heartbeat {
	var hash uint32
	for id := range s.held {
		for word := range 4 {
			hash ^= binary.LittleEndian.Uint32([]byte(id[4*word : 4*word+4]))
		}
	}
	return &pb.Heartbeat{InFlight: uint32(len(s.held)), Hash: hash}
}

// leases returns the held leases, and those whose settlement is not yet acknowledged.
func (s *session) leases() [][]byte {
	var ids [][]byte
	for _, each := range s.held {
		ids = append(ids, each.id)
	}
	for _, each := range s.calls {
		if each.settlement != nil && !each.aborted {
			ids = append(ids, each.settlement.Lease)
		}
	}
	return ids
}

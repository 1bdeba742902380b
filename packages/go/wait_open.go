package agenthub

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// openWaits connects the pending waits of a run to the broker. It is guarded by the lock of the session, which the caller of
// a function in this file holds.
type openWaits struct {
	// By the ID of the wait.
	calls map[string]*scopeCall
	// The number of the last event whose ends are known.
	cursor    uint32
	isPolling bool
	// The last write that has opened a wait again. Before it is stored, the broker may report the earlier end.
	reopened uint32
	hasAsked bool
}

// acceptInputs decodes the inputs of a wait for its caller.
type acceptInputs func([]*pb.Input) error

func (j *job) accepts(accept acceptInputs, inputs []*pb.Input) (isAccepted bool) {
	j.unlocked(func() {
		err := accept(inputs)
		isAccepted = err == nil
		if !isAccepted {
			j.log().Warn("an answer does not fit its type, so it does not count", "error", err)
		}
	})
	return isAccepted
}

// wait returns the outcome of a wait.
func (c *scopeCall) wait(wait *pb.WaitOpened, accept acceptInputs) error {
	s, j := c.scope, c.scope.job
	wait.Id = c.id
	c.withdrawIfOutdated(wait)
	if name := wait.InputName; name != "" {
		put(&s.namedWaits, name, append(slices.DeleteFunc(s.namedWaits[name], func(other *scopeCall) bool { return other.hasEnded }), c))
	}
	if !c.isRecorded && (c.checkChange() != nil || !c.awaitStart()) {
		return c.cancel()
	}
	if c.awaitEarlierAnswers() != nil {
		return c.cancel()
	}
	for c.awaitEnd(wait) {
		end := j.journal.opened[c.id].end
		if end.End != pb.WaitEnd_WAIT_END_INPUT && wait.Question != nil {
			return c.deliver(ErrAnswerTimeout)
		}
		inputs := make([]*pb.Input, len(end.InputNumbers))
		for i, number := range end.InputNumbers {
			inputs[i] = takenInput(end, number, j.journal.received.byNumber[int(number)])
		}
		if j.accepts(accept, inputs) || c.hasEnded {
			return c.deliver(nil)
		}
		if c.wasAccepted() {
			outdated := fmt.Sprintf("the answer to %s is no longer valid, although an earlier run has continued after it; %s", describeCall(c.name), acceptStored)
			if err := c.refuse(true, outdated); err != nil {
				return err
			}
		}
		delete(j.journal.opened, c.id)
		c.isFixed = false
		s.order.reset(&c.orderedCall)
		s.advance()
	}
	return c.cancel()
}

// wasAccepted reports whether an earlier run has got the answer: it has recorded the hand-over, or a later call that was alone.
func (c *scopeCall) wasAccepted() bool {
	journal := c.scope.job.journal
	own := journal.opened[c.id]
	if c.entry != nil || own == nil || own.Concurrent {
		return c.entry != nil
	}
	for id, number := range journal.numbers {
		step, wait := journal.steps[id], journal.opened[id]
		isAlone := (step != nil && !step.Concurrent) || (wait != nil && !wait.Concurrent)
		if isAlone && number > own.endNumber && outerStepID(id) == outerStepID(c.id) {
			return true
		}
	}
	return false
}

// awaitEnd opens a wait unless the journal has it, and blocks until it has ended. It returns false if the call has ended or
// was cancelled first.
func (c *scopeCall) awaitEnd(wait *pb.WaitOpened) bool {
	j := c.scope.job
	if j.journal.has(wait.Id) {
		return !c.hasEnded
	}
	if wait.InputName != "" {
		c.awaitWithdrawals(wait.InputName)
	}
	if c.scope.within((*scope).isClosed) {
		c.abandon()
	}
	if j.awaitHold() != nil || c.hasEnded || c.ctx.Err() != nil {
		return false
	}
	c.waitID = wait.Id
	put(&j.open.calls, wait.Id, c)
	j.idle.hasConcurrentWait = j.idle.hasConcurrentWait || c.hasCompany()
	if j.journal.opened[wait.Id] == nil {
		c.openWait(proto.CloneOf(wait))
	}
	j.touch()
	return c.await(c.ctx, func() bool { return j.journal.has(wait.Id) })
}

// awaitWithdrawals lets the cancelled waits for a name give their inputs back first, so that inputs keep their order.
func (c *scopeCall) awaitWithdrawals(name string) {
	j := c.scope.job
	_ = j.output.await(c.ctx, func() bool {
		for _, other := range c.scope.namedWaits[name] {
			if other.ctx.Err() != nil && !other.hasEnded && other != c && !c.hasEnded {
				return false
			}
		}
		return true
	})
}

func (c *scopeCall) openWait(wait *pb.WaitOpened) {
	j := c.scope.job
	if c.kind == callWait {
		wait.Concurrent, wait.SleepsBefore, c.scope.mute = c.isConcurrent, uint32(c.sleepsBefore), mute{}
	}
	number := j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_OpenWait{OpenWait: wait}})
	if j.journal.numbers[wait.Id] != 0 {
		j.open.reopened = number
	}
	j.journal.extend().openWait(wait)
	c.noteForNextTry(&pb.StreamEvent{Event: &pb.StreamEvent_WaitOpened{WaitOpened: wait}})
	j.open.hasAsked = j.open.hasAsked || wait.Kind == pb.WaitKind_WAIT_KIND_ASK
	j.touch()
	_ = j.output.awaitStored(c.ctx, number)
}

// withdraw tells the broker that the call will not get the outcome of its wait.
func (c *scopeCall) withdraw() {
	j, id := c.scope.job, c.waitID
	if c.kind == callWait {
		id = c.id
	}
	if j.journal.opened[id] != nil && !j.output.ended && !j.isHeld() {
		j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_WithdrawWait{WithdrawWait: id}})
		j.journal.endWait(&pb.WaitEnded{Id: id, End: pb.WaitEnd_WAIT_END_WITHDRAWN})
	}
}

func (c *scopeCall) releaseWait() {
	if open := c.scope.job.open.calls; open[c.waitID] == c {
		delete(open, c.waitID)
	}
	c.waitID = ""
}

// hasCompany reports whether the call or a step around it is concurrent.
func (c *scopeCall) hasCompany() bool {
	return c != nil && (c.isConcurrent || c.scope.step.hasCompany())
}

// needsEnds is false for a single sleep, which always suspends the task.
func (j *job) needsEnds() bool {
	if j.suspended || j.handler.closed || j.output.ctx.Err() != nil {
		return false
	}
	for id, c := range j.open.calls {
		mayKeepWorker := c.hasCompany() || j.client.hooks.KeepsWorker != nil
		if wait := j.journal.opened[id]; wait != nil && wait.end == nil && (wait.Kind != pb.WaitKind_WAIT_KIND_SLEEP || mayKeepWorker) {
			return true
		}
	}
	return false
}

// pollEnds reads the ends of waits while any is pending. It takes the lock.
func (j *job) pollEnds() {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	defer func() { j.open.isPolling = false }()
	for j.needsEnds() {
		err := j.readEnds()
		if refusal, ok := err.(*Error); ok && refusal.Code == codes.DataLoss {
			j.output.refuse(refusal)
		} else if err != nil && j.needsEnds() {
			// After a suspension, the next delivery has the ends anyway.
			j.unlocked(func() {
				if sleep(j.output.ctx, refusedPollPause) {
					j.log().Warn("the ends of a task's waits can't be read", "error", err)
				}
			})
		}
	}
}

func (j *job) readEnds() (err error) {
	ctx, reopened, after := j.output.ctx, j.open.reopened, j.open.cursor
	if err := j.output.awaitStored(ctx, reopened); err != nil {
		return err
	}
	var response *pb.ReadWaitEndsResponse
	j.unlocked(func() {
		response, err = retry(ctx, j.client, func(ctx context.Context) (*pb.ReadWaitEndsResponse, error) {
			request := &pb.ReadWaitEndsRequest{Mailbox: j.lease.attachment.spec.Mailbox, Lease: j.heldLease(), After: after}
			return pb.NewBrokerClient(j.client).ReadWaitEnds(ctx, request)
		})
	})
	if err == nil {
		err = j.loadInputs(response.Ends)
	}
	if err != nil || j.open.reopened != reopened || j.suspended {
		return err
	}
	j.open.cursor = max(after, response.LastNumber)
	for _, end := range response.Ends {
		j.journal.extend().endWait(end)
		if c := j.open.calls[end.Id]; c != nil {
			if c.kind == callWait {
				c.scope.order.arrive(&c.orderedCall, j.journal.count)
			}
			c.signal()
		}
	}
	return nil
}

// loadInputs reads the inputs that have arrived during this run.
func (j *job) loadInputs(ends []*pb.WaitEnded) (err error) {
	j.idle.isLoading = true
	defer func() { j.idle.isLoading = false }()
	received := &j.journal.received
	for _, end := range ends {
		for _, number := range end.InputNumbers {
			if received.byNumber[int(number)] != nil {
				continue
			}
			var events []*pb.StreamEvent
			if j.unlocked(func() { events, err = j.readPage(j.output.ctx, number-1, false) }); err != nil {
				return err
			}
			for i, event := range events {
				received.add(int(number)+i, event)
			}
			if received.byNumber[int(number)] == nil {
				return &Error{Code: codes.DataLoss, Message: fmt.Sprintf("the journal lacks the input in event %d", number)}
			}
		}
	}
	return nil
}

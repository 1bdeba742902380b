package agenthub

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// startRequest makes a sub-task request that waits until the returned function is called or the handler ends.
func (h runningHandler) startRequest() (stop func(), ended <-chan error) {
	ctx, stop := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() {
		_, err := h.Request(ctx, TaskInput{To: "child"}, nil)
		result <- err
	}()
	return stop, result
}

// expectRelease acknowledges a sub-task and the release of its parent's slot, which come in any order.
func (b *scriptedBroker) expectRelease() {
	b.t.Helper()
	for written, published := false, false; !written || !published; {
		frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Write != nil || frame.Publish != nil })
		if frame.Publish != nil {
			published = true
			if child := frame.Publish[0].Tasks[0]; child.Parent.PrivateId != (child.Requester != "") {
				b.t.Error("a request has a private ID, and a publish has none:", child)
			}
			b.acknowledge(&pb.PublishAck{Batch: frame.Publish[0].Batch, Created: []uint32{0}})
			continue
		}
		written = true
		b.expectSlot(frame.Write[0], pb.SlotChange_SLOT_CHANGE_RELEASE)
		b.answerWrite(frame.Write[0])
	}
}

func (b *scriptedBroker) expectSlot(batch *pb.WriteBatch, want pb.SlotChange) *pb.WriteBatch {
	b.t.Helper()
	if got := batch.Writes[0].Slot; got != want {
		b.t.Fatalf("got %v, want %v", got, want)
	}
	return batch
}

func (b *scriptedBroker) nextAcquire() *pb.WriteBatch {
	b.t.Helper()
	return b.expectSlot(b.nextWrite(), pb.SlotChange_SLOT_CHANGE_ACQUIRE)
}

func (h runningHandler) hasSlot() bool {
	h.job.slot.pool.mu.Lock()
	defer h.job.slot.pool.mu.Unlock()
	return h.job.slot.held
}

func TestOnlyTheLastRequestTakesASlotAndWaitsForTheThrottle(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	stopLast, last := handler.startRequest()
	b.expectRelease()
	stopFirst, first := handler.startRequest()
	b.acknowledge(&pb.PublishAck{Batch: b.nextPublish().Batch})
	stopFirst()
	if err := <-first; !errors.Is(err, context.Canceled) || handler.hasSlot() {
		t.Fatal(err, handler.hasSlot())
	}
	stopLast()
	b.answerWrite(b.nextAcquire(), &pb.Refusal{Code: uint32(codes.ResourceExhausted), RetryAfterMs: 1})
	again := b.nextAcquire()
	if len(last) > 0 || handler.hasSlot() {
		t.Fatal("the handler has resumed without a slot at the broker")
	}
	b.answerWrite(again)
	if err := <-last; !errors.Is(err, context.Canceled) || !handler.hasSlot() {
		t.Error(err, handler.hasSlot())
	}
}

func TestHandlerOfAnUnthrottledMailboxResumesBeforeTheAck(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	attached := &pb.Attached{Attachment: handler.job.delivery.Attachment, Unthrottled: true}
	b.outgoing <- &pb.ServerFrame{Attached: []*pb.Attached{attached}}
	stop, ended := handler.startRequest()
	b.expectRelease()
	// Its ack follows the news.
	saved := make(chan error)
	go func() { saved <- handler.Save(t.Context(), "state") }()
	b.answerWrite(b.nextWrite())
	if err := <-saved; err != nil {
		t.Fatal(err)
	}
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) || !handler.hasSlot() {
		t.Error(err, handler.hasSlot())
	}
	b.nextAcquire()
}

func TestNewRequestInterruptsTheWaitForASlot(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	stop, first := handler.startRequest()
	b.expectRelease()
	stop()
	acquire := b.nextAcquire()
	handler.startRequest()
	<-first
	b.answerWrite(acquire)
	b.expectRelease()
	if handler.hasSlot() {
		t.Error("a waiting handler has a slot")
	}
}

func TestAbortEndsRequestsWithoutCancellingOrAcquiring(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	_, ended := handler.startRequest()
	b.expectRelease()
	b.outgoing <- &pb.ServerFrame{Abort: []*pb.Abort{{Lease: leaseOf(1), Reason: "redelivered"}}}
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "redelivered") {
		t.Error(err)
	}
	handler.end <- nil
	frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Cancel != nil || isWriteOrSettle(frame) })
	if frame.Settle == nil {
		t.Errorf("got %v, want a settlement", frame)
	}
}

func TestHandlerThatReturnsEndsItsRequestsWithoutAcquiring(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	_, ended := handler.startRequest()
	b.expectRelease()
	handler.end <- nil
	if got := b.nextSettlement().GetFailed(); !strings.Contains(got.GetError(), `request("child") was pending`) || got.Retryable {
		t.Error(got)
	}
	_, late := handler.Publish(t.Context(), TaskInput{To: "child"}, nil)
	if err := <-ended; !errors.Is(err, errHandlerReturned) || !errors.Is(late, errLateCall) {
		t.Error(err, late)
	}
}

func TestHandlerThatReturnsWhileAThrottleRefusesItsSlotIsSettledWithoutIt(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	stop, _ := handler.startRequest()
	b.expectRelease()
	stop()
	acquire := b.nextAcquire()
	handler.mustEmit(t, "last")
	handler.end <- nil
	untilSession(t, client, "the handler has returned", func(*session) bool { return handler.job.output.ended })
	b.answerWrite(acquire, &pb.Refusal{Code: uint32(codes.ResourceExhausted), RetryAfterMs: 1})
	b.answerWrite(b.expectSlot(b.nextWrite(), pb.SlotChange_SLOT_CHANGE_RELEASE))
	last := b.nextWrite()
	if got := last.Writes[0]; got.Number != 3 || !slices.Equal(textsOf(got), []string{"last"}) {
		t.Fatal(got)
	}
	b.answerWrite(last)
	if got := b.nextSettlement(); got.GetCompleted() == nil {
		t.Error(got)
	}
}

func TestParentIsSettledAfterItsSubtasksAreAcknowledged(t *testing.T) {
	b, client := startScripted(t)
	handlers := b.deliver(client, 2)
	go handlers[0].Publish(t.Context(), TaskInput{To: "child"}, &SubtaskOptions{Detached: true})
	publish := b.nextPublish()
	if child := publish.Tasks[0]; !child.Parent.Detached || child.Requester != "" || child.Priority != 0 || !handlers[0].hasSlot() {
		t.Error(child)
	}
	handlers[0].end <- nil
	untilSession(t, client, "the handler has returned", func(*session) bool { return handlers[0].job.handler.closed })
	handlers[1].end <- nil
	if got := b.nextSettlement(); !slices.Equal(got.Lease, leaseOf(2)) {
		t.Fatal("the parent was settled before its sub-task was acknowledged")
	}
	b.acknowledge(&pb.PublishAck{Batch: publish.Batch})
	if got := b.nextSettlement(); !slices.Equal(got.Lease, leaseOf(1)) {
		t.Error(got)
	}
}

func TestResumingHandlerGetsASlotBeforeAnUnstartedTask(t *testing.T) {
	pool := &slotPool{size: 1}
	running, unstarted, gone, resuming := &slot{pool: pool}, &slot{pool: pool}, &slot{pool: pool}, &slot{pool: pool}
	running.take(&pool.starting)
	unstarted.take(&pool.starting)
	gone.take(&pool.resuming)
	resuming.take(&pool.resuming)
	gone.release()
	running.release()
	running.release()
	if !resuming.held || unstarted.held || gone.held {
		t.Fatal(resuming.held, unstarted.held, gone.held)
	}
	resuming.release()
	if !unstarted.held || pool.taken != 1 {
		t.Error(unstarted.held, pool.taken)
	}
}

func TestWorkerWhoseSlotsAllWaitInClientRequestWarns(t *testing.T) {
	before := blockedWarningDelay
	blockedWarningDelay = time.Millisecond
	t.Cleanup(func() { blockedWarningDelay = before })
	m := newKeyedMailbox(t)
	client, logged := connectWithLog(t, address, "stalled")
	m.publish(TaskInput{To: m.name}, TaskInput{To: m.name})
	startWorker(t, client, m.name, func(ctx context.Context, _ *Task) (any, error) {
		return client.Request(ctx, TaskInput{To: m.name}, nil)
	}, &WorkOptions{Concurrency: 2, Grace: -1})
	if line := <-logged; !strings.Contains(line, "use task.Request") || !strings.Contains(line, m.name) {
		t.Error(line)
	}
}

func TestStallTimerRunsOnlyWhileEverySlotIsBlocked(t *testing.T) {
	pool := &slotPool{size: 2, blockedDelay: time.Hour, onBlocked: func() {}}
	first, second := &slot{pool: pool}, &slot{pool: pool}
	first.take(&pool.starting)
	second.take(&pool.starting)
	first.countRequests(1)
	first.countRequests(1)
	if pool.blockedTimer != nil {
		t.Fatal("one handler has started the timer")
	}
	second.countRequests(1)
	second.countRequests(-1)
	if pool.blockedTimer.Stop() {
		t.Error("the timer runs after a request has ended")
	}
}

func TestRefusedPublishGivesUpTheSlotUntilItIsAccepted(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	ended := make(chan error, 1)
	go func() {
		_, err := handler.Publish(t.Context(), TaskInput{To: "child"}, nil)
		ended <- err
	}()
	full := &pb.Refusal{Code: uint32(codes.ResourceExhausted), RetryAfterMs: 1}
	b.acknowledge(&pb.PublishAck{Batch: b.nextPublish().Batch, Refused: []*pb.Refusal{full}})
	b.expectRelease()
	b.answerWrite(b.nextAcquire())
	if err := <-ended; err != nil || !handler.hasSlot() {
		t.Fatal(err, handler.hasSlot())
	}
}

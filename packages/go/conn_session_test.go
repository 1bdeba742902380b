package agenthub

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

func leaseOf(number byte) []byte { return bytes.Repeat([]byte{number}, 24) }

func TestAbortedLeaseIsReleasedWhenItsWorkHasStopped(t *testing.T) {
	b, client := startScripted(t)
	started, finish := make(chan string, 2), make(chan bool)
	startWorker(t, client, "worker", func(_ context.Context, task *Task) (any, error) {
		started <- task.ID
		select {
		case <-finish:
		case <-t.Context().Done():
		}
		return "too late", nil
	}, &WorkOptions{Concurrency: 1})
	attachment := b.nextAttach().Attachment
	deliverAndAbort := func(number byte, between func()) {
		delivery := &pb.Delivery{Attachment: attachment, Lease: leaseOf(number), Task: &pb.Task{Id: fmt.Sprint(number)}}
		b.outgoing <- &pb.ServerFrame{Delivery: []*pb.Delivery{delivery}}
		between()
		b.outgoing <- &pb.ServerFrame{Abort: []*pb.Abort{{Lease: leaseOf(number)}}}
	}
	expectRelease := func(number byte) {
		t.Helper()
		settlement := b.next(func(frame *pb.ClientFrame) bool { return frame.Settle != nil }).Settle[0].Settlements[0]
		if settlement.GetReleased() == nil || !bytes.Equal(settlement.Lease, leaseOf(number)) {
			t.Fatalf("got %v, want the release of lease %d", settlement, number)
		}
	}
	deliverAndAbort(1, func() { <-started })
	deliverAndAbort(2, func() {})
	expectRelease(2)
	close(finish)
	expectRelease(1)
	b.outgoing <- &pb.ServerFrame{ListInFlight: true}
	if listed := b.next(func(frame *pb.ClientFrame) bool { return frame.InFlight != nil }).InFlight.Leases; len(listed) > 0 {
		t.Errorf("aborted leases are listed as in flight: %v", listed)
	}
	if len(started) > 0 {
		t.Errorf("task %s started although it was aborted", <-started)
	}
}

func TestOnlyChosenIDsThatWereNeverStoredAreCheckedForDuplicates(t *testing.T) {
	refuse := func(code codes.Code) func(*scriptedBroker, *pb.Publish) {
		return func(b *scriptedBroker, publish *pb.Publish) {
			ack := &pb.PublishAck{Batch: publish.Batch}
			for i := range publish.Tasks {
				ack.Refused = append(ack.Refused, &pb.Refusal{Index: uint32(i), Code: uint32(code), RetryAfterMs: 1})
			}
			b.acknowledge(ack)
		}
	}
	disconnect := func(b *scriptedBroker, _ *pb.Publish) { b.outgoing <- nil }
	type failures = []func(*scriptedBroker, *pb.Publish)
	for name, each := range map[string]struct {
		failures failures
		want     Duplicate
	}{
		"first try":                         {nil, DuplicateYes},
		"after a full mailbox":              {failures{refuse(codes.ResourceExhausted)}, DuplicateYes},
		"after an undecided write":          {failures{refuse(codes.Unavailable)}, DuplicateUnknown},
		"after a reconnect":                 {failures{disconnect}, DuplicateUnknown},
		"after a reconnect to full mailbox": {failures{disconnect, refuse(codes.ResourceExhausted)}, DuplicateUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			published := make(chan []Receipt, 1)
			go func() {
				receipts, _ := client.PublishBatch(t.Context(), []TaskInput{{To: "a"}, {To: "a", ID: "chosen"}})
				published <- receipts
			}()
			publish := b.nextPublish()
			if !slices.Equal(publish.CheckDuplicates, []uint32{1}) {
				t.Errorf("the first try checks %v", publish.CheckDuplicates)
			}
			for _, fail := range each.failures {
				fail(b, publish)
				publish = b.nextPublish()
			}
			b.acknowledge(&pb.PublishAck{Batch: publish.Batch, Duplicates: publish.CheckDuplicates})
			if receipts := <-published; receipts[0].Duplicate != DuplicateNo || receipts[1].Duplicate != each.want {
				t.Errorf("%+v", receipts)
			}
		})
	}
}

func TestProgressInTheFrameOfTheResultIsReported(t *testing.T) {
	b, client := startScripted(t)
	reports := make(chan []string, 1)
	go func() {
		var messages []string
		client.Request(t.Context(), TaskInput{To: "a"}, func(p Progress) { messages = append(messages, p.Message) })
		reports <- messages
	}()
	replies := b.nextAttach().Attachment
	id := b.nextPublish().Tasks[0].Id
	result := &pb.Result{To: "a", TaskId: id, Outcome: pb.Outcome_OUTCOME_SUCCEEDED}
	b.outgoing <- &pb.ServerFrame{
		Delivery: []*pb.Delivery{{Attachment: replies, Lease: leaseOf(1), Result: result}},
		Progress: []*pb.Progress{{To: "a", TaskId: id, Message: "last"}},
	}
	if got := <-reports; !slices.Equal(got, []string{"last"}) {
		t.Errorf("got %q", got)
	}
}

func TestCloseWaitsUntilAbandonedRequestHasCancelledItsTask(t *testing.T) {
	b, client := startScripted(t)
	ctx, cancel := context.WithCancel(t.Context())
	go client.Request(ctx, TaskInput{To: "a", ID: "child"}, func(Progress) {
		// The request can't notice the end of ctx before Close has begun.
		cancel()
		go client.Close()
		until(t, "Close has begun", func() bool {
			client.session.mu.Lock()
			defer client.session.mu.Unlock()
			return client.session.closing
		})
	})
	b.outgoing <- &pb.ServerFrame{
		PublishAck: []*pb.PublishAck{{Batch: b.nextPublish().Batch, Created: []uint32{0}}},
		Progress:   []*pb.Progress{{To: "a", TaskId: "child"}},
	}
	if frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Cancel != nil || frame.Goodbye }); frame.Goodbye {
		t.Error("the client left without cancelling the task")
	}
}

func TestAttachmentNumbersStayValidAfterBillionsOfCalls(t *testing.T) {
	client := connectAgent(t, address, "veteran")
	client.session.mu.Lock()
	client.session.last = 1 << 31
	client.session.mu.Unlock()
	startWorker(t, client, "veteran", echo, nil)
	mustRequest(t, client, TaskInput{To: "veteran"})
}

func TestRequestsCauseNoHTTP2Pings(t *testing.T) {
	p := startProxy(t, address)
	client := connectAgent(t, p.address, "sparing")
	startWorker(t, client, "sparing", echo, nil)
	for range 3 {
		mustRequest(t, client, TaskInput{To: "sparing"})
	}
	// The header of a PING frame that is not an ack: length 8, type 6, no flags, stream 0.
	ping := []byte{0, 0, 8, 6, 0, 0, 0, 0, 0}
	p.mu.Lock()
	defer p.mu.Unlock()
	if pings := bytes.Count(p.sent, ping); pings > 0 || !bytes.Contains(p.sent, []byte("sparing")) {
		t.Errorf("%d pings in %d bytes", pings, len(p.sent))
	}
}

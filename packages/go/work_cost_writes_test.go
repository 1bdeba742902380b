package agenthub

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

func (b *scriptedBroker) expectCost(number, cost uint32) *pb.WriteBatch {
	b.t.Helper()
	batch := b.nextWrite()
	if write := batch.Writes[0]; write.Number != number || write.GetCost() != cost {
		b.t.Fatalf("got %v, want write %d with a cost of %d", write, number, cost)
	}
	return batch
}

func setCostDelay(t *testing.T, delay time.Duration) {
	costDelay = delay
	t.Cleanup(func() { costDelay = time.Second })
}

func TestCostGoesWithTheNextWriteAndAtOnceAfterAnAbort(t *testing.T) {
	setCostDelay(t, time.Hour)
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	handler.ReportCost(2)
	handler.mustEmit(t, "a")
	b.answerWrite(b.expectCost(1, 2))
	handler.mustEmit(t, "b")
	b.expectCost(2, 0)

	handler.ReportCost(3)
	b.outgoing <- &pb.ServerFrame{Abort: []*pb.Abort{{Lease: leaseOf(1), Reason: "cancelled"}}}
	b.expectCost(0, 5)
	handler.ReportCost(1)
	handler.end <- context.Canceled
	if got := b.nextSettlement(); got.GetReleased() == nil || got.GetCost() != 6 {
		t.Errorf("got %v", got)
	}
}

func TestCostWithoutAWriteIsSentUntilItIsAcknowledged(t *testing.T) {
	setCostDelay(t, time.Millisecond)
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	handler.ReportCost(2)
	b.answerWrite(b.expectCost(0, 2), &pb.Refusal{Code: uint32(codes.Unavailable), RetryAfterMs: 1})
	b.expectCost(0, 2)
	b.outgoing <- nil
	b.answerWrite(b.expectCost(0, 2), &pb.Refusal{Code: uint32(codes.Aborted)})
	handler.end <- nil
	if got := b.nextSettlement(); got.GetCompleted() == nil || got.GetCost() != 2 {
		t.Errorf("got %v", got)
	}
}

func TestReportCostWithoutTheContextOfItsStepIsLogged(t *testing.T) {
	m := newKeyedMailbox(t)
	var output <-chan string
	m.client, output = connectWithLog(t, address, "careless")
	m.runTask(func(ctx context.Context, task *Task) (any, error) {
		return Step(ctx, task, "model", func(context.Context) (any, error) { return nil, task.ReportCost(1) }, nil)
	})
	if line := <-output; !strings.Contains(line, "use ReportCostContext") {
		t.Error(line)
	}
}

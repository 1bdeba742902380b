package agenthub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

func TestCostOutOfRangeIsRefused(t *testing.T) {
	for _, cost := range []int64{-1, maxCost + 1} {
		if _, err := (TaskInput{To: "a", Cost: cost}).message(); err == nil || new(Task).ReportCost(cost) == nil {
			t.Errorf("a cost of %d is accepted", cost)
		}
	}
}

func TestReportedCostAddsUpAndGoesWithAnySettlement(t *testing.T) {
	b, client := startScripted(t)
	ends := []error{nil, errors.New("failed"), RetryLater(0, nil)}
	reports, sums := [][]int64{{2, 3}, {0}, {maxCost, 1}}, []uint32{5, 0, maxCost}
	for i, handler := range b.deliver(client, 3) {
		for _, cost := range reports[i] {
			handler.ReportCost(cost)
		}
		handler.end <- ends[i]
		got := b.nextSettlement()
		if got.Cost == nil || *got.Cost != sums[i] {
			t.Errorf("got %v, want a cost of %d", got, sums[i])
		}
	}
}

func TestReportedCostFreesTheThrottle(t *testing.T) {
	m := newKeyedMailbox(t)
	if _, err := m.client.SetThrottle(t.Context(), m.name, "100 cost/1h"); err != nil {
		t.Fatal(err)
	}
	defer m.client.RemoveThrottle(t.Context(), m.name)
	startWorker(t, m.client, m.name, func(_ context.Context, task *Task) (any, error) {
		return task.Cost, task.ReportCost(1)
	}, nil)
	for range 3 {
		if got := mustRequest(t, m.client, TaskInput{To: m.name, Cost: 90}).Payload; string(got) != "90" {
			t.Errorf("the handler saw a cost of %s", got)
		}
	}
}

func TestHoldMailboxStopsOtherTasks(t *testing.T) {
	m := newKeyedMailbox(t)
	m.publish(TaskInput{To: m.name, ID: "first"}, TaskInput{To: m.name, ID: "second"})
	startWorker(t, m.client, m.name, func(_ context.Context, task *Task) (any, error) {
		m.record(task.ID)
		return nil, fmt.Errorf("model: %w", HoldMailbox(time.Hour, nil))
	}, &WorkOptions{Concurrency: 1})
	until(t, "the second task is held", func() bool {
		info, err := m.client.GetTask(t.Context(), m.name, "second", nil)
		return err == nil && info.WaitsFor == "throttle"
	})
	m.expectEvents("first")
}

func TestHoldMailboxReleasesUnstartedTasksInOrder(t *testing.T) {
	b, client := startScripted(t)
	started, finish := make(chan bool, 4), make(chan bool)
	startWorker(t, client, "worker", func(context.Context, *Task) (any, error) {
		started <- true
		select {
		case <-finish:
		case <-t.Context().Done():
		}
		return nil, HoldMailbox(time.Minute, nil)
	}, &WorkOptions{Concurrency: 1, Grace: -1})
	attachment := b.nextAttach().Attachment
	for i := range byte(4) {
		b.outgoing <- &pb.ServerFrame{Delivery: []*pb.Delivery{{Attachment: attachment, Lease: leaseOf(i), Task: &pb.Task{}}}}
		if i == 0 {
			<-started
		} else {
			b.next(func(frame *pb.ClientFrame) bool { return frame.Extend != nil })
		}
	}
	close(finish)
	var all []*pb.Settlement
	for len(all) < 4 {
		for _, batch := range b.next(isWriteOrSettle).Settle {
			all = append(all, batch.Settlements...)
		}
	}
	for i, each := range all {
		if !bytes.Equal(each.Lease, leaseOf(byte(i))) || each.GetReleased().GetHoldMailbox() != (i == 0) {
			t.Errorf("settlement %d is %v", i, each)
		}
	}
	if len(started) > 0 {
		t.Error("a waiting task has started")
	}
}

package agenthub

import (
	"bytes"
	"context"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

func TestStoppingWorkerReleasesTasksThatHaveNotStarted(t *testing.T) {
	b, client := startScripted(t)
	ctx, stop := context.WithCancel(t.Context())
	started := make(chan bool, 2)
	go client.Work(ctx, "a", func(ctx context.Context, _ *Task) (any, error) {
		started <- true
		<-ctx.Done()
		return nil, nil
	}, &WorkOptions{Concurrency: 1, Grace: time.Hour})
	attachment := b.nextAttach().Attachment
	b.outgoing <- deliveryFrame(attachment, 1)
	<-started
	b.outgoing <- deliveryFrame(attachment, 2)
	untilSession(t, client, "the second task has arrived", func(s *session) bool { return len(s.held) == 2 })
	stop()
	settled := b.next(func(frame *pb.ClientFrame) bool { return frame.Settle != nil }).Settle[0].Settlements
	if len(settled) != 1 || !bytes.Equal(settled[0].Lease, leaseOf(2)) || settled[0].GetReleased() == nil {
		t.Errorf("got %v", settled)
	}
}

func TestWorkerWithDoneContextDoesNotAttach(t *testing.T) {
	b, client := startScripted(t)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := client.Work(ctx, "stopped", echo, nil); err != nil {
		t.Fatal(err)
	}
	go client.Work(t.Context(), "running", echo, nil)
	if mailbox := b.nextAttach().Mailbox; mailbox != "running" {
		t.Errorf("attached to %s", mailbox)
	}
}

func TestCloseAsksForAcksInsteadOfWaitingForAHeartbeat(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "--session-heartbeat-ms", "10m", "--session-timeout-ms", "1h")
	worker, asker := connectAgent(t, b.address, "worker"), connectAgent(t, b.address, "asker")
	t.Cleanup(worker.abort)
	// Close waits for the ack of a result until the grace period ends.
	go worker.Work(t.Context(), "worker", echo, &WorkOptions{Grace: time.Hour})
	mustRequest(t, asker, TaskInput{To: "worker"})
	go worker.Close()
	select {
	case <-worker.session.terminated:
	case <-time.After(30 * time.Second):
		t.Error("Close still waits for the ack")
	}
}

func deliveryFrame(attachment uint32, lease byte) *pb.ServerFrame {
	return &pb.ServerFrame{Delivery: []*pb.Delivery{{Attachment: attachment, Lease: leaseOf(lease), Task: &pb.Task{}}}}
}

package agenthub

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

const (
	needsNewerBroker  = ", and this SDK needs 0.8.0 or later; upgrade the brokers first"
	needsNewerCluster = "the cluster runs at feature level 5, and this SDK needs level 6; " +
		"upgrade all brokers to 0.8.0 or later, and raise or remove cluster.featureLevel"
)

func expectTooOld(t *testing.T, err error, message string) {
	t.Helper()
	if status.Code(err) != codes.FailedPrecondition || !strings.HasSuffix(err.Error(), message) {
		t.Errorf("got %v, want %s", err, message)
	}
}

// outcomeOf runs a call in the background. The returned function gives its error, or that of a timeout.
func outcomeOf(t *testing.T, call func(context.Context) error) func() error {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	ended := make(chan error, 1)
	go func() { ended <- call(ctx) }()
	return func() error { return <-ended }
}

func TestConnectRefusesAnOldBrokerOrClusterWithoutARetry(t *testing.T) {
	for old, message := range map[greeting]string{
		{}:                           "the broker runs feature level 0" + needsNewerBroker,
		{level: 5, version: "main"}:  "the broker runs feature level 5" + needsNewerBroker,
		{level: 4, version: "0.3.0"}: "the broker runs 0.3.0" + needsNewerBroker,
		{level: 6, version: "0.5.0"}: "the broker runs 0.5.0" + needsNewerBroker,
		{level: 6, version: "0.7.0"}: "the broker runs 0.7.0" + needsNewerBroker,
		{level: 6, clusterLevel: 5}:  needsNewerCluster,
	} {
		t.Run(fmt.Sprint(old), func(t *testing.T) {
			b := serveScripted(t, old)
			_, err := Connect(t.Context(), b.address, &Options{Logger: quiet})
			expectTooOld(t, err, message)
			if b.next(func(frame *pb.ClientFrame) bool { return frame.Hello != nil }); len(b.received) > 0 {
				t.Errorf("the client has also sent %v", <-b.received)
			}
		})
	}
}

func TestConnectAcceptsAVersionThatTheOperatorHasSet(t *testing.T) {
	for _, each := range []greeting{{level: 6, version: "0.8.0"}, {level: 6, version: "0.1.0"}, {level: 7, clusterLevel: 6, version: "0.7.0"}} {
		client := connectAgent(t, serveScripted(t, each).address, "accepted")
		untilSession(t, client, "the level is known", func(s *session) bool { return s.clusterLevel == 6 })
		client.abort()
	}
}

func TestLateLevelOfAnOldClusterEndsTheWorkerBeforeItsDelivery(t *testing.T) {
	b, client := startScripted(t)
	worked := outcomeOf(t, func(ctx context.Context) error {
		return client.Work(ctx, "a", func(context.Context, *Task) (any, error) {
			t.Error("the handler has run")
			return nil, nil
		}, nil)
	})
	delivery := &pb.Delivery{Attachment: b.nextAttach().Attachment, Lease: leaseOf(1), Attempt: 1, Task: &pb.Task{To: "a", Id: "1"}}
	b.outgoing <- &pb.ServerFrame{ClusterLevel: 5, Delivery: []*pb.Delivery{delivery}}
	expectTooOld(t, worked(), needsNewerCluster)
}

func TestTaskIsNotResentAfterAReconnectToAnOldBroker(t *testing.T) {
	b, client := startScripted(t)
	published := outcomeOf(t, func(ctx context.Context) error { return errorOf(client.Publish(ctx, TaskInput{To: "a"})) })
	b.nextPublish()
	b.greeting.Store(&greeting{level: 6, version: "0.7.0"})
	b.outgoing <- nil
	expectTooOld(t, published(), "the broker runs 0.7.0"+needsNewerBroker)
	for len(b.received) > 0 {
		if frame := <-b.received; frame.Publish != nil {
			t.Errorf("the client has sent %v", frame)
		}
	}
}

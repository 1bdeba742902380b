package agenthub

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// startFollower requests a task whose ack does not say that it was created. The channel gets the messages of the
// progress reports, and then the result.
func startFollower(t *testing.T, b *scriptedBroker, client *Client, duplicates []uint32) <-chan string {
	events := make(chan string, 10)
	go func() {
		defer close(events)
		task := TaskInput{To: "a", ID: "kept", KeepResult: true}
		if result, err := client.Request(t.Context(), task, func(p Progress) { events <- p.Message }); err == nil {
			events <- string(result.Payload)
		}
	}()
	b.acknowledge(&pb.PublishAck{Batch: b.nextPublish().Batch, Duplicates: duplicates})
	return events
}

func viewWithProgress(message string) *pb.GetTaskResponse {
	return &pb.GetTaskResponse{Task: &pb.TaskView{Progress: &pb.Progress{Message: message}}}
}

// finishFollower answers the next lookup with a result, and checks all that the follower has got.
func finishFollower(t *testing.T, b *scriptedBroker, events <-chan string) {
	t.Helper()
	b.views <- &pb.GetTaskResponse{Result: &pb.Result{Outcome: pb.Outcome_OUTCOME_SUCCEEDED, Payload: []byte("done")}}
	for _, want := range []string{"one", "two", "done", ""} {
		if got := <-events; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if len(b.reads) > 0 {
		t.Errorf("%d more readers", len(b.reads))
	}
}

func TestRequestFollowsItsTaskUnlessTheAckSaysCreated(t *testing.T) {
	for name, duplicates := range map[string][]uint32{"duplicate": {0}, "unknown": nil} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			now := time.Now()
			client.inbox.progressRefusedAt.Store(&now)
			events := startFollower(t, b, client, duplicates)
			for _, message := range []string{"one", "one", "two"} {
				b.views <- viewWithProgress(message)
			}
			finishFollower(t, b, events)
		})
	}
}

func TestFollowerWaitsAtTheBrokerAndResumesAfterAFailover(t *testing.T) {
	b, client := startScripted(t)
	events := startFollower(t, b, client, []uint32{0})
	for i, end := range []error{status.Error(codes.Unavailable, "moved"), nil} {
		b.views <- &pb.GetTaskResponse{Task: &pb.TaskView{State: pb.TaskState_TASK_STATE_RUNNING}}
		read := <-b.reads
		if !read.request.ProgressOnly {
			t.Errorf("the request is %v", read.request)
		}
		read.send(&pb.ReadEventsResponse{Progress: &pb.Progress{}})
		read.send(&pb.ReadEventsResponse{Progress: &pb.Progress{UpdatedAtMs: int64(i + 1), Message: []string{"one", "two"}[i]}})
		read.end <- end
	}
	finishFollower(t, b, events)
}

func TestFollowerPollsABrokerThatRefusesItsReader(t *testing.T) {
	for name, decline := range map[string]func(scriptedRead){
		"denied": func(read scriptedRead) { read.end <- status.Error(codes.PermissionDenied, "denied") },
		"full":   func(read scriptedRead) { read.end <- status.Error(codes.ResourceExhausted, "full") },
	} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			events := startFollower(t, b, client, []uint32{0})
			b.views <- viewWithProgress("one")
			decline(<-b.reads)
			b.views <- viewWithProgress("two")
			finishFollower(t, b, events)
		})
	}
}

func TestCreatorOfADeadTaskWaitsOneMoreCallForThePushedResult(t *testing.T) {
	defer func(before time.Duration) { firstLookupDelay = before }(firstLookupDelay)
	firstLookupDelay = time.Millisecond
	b, client := startScripted(t)
	failures := make(chan error)
	go func() {
		_, err := client.Request(t.Context(), TaskInput{To: "a", ID: "kept", KeepResult: true}, nil)
		failures <- err
	}()
	b.acknowledge(&pb.PublishAck{Batch: b.nextPublish().Batch, Created: []uint32{0}})
	dead := func(call string) *pb.GetTaskResponse {
		result := &pb.Result{Outcome: pb.Outcome_OUTCOME_FAILED, Error: call}
		return &pb.GetTaskResponse{Task: &pb.TaskView{State: pb.TaskState_TASK_STATE_DEAD}, Result: result}
	}
	b.views <- dead("first call")
	select {
	case b.views <- dead("second call"):
	case err := <-failures:
		t.Fatalf("the request ended early: %v", err)
	}
	if err := <-failures; err == nil || !strings.Contains(err.Error(), "second call") {
		t.Errorf("got %v, want the result of the second call", err)
	}
}

func TestPushedAndPolledProgressIsReportedOnceAndInOrder(t *testing.T) {
	// A report is its source (> pushed, ? polled), its millisecond and its name.
	for reports, want := range map[string]string{
		">1a ?1a >2b":     "ab",
		"?1a >1a >2b":     "ab",
		">1a >2b ?1a":     "ab",
		"?3c >1a >2b >3c": "c",
		"?1b >1a >1b >1c": "bc",
		">1a >1b ?1a":     "ab",
		">1a >1a":         "aa",
		">5a >1b":         "ab",
	} {
		var merger progressMerger
		got := ""
		for report := range strings.FieldsSeq(reports) {
			if merger.accepts(&pb.Progress{UpdatedAtMs: int64(report[1]), Message: report[2:]}, report[0] == '?') {
				got += report[2:]
			}
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", reports, got, want)
		}
	}
}

func TestFollowersShareTwoHundredCallsPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInbox(nil, "", quiet)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second-time.Millisecond)
		defer cancel()
		counts := make(chan int)
		for range 100 {
			go func() {
				calls := 0
				for b.awaitFollowTurn(ctx) {
					calls++
				}
				counts <- calls
			}()
		}
		var all []int
		for range 100 {
			all = append(all, <-counts)
		}
		if slices.Min(all) < 19 || slices.Max(all) > 22 {
			t.Errorf("calls of each of 100 followers in ten seconds: %v", all)
		}
	})
}

func TestEachReasonForAMissingResultHasItsOwnGracePeriod(t *testing.T) {
	var missing missingResult
	for i, why := range []string{"", "", "unknown", "", "unknown", "ended", "ended"} {
		if got := missing.isLost(why, time.Unix(int64(i)*60, 0)); got != (i == 6) {
			t.Errorf("lookup %d gives %v", i, got)
		}
	}
}

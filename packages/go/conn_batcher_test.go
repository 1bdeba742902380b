package agenthub

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// untilSession waits for a condition on the locked session.
func untilSession(t *testing.T, client *Client, what string, is func(*session) bool) {
	t.Helper()
	until(t, what, func() bool {
		client.session.mu.Lock()
		defer client.session.mu.Unlock()
		return is(client.session)
	})
}

// disconnect keeps a client without a connection until the returned function is called. Then all its calls are queued at
// once.
func disconnect(t *testing.T, client *Client) (reconnect func()) {
	t.Helper()
	allowed, reconnect := context.WithCancel(t.Context())
	s := client.session
	s.mu.Lock()
	s.dialer.token = func(context.Context) (string, error) {
		<-allowed.Done()
		return "", nil
	}
	s.link.disconnect()
	s.mu.Unlock()
	untilSession(t, client, "the connection has ended", func(s *session) bool { return s.link == nil })
	return reconnect
}

// startInOrder runs each function in a goroutine, after the one before has started a call.
func startInOrder(t *testing.T, client *Client, count int, start func(i int)) *sync.WaitGroup {
	t.Helper()
	var running sync.WaitGroup
	for i := range count {
		running.Go(func() { start(i) })
		untilSession(t, client, "the call has started", func(s *session) bool { return len(s.calls) > i })
	}
	return &running
}

// publishTogether calls PublishBatch for each list of tasks, so that all calls wait for the writer at once. The returned
// function waits for their receipts.
func publishTogether(t *testing.T, client *Client, calls ...[]TaskInput) func() [][]Receipt {
	t.Helper()
	reconnect := disconnect(t, client)
	defer reconnect()
	receipts := make([][]Receipt, len(calls))
	running := startInOrder(t, client, len(calls), func(i int) { receipts[i], _ = client.PublishBatch(t.Context(), calls[i]) })
	return func() [][]Receipt {
		running.Wait()
		return receipts
	}
}

func tasksWithIDs(ids ...string) (tasks []TaskInput) {
	for _, id := range ids {
		tasks = append(tasks, TaskInput{To: "a", ID: id})
	}
	return tasks
}

func expectTasks(t *testing.T, publish *pb.Publish, ids ...string) {
	t.Helper()
	if !slices.EqualFunc(publish.Tasks, ids, func(task *pb.Task, id string) bool { return task.Id == id }) {
		t.Fatalf("got %v, want the tasks %v", publish, ids)
	}
}

func TestConcurrentPublishesShareFewBatches(t *testing.T) {
	// With one thread, the number of batches depends only on when the writer yields.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	b, client := startScripted(t)
	const count = 100
	for range count {
		go client.Publish(t.Context(), TaskInput{To: "a"})
	}
	batches := 0
	for tasks := 0; tasks < count; batches++ {
		tasks += len(b.nextPublish().Tasks)
	}
	if batches > count/10 {
		t.Errorf("%d tasks came in %d batches", count, batches)
	}
}

func TestEachCallOfASharedBatchGetsItsOwnPartOfTheAck(t *testing.T) {
	b, client := startScripted(t)
	receipts := publishTogether(t, client,
		tasksWithIDs("new", "known"), []TaskInput{{To: "*"}}, tasksWithIDs("unknown", "invalid", "full"), tasksWithIDs("last"))
	publish := b.nextPublish()
	broadcast := publish.Tasks[2].Id
	expectTasks(t, publish, "new", "known", broadcast, "unknown", "invalid", "full", "last")
	if !slices.Equal(publish.CheckDuplicates, []uint32{0, 1, 3, 4, 5, 6}) {
		t.Errorf("the batch checks %v", publish.CheckDuplicates)
	}
	invalid := &pb.Refusal{Index: 4, Code: uint32(codes.InvalidArgument)}
	b.acknowledge(&pb.PublishAck{
		Batch:      publish.Batch,
		Refused:    []*pb.Refusal{{Index: 5, Code: uint32(codes.ResourceExhausted), RetryAfterMs: 1}, invalid},
		Recipients: []*pb.Recipients{{Index: 2, Count: 7}},
		Duplicates: []uint32{6, 1},
		Created:    []uint32{0},
	})
	publish = b.nextPublish()
	expectTasks(t, publish, "full")
	b.acknowledge(&pb.PublishAck{Batch: publish.Batch, Created: publish.CheckDuplicates})
	want := [][]Receipt{
		{{ID: "new", Duplicate: DuplicateNo}, {ID: "known", Duplicate: DuplicateYes}},
		{{ID: broadcast, Recipients: 7, Duplicate: DuplicateNo}},
		{{ID: "unknown"}, {ID: "invalid", Err: refused(invalid)}, {ID: "full", Duplicate: DuplicateNo}},
		{{ID: "last", Duplicate: DuplicateYes}},
	}
	if got := receipts(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestSharedBatchesStayWithinTheLimitsAndUnacknowledgedOnesAreResentInOrder(t *testing.T) {
	b, client := startScripted(t)
	large := func(id string) []TaskInput {
		return []TaskInput{{To: "a", ID: id, Payload: make([]byte, batchBytes*2/5)}}
	}
	// The scripted broker takes 100 tasks in a batch.
	many := strings.Fields(strings.Repeat("small ", 99))
	receipts := publishTogether(t, client,
		large("1"), large("2"), large("3"), tasksWithIDs(many...), tasksWithIDs("4"), tasksWithIDs("5"))
	expectTasks(t, b.nextPublish(), "1", "2")
	second := b.nextPublish()
	expectTasks(t, second, append([]string{"3"}, many...)...)
	third := b.nextPublish()
	expectTasks(t, third, "4", "5")
	b.acknowledge(&pb.PublishAck{Batch: second.Batch})
	b.outgoing <- nil
	resent := b.nextPublish()
	expectTasks(t, resent, "1", "2", "4", "5")
	if resent.Batch <= third.Batch || resent.CheckDuplicates != nil {
		t.Errorf("batch %d follows batch %d, and checks %v", resent.Batch, third.Batch, resent.CheckDuplicates)
	}
	b.acknowledge(&pb.PublishAck{Batch: resent.Batch})
	for _, each := range slices.Concat(receipts()...) {
		if each.Err != nil {
			t.Error(each)
		}
	}
}

func TestRefusedAndOversizedTasksDoNotAffectTheOthersOfTheirBatch(t *testing.T) {
	client := connectAgent(t, address, "sharing")
	limits := client.session.limits
	task := func(id string, size uint32) []TaskInput {
		return []TaskInput{{To: "shared", ID: t.Name() + client.session.id + id, Payload: make([]byte, size)}}
	}
	calls := [][]TaskInput{
		task("1", 1), {{To: "dead:shared"}}, task("1", 1), task("2", limits.FrameBytes), task("3", 3),
		task("4", limits.TaskBytes+1), task("5", 4),
	}
	receipts := slices.Concat(publishTogether(t, client, calls...)()...)
	want := []codes.Code{codes.OK, codes.InvalidArgument, codes.OK, codes.ResourceExhausted, codes.OK, codes.ResourceExhausted, codes.OK}
	for i, each := range receipts {
		if status.Code(each.Err) != want[i] {
			t.Errorf("call %d: %v", i, each.Err)
		}
	}
	if receipts[0].Duplicate != DuplicateNo || receipts[2].Duplicate != DuplicateYes {
		t.Errorf("two calls with one ID: %+v, %+v", receipts[0], receipts[2])
	}
	sizes := make(chan int, len(calls))
	startWorker(t, client, "shared", func(_ context.Context, task *Task) (any, error) {
		sizes <- len(task.Payload)
		return nil, nil
	}, &WorkOptions{Concurrency: 1})
	if got := []int{<-sizes, <-sizes, <-sizes}; !slices.Equal(got, []int{1, 3, 4}) {
		t.Errorf("the worker got tasks of %v bytes", got)
	}
}

func TestAbandonedRequestOfASharedBatchCancelsOnlyItsTaskAfterTheAck(t *testing.T) {
	b, client := startScripted(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	contexts := []context.Context{t.Context(), ctx}
	startInOrder(t, client, 2, func(i int) { client.Request(contexts[i], TaskInput{To: "a", ID: fmt.Sprint(i)}, nil) })
	reconnect := disconnect(t, client)
	cancel()
	untilSession(t, client, "the request is abandoned", func(s *session) bool { return s.abandoned == 1 })
	reconnect()
	b.next(func(frame *pb.ClientFrame) bool { return frame.Hello.GetSessionId() != "" })
	publish := b.nextPublish()
	expectTasks(t, publish, "0", "1")
	b.outgoing <- &pb.ServerFrame{ListInFlight: true}
	if frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Cancel != nil || frame.InFlight != nil }); frame.Cancel != nil {
		t.Error("the task was cancelled before its ack")
	}
	b.acknowledge(&pb.PublishAck{Batch: publish.Batch})
	if calls := b.next(func(frame *pb.ClientFrame) bool { return frame.Cancel != nil }).Cancel; len(calls) != 1 || calls[0].TaskId != "1" {
		t.Error(calls)
	}
}

func TestEachSettlementOfASharedBatchHasItsOutcomeBeforeCloseReturns(t *testing.T) {
	b, client := startScripted(t)
	const count = 101
	finish := make([]chan bool, count)
	frame := &pb.ServerFrame{}
	go client.Work(t.Context(), "a", func(_ context.Context, task *Task) (any, error) {
		return <-finish[task.Payload[0]], nil
	}, &WorkOptions{Concurrency: count})
	attachment := b.nextAttach().Attachment
	for i := range byte(count) {
		finish[i] = make(chan bool)
		frame.Delivery = append(frame.Delivery, &pb.Delivery{Attachment: attachment, Lease: leaseOf(i), Task: &pb.Task{Payload: []byte{i}}})
	}
	b.outgoing <- frame
	untilSession(t, client, "the tasks have arrived", func(s *session) bool { return len(s.held) == count })
	reconnect := disconnect(t, client)
	startInOrder(t, client, count, func(i int) { finish[i] <- true })
	go client.Close()
	untilSession(t, client, "Close has begun", func(s *session) bool { return s.closing })
	reconnect()

	next := func() *pb.Settle {
		t.Helper()
		frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Settle != nil || frame.Goodbye })
		if frame.Goodbye {
			t.Fatal("the client left before its settlements were acknowledged")
		}
		return frame.Settle[0]
	}
	acknowledge := func(settle *pb.Settle, refusals ...*pb.Refusal) {
		b.outgoing <- &pb.ServerFrame{SettleAck: []*pb.SettleAck{{Batch: settle.Batch, Refused: refusals}}}
	}
	first, second := next(), next()
	if len(first.Settlements) != 100 || len(second.Settlements) != 1 {
		t.Fatalf("batches of %d and %d settlements", len(first.Settlements), len(second.Settlements))
	}
	acknowledge(second)
	acknowledge(first,
		&pb.Refusal{Index: 3, Code: uint32(codes.Unavailable)},
		&pb.Refusal{Index: 5, Code: uint32(codes.FailedPrecondition)},
		&pb.Refusal{Index: 7, Code: uint32(codes.ResourceExhausted), Message: "too large"},
	)
	var later []*pb.Settlement
	for len(later) < 2 {
		settle := next()
		later = append(later, settle.Settlements...)
		acknowledge(settle)
	}
	if len(later) != 2 || !bytes.Equal(later[0].Lease, leaseOf(7)) || later[0].GetFailed().GetError() != "too large" || !proto.Equal(later[1], first.Settlements[3]) {
		t.Errorf("want the failure of lease 7 and the result of lease 3, got %v", later)
	}
	if frame := b.next(func(frame *pb.ClientFrame) bool { return frame.Settle != nil || frame.Goodbye }); !frame.Goodbye {
		t.Errorf("one more batch: %v", frame)
	}
}

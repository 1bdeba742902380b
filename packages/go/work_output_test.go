package agenthub

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// runningHandler is a handler that lends its task to the test, and returns what the test sends to end.
type runningHandler struct {
	*Task
	ctx context.Context
	end chan error
}

// deliver delivers tasks with the leases 1 to count, and returns their running handlers.
func (b *scriptedBroker) deliver(client *Client, count byte) (handlers []runningHandler) {
	started := make(chan runningHandler)
	go client.Work(b.t.Context(), "worker", func(ctx context.Context, task *Task) (any, error) {
		handler := runningHandler{task, ctx, make(chan error)}
		started <- handler
		select {
		case err := <-handler.end:
			return "done", err
		case <-b.t.Context().Done():
			return nil, nil
		}
	}, nil)
	attachment := b.nextAttach().Attachment
	for i := range count {
		delivery := &pb.Delivery{Attachment: attachment, Lease: leaseOf(i + 1), Task: &pb.Task{}}
		b.outgoing <- &pb.ServerFrame{Delivery: []*pb.Delivery{delivery}}
		handlers = append(handlers, <-started)
	}
	return handlers
}

func (h runningHandler) mustEmit(t *testing.T, chunks ...any) {
	t.Helper()
	for _, chunk := range chunks {
		if err := h.Emit(h.ctx, chunk); err != nil {
			t.Fatal(err)
		}
	}
}

func isWriteOrSettle(frame *pb.ClientFrame) bool { return frame.Write != nil || frame.Settle != nil }

func (b *scriptedBroker) nextWrite() *pb.WriteBatch {
	b.t.Helper()
	frame := b.next(isWriteOrSettle)
	if frame.Write == nil {
		b.t.Fatalf("got %v, want a write", frame)
	}
	return frame.Write[0]
}

func (b *scriptedBroker) nextSettlement() *pb.Settlement {
	b.t.Helper()
	frame := b.next(isWriteOrSettle)
	if frame.Settle == nil {
		b.t.Fatalf("got %v, want a settlement", frame)
	}
	return frame.Settle[0].Settlements[0]
}

func (b *scriptedBroker) answerWrite(batch *pb.WriteBatch, refusals ...*pb.Refusal) {
	b.outgoing <- &pb.ServerFrame{WriteAck: []*pb.WriteAck{{Batch: batch.Batch, Refused: refusals}}}
}

func textsOf(write *pb.Write) (texts []string) {
	for _, chunk := range write.Chunks {
		texts = append(texts, contentOf(chunk).Text())
	}
	return texts
}

func TestChunksFormTheNextWriteAndTheTaskIsSettledAfterTheLast(t *testing.T) {
	for name, end := range map[string]error{"result": nil, "failure": errors.New("no"), "suspension": Suspend("Why?", nil)} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			handler := b.deliver(client, 1)[0]
			handler.mustEmit(t, "a")
			first := b.nextWrite()
			reused := []byte("b")
			handler.mustEmit(t, reused)
			reused[0] = 'c'
			handler.mustEmit(t, reused)
			handler.end <- end
			until(t, "Emit is refused after the handler has returned", func() bool {
				client.session.mu.Lock()
				defer client.session.mu.Unlock()
				return handler.job.output.ended
			})
			if err := handler.Emit(t.Context(), "late"); !errors.Is(err, errLateCall) {
				t.Errorf("a late chunk: %v", err)
			}
			b.answerWrite(first)
			second := b.nextWrite()
			if write := second.Writes[0]; write.Number != 2 || !slices.Equal(textsOf(write), []string{"b", "c"}) {
				t.Errorf("the second write is %v", write)
			}
			b.answerWrite(second)
			b.nextSettlement()
		})
	}
}

func TestUnacknowledgedWriteIsResentUnchanged(t *testing.T) {
	for name, interrupt := range map[string]func(*scriptedBroker, *pb.WriteBatch){
		"after a reconnect": func(b *scriptedBroker, _ *pb.WriteBatch) { b.outgoing <- nil },
		"after a temporary refusal": func(b *scriptedBroker, batch *pb.WriteBatch) {
			b.answerWrite(batch, &pb.Refusal{Code: uint32(codes.ResourceExhausted), RetryAfterMs: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			handler := b.deliver(client, 1)[0]
			handler.mustEmit(t, "a")
			first := b.nextWrite()
			handler.mustEmit(t, "b")
			interrupt(b, first)
			if again := b.nextWrite().Writes[0]; !proto.Equal(again, first.Writes[0]) {
				t.Errorf("got %v, want %v", again, first.Writes[0])
			}
		})
	}
}

func TestWritesOfSeveralTasksShareABatchAndAreRefusedSeparately(t *testing.T) {
	b, client := startScripted(t)
	handlers := b.deliver(client, 3)
	acks := &pb.ServerFrame{}
	for _, handler := range handlers {
		handler.mustEmit(t, "first")
		acks.WriteAck = append(acks.WriteAck, &pb.WriteAck{Batch: b.nextWrite().Batch})
		handler.mustEmit(t, "second")
	}
	b.outgoing <- acks
	shared := b.nextWrite()
	if len(shared.Writes) != 3 {
		t.Fatalf("the batch is %v", shared)
	}
	b.answerWrite(shared,
		&pb.Refusal{Index: 1, Code: uint32(codes.ResourceExhausted), Message: "too much output"},
		&pb.Refusal{Index: 2, Code: uint32(codes.Aborted), Message: "the lease has ended"},
	)
	for i, want := range map[int]string{1: "too much output", 2: "the lease has ended"} {
		<-handlers[i].ctx.Done()
		if err := handlers[i].Emit(t.Context(), "third"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("handler %d: %v", i, err)
		}
	}
	for i, want := range []*pb.Settlement{
		{Verdict: &pb.Settlement_Completed{Completed: &pb.Completed{Payload: []byte("done"), ContentType: plainText}}},
		failure("too much output", false),
		release(0),
	} {
		handlers[i].end <- nil
		want.Lease = leaseOf(byte(i + 1))
		if got := b.nextSettlement(); !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

// holdOutput begins the output of each handler, and then makes the writer's interval last longer than the test.
func (b *scriptedBroker) holdOutput(client *Client, handlers ...runningHandler) {
	for _, handler := range handlers {
		handler.mustEmit(b.t, "first")
		b.answerWrite(b.nextWrite())
		untilSession(b.t, client, "the write is stored", func(*session) bool { return len(handler.job.output.writes) == 0 })
		handler.job.update(func() { client.session.writer.heldUntil = time.Now().Add(time.Hour) })
	}
}

// endInterval sends the held writes, as the timer of the writer does.
func endInterval(client *Client) {
	client.session.mu.Lock()
	defer client.session.mu.Unlock()
	client.session.writer.releaseAll()
}

func TestChunksThatContinueOutputLeaveTogether(t *testing.T) {
	b, client := startScripted(t)
	handlers := b.deliver(client, 3)
	b.holdOutput(client, handlers[:2]...)
	handlers[0].mustEmit(t, "a", "b")
	handlers[1].mustEmit(t, "c")
	handlers[2].mustEmit(t, "first")
	if writes := b.nextWrite().Writes; len(writes) != 1 || !bytes.Equal(writes[0].Lease, leaseOf(3)) {
		t.Fatalf("got %v, want only the first chunk of the third task", writes)
	}
	endInterval(client)
	if writes := b.nextWrite().Writes; len(writes) != 2 || len(writes[0].Chunks) != 2 || len(writes[1].Chunks) != 1 {
		t.Errorf("got %v", writes)
	}
}

func TestHeldWriteIsSentOnceWithWhatMustNotWait(t *testing.T) {
	for name, add := range map[string]func(runningHandler){
		"state": func(h runningHandler) { h.Save(h.ctx, "state") },
		"step":  func(h runningHandler) { h.job.update(func() { h.job.output.addStep(&pb.Step{}) }) },
		"entry": func(h runningHandler) { h.job.update(func() { h.job.output.addEntry(&pb.JournalEntry{}) }) },
		"slot change": func(h runningHandler) {
			h.job.update(func() { h.job.output.changeSlot(pb.SlotChange_SLOT_CHANGE_RELEASE) })
		},
		"much output": func(h runningHandler) { h.Emit(h.ctx, make([]byte, maxPacedOutput)) },
		"end":         func(h runningHandler) { h.end <- nil },
	} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			handler := b.deliver(client, 1)[0]
			b.holdOutput(client, handler)
			handler.mustEmit(t, "held")
			go add(handler)
			batch := b.nextWrite()
			if len(batch.Writes) != 1 || textsOf(batch.Writes[0])[0] != "held" {
				t.Fatalf("got %v", batch)
			}
			endInterval(client)
			b.answerWrite(batch)
			if name != "end" {
				handler.end <- nil
			}
			b.nextSettlement()
		})
	}
}

func TestFirstChunkAfterAStateIsNotHeld(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	b.holdOutput(client, handler)
	go handler.Save(handler.ctx, "state")
	state := b.nextWrite()
	handler.mustEmit(t, "next")
	b.answerWrite(state)
	if write := b.nextWrite().Writes[0]; !slices.Equal(textsOf(write), []string{"next"}) {
		t.Errorf("got %v", write)
	}
}

func TestEmitBlocksWhileTooMuchOutputIsUnacknowledged(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	// With a context that is done, Emit fails exactly where it would block.
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	chunk, buffered := bytes.Repeat([]byte{1}, 100<<10), 0
	for ; handler.Emit(impatient, chunk) == nil; buffered++ {
		if buffered*len(chunk) > maxUnacknowledgedOutput {
			t.Fatal("the buffer has no limit")
		}
	}
	emitted := make(chan error, 1)
	go func() { emitted <- handler.Emit(t.Context(), chunk) }()
	for received := 0; received < buffered+1; {
		batch := b.nextWrite()
		if size := proto.Size(batch); size > batchBytes {
			t.Errorf("a batch has %d bytes", size)
		}
		received += len(batch.Writes[0].Chunks)
		b.answerWrite(batch)
	}
	if err := <-emitted; err != nil {
		t.Error(err)
	}
}

func TestSaveReturnsOnlyWhenItsWriteIsAcknowledged(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	saved := make(chan error)
	go func() { saved <- handler.Save(t.Context(), "one") }()
	b.answerWrite(b.nextWrite())
	if err := <-saved; err != nil {
		t.Error(err)
	}
	go func() { saved <- handler.Save(t.Context(), "two") }()
	if write := b.nextWrite().Writes[0]; write.State.GetText() != "two" {
		t.Errorf("the write is %v", write)
	}
	b.outgoing <- &pb.ServerFrame{Abort: []*pb.Abort{{Lease: leaseOf(1), Reason: "cancelled by the user"}}}
	if err := <-saved; err == nil || err.Error() != "cancelled by the user" {
		t.Errorf("got %v", err)
	}
}

func TestInvalidChunksAreRefusedAtTheCall(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	for want, chunk := range map[string]any{
		"limits.chunkBytes is 262144":    make([]byte, 256<<10),
		"chunk is not UTF-8":             Content{[]byte("\xff"), plainText},
		"chunk.score is NaN":             map[string]float64{"score": math.NaN()},
		"but is not JSON":                Content{[]byte("{"), jsonText},
		"chunk.ContentType is not UTF-8": Content{nil, "\xff"},
	} {
		err := handler.Emit(t.Context(), chunk)
		if err == nil || !strings.Contains(err.Error(), want) || classify(err).kind != kindPermanent {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	handler.end <- Suspend("Why?", make([]byte, 256<<10))
	if failed := b.nextSettlement().GetFailed(); !strings.Contains(failed.GetError(), "the state has") || failed.Retryable {
		t.Errorf("got %v", failed)
	}
}

func TestReceivedInputsAndQuestionsAreSentAsTheirContent(t *testing.T) {
	content := Content{[]byte("yes"), plainText}
	for _, value := range []any{Input{Content: content}, &Input{Content: content}, Question{Content: content}, &Question{Content: content}} {
		if message, err := encodeContent("chunk", value); err != nil || message.GetText() != "yes" {
			t.Errorf("%T: got %v, %v", value, message, err)
		}
	}
}

func TestSuspensionThatDoesNotFitIntoAFrameFailsItsTask(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	client.session.mu.Lock()
	client.session.limits.FrameBytes = 100_000
	client.session.mu.Unlock()
	handler.end <- Suspend(make([]byte, 60_000), make([]byte, 60_000))
	if failed := b.nextSettlement().GetFailed(); !strings.Contains(failed.GetError(), "grpc.maxMessageBytes") || failed.Retryable {
		t.Errorf("got %v", failed)
	}
}

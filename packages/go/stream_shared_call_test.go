package agenthub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// sharedState returns 1 while the shared call runs, and the number of its readers and buffered bytes.
func sharedState(client *Client) (calls, readers, bytes int) {
	l, _ := client.session.connected(context.Background())
	p := l.readers
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shared.ctx.Err() == nil {
		calls = 1
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for _, reader := range p.shared.readers {
		bytes += len(slices.Concat(reader.pages...))
	}
	return calls, len(p.shared.readers), bytes
}

// startPausingWriter runs a worker that emits "a", waits for the returned function, and emits "b" and "c".
func startPausingWriter(t *testing.T, client *Client, mailbox string) (resume func()) {
	resumed, resume := context.WithCancel(t.Context())
	startWorker(t, client, mailbox, func(ctx context.Context, task *Task) (any, error) {
		err := task.Emit(ctx, "a")
		<-resumed.Done()
		return nil, errors.Join(err, task.Emit(ctx, "b"), task.Emit(ctx, "c"))
	}, &WorkOptions{Concurrency: 200})
	return resume
}

// readPaused reads new tasks of a pausing writer. It returns when all have output, with a function that awaits their ends.
func readPaused(t *testing.T, client *Client, mailbox string, count int) (wait func()) {
	var begun, ended sync.WaitGroup
	begun.Add(count)
	for range count {
		ended.Go(func() {
			begin := sync.OnceFunc(begun.Done)
			defer begin()
			stream, err := client.Stream(t.Context(), TaskInput{To: mailbox})
			if err != nil {
				t.Error(err)
				return
			}
			for event, err := range stream.All(t.Context()) {
				if err != nil {
					t.Error(err)
				} else if event.Kind == EventOutput {
					begin()
				}
			}
			if stream.Text() != "abc" || stream.Cursor() != 5 {
				t.Errorf("%q in %d events", stream.Text(), stream.Cursor())
			}
		})
	}
	begun.Wait()
	return ended.Wait
}

func TestReadersShareOneCallWhichOutlastsThoseThatLeaveOrAreRefused(t *testing.T) {
	const count = 150
	client := connectAgent(t, address, "sharer")
	resume := startPausingWriter(t, client, "sharer")
	wait := readPaused(t, client, "sharer", count)
	left := mustStream(t, client, TaskInput{To: "sharer"})
	readUntil(t, left, EventOutput)
	expectRefusal := func(id string, want codes.Code) {
		var err error
		for _, err = range client.Events("sharer", id, 0).All(t.Context()) {
		}
		if status.Code(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	expectRefusal("unknown", codes.NotFound)
	if calls, readers, _ := sharedState(client); calls != 1 || readers != count {
		t.Errorf("%d calls, %d readers", calls, readers)
	}
	// This request exceeds the broker's message size, which would end the shared call.
	expectRefusal(strings.Repeat("x", 20<<20), codes.ResourceExhausted)
	resume()
	wait()
	if readUntil(t, left, EventEnd); left.Text() != "abc" {
		t.Errorf("got %q", left.Text())
	}
	until(t, "the call has ended", func() bool {
		calls, _, _ := sharedState(client)
		return calls == 0
	})
}

func TestReaderThatDoesNotReadDelaysNoOtherAndBuffersLittle(t *testing.T) {
	client := connectAgent(t, address, "bulk")
	var chunks []string
	for i := range 120 {
		chunks = append(chunks, strings.Repeat(fmt.Sprintf("%5d", i), 10_000))
	}
	startWorker(t, client, "bulk", func(ctx context.Context, task *Task) (_ any, err error) {
		for _, chunk := range chunks {
			err = errors.Join(err, task.Emit(ctx, chunk))
		}
		return nil, err
	}, nil)
	slow := mustStream(t, client, TaskInput{To: "bulk"})
	next, stop := iter.Pull2(slow.All(t.Context()))
	defer stop()
	next()
	fast := client.Events("bulk", slow.ID, 0)
	readUntil(t, fast, EventEnd)
	// The credit, and one page beyond it.
	if _, readers, bytes := sharedState(client); readers != 1 || bytes > readerCreditBytes+1<<20 {
		t.Errorf("%d readers have %d bytes", readers, bytes)
	}
	for _, err, ok := next(); ok; _, err, ok = next() {
		if err != nil {
			t.Error(err)
		}
	}
	if want := strings.Join(chunks, ""); fast.Text() != want || slow.Text() != want {
		t.Errorf("got %d and %d bytes, want %d", len(fast.Text()), len(slow.Text()), len(want))
	}
}

func TestAllReadersContinueAfterTheBrokerIsKilled(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	resume := startPausingWriter(t, connectAgent(t, b.address, "writer"), "writer")
	wait := readPaused(t, connectAgent(t, b.address, "reader"), "writer", 20)
	b.restart(t)
	resume()
	wait()
}

// readTexts reads a scripted task in the background, and leaves the loop after count events or errors.
func readTexts(ctx context.Context, client *Client, count int) <-chan string {
	texts := make(chan string, count)
	go func() {
		for event, err := range client.Events("a", "1", 0).All(ctx) {
			texts <- fmt.Sprint(event.Number, event.Content.Text(), err)
			if count--; count == 0 {
				break
			}
		}
		close(texts)
	}()
	return texts
}

func allTexts(texts <-chan string) (joined string) {
	for text := range texts {
		joined += text
	}
	return joined
}

// respond answers the next request, which starts a reader, with one chunk.
func (r scriptedSharedRead) respond(text string) {
	request, _ := r.Recv()
	page, _ := proto.Marshal(&pb.ReadEventsResponse{Events: []*pb.StreamEvent{textEvent(text)}, FirstNumber: request.GetStart().After + 1})
	r.Send(&pb.ReadEventStreamsResponse{Pages: []*pb.ReaderPage{{Reader: request.Reader, Page: page}}})
}

func TestSharedReaderResumesAtItsCursorAndHalfClosesItsCallWhenTheLoopIsLeft(t *testing.T) {
	defer func(before time.Duration) { silenceTimeout = before }(silenceTimeout)
	for name, err := range map[string]error{
		"unavailable broker": status.Error(codes.Unavailable, "draining"),
		"expired token":      status.Error(codes.Unauthenticated, "expired"),
		"overloaded broker":  status.Error(codes.ResourceExhausted, "no memory"),
		"end with OK":        nil,
		"silent connection":  errSilence,
	} {
		t.Run(name, func(t *testing.T) {
			if silenceTimeout = time.Minute; err == errSilence {
				silenceTimeout = time.Second
			}
			b, client := startScripted(t)
			calls := b.shareReads()
			texts := readTexts(t.Context(), client, 2)
			first := <-calls
			if first.respond("a"); err != errSilence {
				first.end <- err
			}
			second := <-calls
			second.respond("b")
			if got := allTexts(texts); got != "1a<nil>2b<nil>" {
				t.Errorf("got %q", got)
			}
			stop, _ := second.Recv()
			if _, end := second.Recv(); !stop.GetStop() || end != io.EOF {
				t.Errorf("got %v and %v", stop, end)
			}
			from, _ := peer.FromContext(first.Context())
			to, _ := peer.FromContext(second.Context())
			if moved := from.Addr.String() != to.Addr.String(); moved != (err == errSilence || status.Code(err) == codes.Unauthenticated) {
				t.Errorf("the reader has changed its connection: %v", moved)
			}
		})
	}
}

func TestCancelledReaderIsStoppedWhileItsLoopBlocks(t *testing.T) {
	b, client := startScripted(t)
	calls := b.shareReads()
	ctx, cancel := context.WithCancel(t.Context())
	next, stop := iter.Pull2(client.Events("a", "1", 0).All(ctx))
	defer stop()
	responded := make(chan scriptedSharedRead)
	go func() {
		call := <-calls
		call.respond("a")
		responded <- call
	}()
	next()
	cancel()
	if request, err := (<-responded).Recv(); !request.GetStop() {
		t.Errorf("got %v, %v", request, err)
	}
	if _, err, _ := next(); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestIdleSharedCallSendsAnEmptyRequest(t *testing.T) {
	t.Parallel()
	b, client := startScripted(t)
	calls := b.shareReads()
	readTexts(t.Context(), client, 2)
	call := <-calls
	call.respond("a")
	if request, err := call.Recv(); err != nil || proto.Size(request) > 0 {
		t.Errorf("got %v, %v", request, err)
	}
}

func TestRefusedCallsMakeASessionReconnectOncePerHeartbeat(t *testing.T) {
	s, reconnects := &session{heartbeat: time.Hour}, 0
	for range 3 {
		s.link = &link{disconnect: func() { reconnects++ }}
		s.renewIfExpired(s.link, &Error{Code: codes.Unauthenticated})
	}
	if reconnects != 1 {
		t.Errorf("got %d reconnects", reconnects)
	}
}

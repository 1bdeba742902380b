package agenthub

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

func mustStream(t *testing.T, client *Client, task TaskInput) *Stream {
	t.Helper()
	stream, err := client.Stream(t.Context(), task)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// readUntil reads events up to the next one of a kind, and returns them as "number kind content".
func readUntil(t *testing.T, stream *Stream, kind EventKind) (lines []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for event, err := range stream.All(ctx) {
		if err != nil {
			t.Errorf("after %q: %v", lines, err)
			break
		}
		content := event.Content.Text()
		if event.Kind == EventEnd {
			content = string(event.Result.Payload) + event.Result.Error
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprint(event.Number, " ", event.Kind, " ", content)))
		if event.Kind == kind {
			break
		}
	}
	return lines
}

func TestStreamContinuesWithoutGapsAfterTheBrokerIsKilled(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	restarted := make(chan bool)
	startWorker(t, connectAgent(t, b.address, "writer"), "writer", func(ctx context.Context, task *Task) (any, error) {
		err := task.Emit(ctx, "before ")
		<-restarted
		return "done", errors.Join(err, task.Emit(ctx, "after"))
	}, nil)
	stream := mustStream(t, connectAgent(t, b.address, "reader"), TaskInput{To: "writer"})
	restart := sync.OnceFunc(func() {
		b.restart(t)
		close(restarted)
	})
	var last Event
	for event, err := range stream.All(t.Context()) {
		if err != nil || event.Number != last.Number+1 {
			t.Fatalf("%+v after %+v: %v", event, last, err)
		}
		if last = event; event.Kind == EventOutput {
			restart()
		}
	}
	if stream.Text() != "before after" || last.Kind != EventEnd || string(last.Result.Payload) != "done" {
		t.Errorf("%q, %+v", stream.Text(), last)
	}
}

func TestMoreStreamsThanOneConnectionAllowsAreReadAndAnswered(t *testing.T) {
	// The broker allows 1000 calls on a connection.
	const readers = 1100
	before := runtime.NumGoroutine()
	client := connectAgent(t, address, "crowd")
	go client.Work(t.Context(), "crowd", func(_ context.Context, task *Task) (any, error) {
		if len(task.Inputs) == 0 {
			return nil, Suspend("Ready?", nil)
		}
		return task.Inputs[0].Text(), nil
	}, nil)
	id := mustStream(t, client, TaskInput{To: "crowd"}).ID
	var asked, ended sync.WaitGroup
	asked.Add(readers)
	for range readers {
		ended.Go(func() {
			arrive := sync.OnceFunc(asked.Done)
			defer arrive()
			var last Event
			for event, err := range client.Events("crowd", id, 0).All(t.Context()) {
				if last = event; err != nil {
					t.Error(err)
				} else if event.Kind == EventQuestion {
					arrive()
				}
			}
			if last.Kind != EventEnd || string(last.Result.Payload) != "yes" {
				t.Errorf("the last event is %+v", last)
			}
		})
	}
	asked.Wait()
	if _, err := client.Answer(t.Context(), "crowd", id, "yes", nil); err != nil {
		t.Fatal(err)
	}
	ended.Wait()
	client.Close()
	until(t, "all goroutines have ended", func() bool { return runtime.NumGoroutine() <= before })
}

func TestTextOfANewAttemptReplacesOnlyTheOutputAfterTheLastQuestion(t *testing.T) {
	client := connectAgent(t, address, "drafter")
	startWorker(t, client, "drafter", func(ctx context.Context, task *Task) (any, error) {
		if len(task.Inputs) == 0 {
			return nil, errors.Join(task.Emit(ctx, "Hello "), Suspend("Name?", map[string]int{"step": 1}))
		}
		if task.Attempt == 1 {
			return nil, errors.Join(task.Emit(ctx, "wrong"), errors.New("again"))
		}
		return task.State.Text(), errors.Join(task.Emit(ctx, task.Inputs[0].Content), task.Emit(ctx, []int{1}))
	}, nil)
	stream := mustStream(t, client, TaskInput{To: "drafter", Backoff: time.Millisecond})
	got := readUntil(t, stream, EventQuestion)
	receipt, err := client.Answer(t.Context(), stream.Mailbox, stream.ID, "Ann", &AnswerOptions{Question: stream.Cursor()})
	if err != nil || receipt != (AnswerReceipt{Number: 4}) {
		t.Fatal(receipt, err)
	}
	got = append(got, readUntil(t, stream, EventEnd)...)
	want := []string{
		"1 attempt", "2 output Hello", "3 question Name?", "4 input Ann", "5 output wrong",
		"6 attempt", "7 output Ann", "8 output [1]", `9 end {"step":1}`,
	}
	if !slices.Equal(got, want) || stream.Text() != "Hello Ann" {
		t.Errorf("%q, %q", got, stream.Text())
	}
}

func TestUnknownTaskEndsTheIterationWithNotFound(t *testing.T) {
	var err error
	for _, err = range connectAgent(t, address, "lost").Events("lost", "unknown", 0).All(t.Context()) {
	}
	if status.Code(err) != codes.NotFound {
		t.Error(err)
	}
}

func textEvent(text string) *pb.StreamEvent {
	return &pb.StreamEvent{Event: &pb.StreamEvent_Output{Output: &pb.Content{Value: &pb.Content_Text{Text: text}}}}
}

func (r scriptedRead) respond(events ...*pb.StreamEvent) {
	r.send(&pb.ReadEventsResponse{Events: events, FirstNumber: r.request.After + 1})
}

func TestReaderResumesAtItsCursorAndEndsItsCallWhenTheLoopIsLeft(t *testing.T) {
	defer func(before time.Duration) { silenceTimeout = before }(silenceTimeout)
	for name, each := range map[string]struct {
		err     error
		silence time.Duration
	}{
		"unavailable broker": {status.Error(codes.Unavailable, "draining"), time.Minute},
		"expired token":      {status.Error(codes.Unauthenticated, "expired"), time.Minute},
		"silent connection":  {nil, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			silenceTimeout = each.silence
			b, client := startScripted(t)
			texts := make(chan []string)
			go func() {
				var got []string
				for event, err := range client.Events("a", "1", 5).All(t.Context()) {
					if got = append(got, fmt.Sprint(event.Number, event.Content.Text(), err)); len(got) == 2 {
						break
					}
				}
				texts <- got
			}()
			first := <-b.reads
			first.respond(textEvent("a"), &pb.StreamEvent{})
			if each.err != nil {
				first.end <- each.err
			}
			second := <-b.reads
			second.respond(textEvent("b"))
			if got := <-texts; !slices.Equal(got, []string{"6a<nil>", "8b<nil>"}) {
				t.Errorf("got %q", got)
			}
			<-second.Context().Done()
			from := func(r scriptedRead) string {
				client, _ := peer.FromContext(r.Context())
				return client.Addr.String()
			}
			if moved := from(first) != from(second); moved != (each.err == nil || status.Code(each.err) == codes.Unauthenticated) {
				t.Errorf("the reader has changed its connection: %v", moved)
			}
		})
	}
}

func TestReaderEndsWhenItsClientIsClosed(t *testing.T) {
	b, client := startScripted(t)
	ended := make(chan error)
	go func() {
		for _, err := range client.Events("a", "1", 0).All(t.Context()) {
			ended <- err
		}
	}()
	<-b.reads
	client.abort()
	if err := <-ended; !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
}

func TestStreamWithProgressHasTheReportsBetweenItsEvents(t *testing.T) {
	client := connectAgent(t, address, "reporting")
	gate := make(chan bool, 2)
	startWorker(t, client, "reporting", func(ctx context.Context, task *Task) (any, error) {
		task.Progress(10, "reading", nil)
		<-gate
		err := task.Emit(ctx, "a")
		// A report is not stored, so it could overtake a chunk that is not yet durable.
		<-gate
		task.Progress(60, "writing", nil)
		<-gate
		return nil, err
	}, nil)
	stream := mustStream(t, client, TaskInput{To: "reporting"})
	stream.Progress = true
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	defer close(gate)
	var seen []string
	// Each report ends a loop, so the next one starts a call that repeats the report.
	for !stream.ended {
		for event, err := range stream.All(ctx) {
			if err != nil {
				t.Fatalf("after %q: %v", seen, err)
			}
			if event.Kind == EventProgress {
				seen = append(seen, fmt.Sprint(event.Number, " ", event.Progress.Message))
				gate <- true
				break
			}
			seen = append(seen, fmt.Sprint(event.Number, " ", event.Kind))
			if event.Kind == EventOutput {
				gate <- true
			}
		}
	}
	if want := []string{"0 reading", "1 attempt", "2 output", "2 writing", "3 end"}; !slices.Equal(seen, want) {
		t.Errorf("got %q, want %q", seen, want)
	}
}

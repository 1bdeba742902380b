package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// How long a reader waits for a response before it reconnects. A broker responds at least every five seconds.
var silenceTimeout = 15 * time.Second

var errSilence = &Error{Code: codes.Unavailable, Message: "no response from the broker in time"}

var errStopReading = errors.New("the reader needs no more events")

// Stream reads the events of one task. It is not safe for concurrent use: give each reader its own.
type Stream struct {
	// Mailbox and ID name the task.
	Mailbox, ID string
	// Progress adds events of the kind [EventProgress] while the task runs. Set it before [Stream.All].
	Progress bool

	client *Client
	cursor int
	ended  bool
	text   []byte
	// The length of text at the last question, to which a new attempt truncates it.
	textAtQuestion int
	// The time of the last report. Each new call begins with the latest report, which the stream may have already.
	progressAtMs int64
	// Whether the stream serves a request, which warns about its own wait.
	quiet bool
	// If not nil, it gets every event with its number, also those that the iteration skips.
	observe func(*pb.StreamEvent, int)
}

// Stream publishes a task that is retained in the history, and returns the stream of its events. The result arrives as
// the last event, and not in the mailbox of the requester, which defaults to the agent of the client.
//
// The task continues when nobody reads the stream; use [Client.Cancel] to stop it. If the ID is in use, the stream is
// that of the existing task.
func (c *Client) Stream(ctx context.Context, input TaskInput) (*Stream, error) {
	defer closeUnsent(input.Payload)
	if input.To == "*" || input.Repeat != nil {
		return nil, errors.New("agenthub: a broadcast or a schedule has no single stream")
	}
	input.Requester, input.Retain = cmp.Or(input.Requester, c.agent), true
	task, err := c.taskMessage(input)
	if err != nil {
		return nil, err
	}
	if err := c.session.uploadPayload(ctx, input.Payload, task); err != nil {
		return nil, err
	}
	task.NoReply = true
	if receipt := c.publishWithRetry(ctx, ctx, []*pb.Task{task}, []bool{input.ID != ""}, nil)[0]; receipt.Err != nil {
		return nil, receipt.Err
	}
	return c.Events(task.To, task.Id, 0), nil
}

// Events returns the stream of an existing task, which may have ended. after is the number of the last event that the
// reader already has, or 0 to read from the start.
func (c *Client) Events(mailbox, id string, after int) *Stream {
	return &Stream{Mailbox: mailbox, ID: id, client: c, cursor: after}
}

// Cursor returns the number of the last event that was read, from which [Client.Events] can continue.
func (s *Stream) Cursor() int { return s.cursor }

// Text returns the text chunks that were read so far, joined, without those that a later attempt has superseded.
func (s *Stream) Text() string { return string(s.text) }

// All iterates over the events after the cursor, up to [EventEnd]. A task that has not succeeded is no error: see the
// result in that event. After a lost connection, the iteration continues without gaps or duplicates.
//
// An error ends the iteration: ctx is done, the client is closed, or the broker refuses, as with the code NotFound for an
// unknown task. Leaving the loop stops the reading, and another loop continues at the cursor.
func (s *Stream) All(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if err := s.readAll(ctx, func(event Event) bool { return yield(event, nil) }); err != nil {
			yield(Event{}, err)
		}
	}
}

func (s *Stream) readAll(ctx context.Context, yield func(Event) bool) error {
	if s.cursor < 0 || int64(s.cursor) > math.MaxUint32 {
		return fmt.Errorf("agenthub: %d is not the number of an event", s.cursor)
	}
	if err := cmp.Or(checkText("mailbox", s.Mailbox), checkText("id", s.ID)); err != nil {
		return err
	}
	admitted := false
	for failures := 0; !s.ended; failures++ {
		err := s.read(ctx, yield, func() { admitted, failures = true, 0 })
		// A new reader learns of limits.readers at once. One that reconnects waits for its turn.
		if refusal := (*Error)(nil); errors.As(err, &refusal) && refusal.Code == codes.ResourceExhausted && !admitted {
			return err
		}
		if err == nil {
			break
		}
		if err := s.client.session.awaitRetry(ctx, err, failures); err != nil {
			return err
		}
	}
	return nil
}

// read reads until the first error. It returns nil if the stream has ended, or yield has returned false.
func (s *Stream) read(ctx context.Context, yield func(Event) bool, responded func()) error {
	var idleResponses uint
	request := &pb.ReadEventsRequest{Mailbox: s.Mailbox, TaskId: s.ID, After: uint32(s.cursor), WithProgress: s.Progress}
	err := s.client.readPages(ctx, request, func(ctx context.Context, page *pb.ReadEventsResponse) error {
		responded()
		if idleResponses++; len(page.Events) > 0 || page.Progress.GetUpdatedAtMs() != 0 {
			idleResponses = 0
		}
		// An idle broker responds at once, and then every five seconds. So the intervals of the checks double.
		if idleResponses > 1 && bits.OnesCount(idleResponses) == 1 && !s.quiet {
			go s.client.checkIdle(ctx, taskKey{s.Mailbox, s.ID})
		}
		for i, message := range page.Events {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := s.client.session.checkExpected(message.GetEnd().GetResult().GetPayloadRef()); err != nil {
				return err
			}
			event, known := s.advance(message, int(page.FirstNumber)+i)
			if (known && !yield(event)) || s.ended {
				return errStopReading
			}
		}
		if atMs := page.Progress.GetUpdatedAtMs(); atMs != 0 && atMs != s.progressAtMs {
			s.progressAtMs = atMs
			progress := progressOf(page.Progress)
			if !yield(Event{Kind: EventProgress, Number: s.cursor, At: time.UnixMilli(atMs), Progress: &progress}) {
				return errStopReading
			}
		}
		return nil
	})
	if err == errStopReading {
		return nil
	}
	s.ended = err == nil
	return err
}

// readPages starts one reader at the broker, and passes each page to handle, with the context of the reader. It returns
// nil if the broker has ended the reader with OK, and otherwise the error of the reader or of handle.
func (c *Client) readPages(
	ctx context.Context, request *pb.ReadEventsRequest, handle func(context.Context, *pb.ReadEventsResponse) error,
) error {
	l, err := c.session.connected(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silenceTimeout, func() { cancel(errSilence) })
	defer watchdog.Stop()
	err = l.readers.read(ctx, request, func(page *pb.ReadEventsResponse) error {
		// The time that handle takes is not silence.
		watchdog.Stop()
		defer watchdog.Reset(silenceTimeout)
		return handle(ctx, page)
	})
	c.session.renewIfExpired(l, err)
	return err
}

// advance moves the cursor to an event, and applies the event to the text.
func (s *Stream) advance(message *pb.StreamEvent, number int) (Event, bool) {
	if s.cursor = number; s.observe != nil {
		s.observe(message, number)
	}
	event, known := s.client.session.streamEventOf(message, number)
	switch event.Kind {
	case EventOutput:
		s.text = append(s.text, message.GetOutput().GetText()...)
	case EventAttempt:
		s.text = s.text[:s.textAtQuestion]
	case EventQuestion:
		s.textAtQuestion = len(s.text)
	case EventEnd:
		s.ended = true
	}
	return event, known
}

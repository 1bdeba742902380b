package agenthub

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// Request publishes a task and waits for its result, even if the broker or the worker restarts meanwhile. onProgress,
// if not nil, is called with each progress report.
//
// The error is a [*TaskFailedError] if the task did not succeed. If ctx is done first, the task is cancelled, unless it
// has KeepResult and an ID. Such a task continues, and repeating the request, even after a crash or from another
// program, returns its progress and the same result.
//
// Without [Options.LargePayloads], an uploaded result is returned together with [ErrLargePayload].
//
// A handler keeps its slot during this call. [Task.Request] gives it up, and so can't deadlock on slots.
func (c *Client) Request(ctx context.Context, input TaskInput, onProgress func(Progress)) (*Result, error) {
	return c.RequestWithOptions(ctx, input, RequestOptions{OnProgress: onProgress})
}

// RequestOptions configure [Client.RequestWithOptions]. All of them are optional.
type RequestOptions struct {
	// OnProgress is called with each progress report.
	OnProgress func(Progress)
	// OnQuestion answers the questions of the task and, if the task is a root, of its descendants. Without it, the request
	// waits until [Client.Answer] is called.
	OnQuestion QuestionHandler
}

// QuestionHandler returns the answer to an open question: text, bytes or a JSON-serializable value. An error ends the
// request like the end of its ctx, and is returned from it.
//
// The handler runs in its own goroutine. Its ctx ends with the request, which waits for the handler to return.
type QuestionHandler func(ctx context.Context, question Question) (any, error)

// RequestWithOptions is [Client.Request] for a task that may ask questions.
func (c *Client) RequestWithOptions(ctx context.Context, input TaskInput, options RequestOptions) (*Result, error) {
	defer closeUnsent(input.Payload)
	if input.To == "*" || input.Repeat != nil {
		return nil, errors.New("agenthub: this task has many results: publish it with a Requester, and read its Results")
	}
	if input.KeepResult && input.ID == "" {
		return nil, errors.New("agenthub: KeepResult needs an explicit ID, to request the result again")
	}
	chosen := input.ID != ""
	c.checkRequester(input)
	input.Requester = c.agent
	task, err := c.taskMessage(input)
	if err != nil {
		return nil, err
	}
	if err := c.session.uploadPayload(ctx, input.Payload, task); err != nil {
		return nil, err
	}
	if caller, ok := ctx.Value(slotKey{}).(*slot); ok {
		caller.countRequests(1)
		defer caller.countRequests(-1)
	}
	result, err := c.request(ctx, task, chosen, options, func(ctx, ackCtx context.Context, task *pb.Task) Receipt {
		return c.publishWithRetry(ctx, ackCtx, []*pb.Task{task}, []bool{chosen}, nil)[0]
	})
	if result.isAutoUpload() {
		return result.downloaded(ctx)
	}
	return result, err
}

// checkRequester warns that a request replaces the Requester of its task.
func (c *Client) checkRequester(input TaskInput) {
	if input.Requester != "" && input.Requester != c.agent {
		c.warnOnce("a request does not use its Requester, because the result goes to this client: remove it, or use Publish",
			"to", input.To, "Requester", input.Requester)
	}
}

// publishFunc publishes one task, with the contexts of [Client.publishWithRetry].
type publishFunc func(ctx, ackCtx context.Context, task *pb.Task) Receipt

// request publishes a valid task and waits for its result. chosen says whether the ID may already be in use.
func (c *Client) request(
	ctx context.Context, task *pb.Task, chosen bool, options RequestOptions, publish publishFunc,
) (result *Result, err error) {
	ctx, span := startSpan(ctx, "request", trace.SpanKindClient, task)
	defer func() {
		if err != nil {
			fail(span, err)
		} else {
			span.AddLink(trace.Link{SpanContext: spanOf(result.Headers)})
			span.SetAttributes(attribute.String("agenthub.executor", result.Executor))
		}
		span.End()
	}()
	start := time.Now()
	w, err := c.inbox.expect(ctx, taskKey{task.To, task.Id}, chosen && task.Parent == nil)
	if err != nil {
		return nil, err
	}
	defer c.inbox.forget(w)
	select {
	case <-w.replies.ready:
	case <-w.replies.terminated:
		return nil, w.replies.err
	case <-ctx.Done():
		cause := c.session.proxyCuts.explain(context.Cause(ctx), start)
		return nil, fmt.Errorf("agenthub: no connection to request task %s: %w", task.Id, cause)
	}
	if ctx.Err() != nil {
		return nil, noResult(ctx, task)
	}
	accepted := make(chan Receipt, 1)
	go func() { accepted <- publish(ctx, context.WithoutCancel(ctx), task) }()
	waiting := accepted

	observations, questionsEnded := make(chan observation), make(chan error, 1)
	var polls sync.WaitGroup
	defer polls.Wait()
	polling, stop := context.WithCancel(ctx)
	defer stop()
	var poll poller
	var firstPoll <-chan time.Time
	var merger progressMerger
	report := func(progress *pb.Progress, polled bool) {
		if options.OnProgress != nil && merger.accepts(progress, polled) {
			options.OnProgress(progressOf(progress))
		}
	}
	for {
		select {
		case progress := <-w.progress:
			report(progress, false)
		case result := <-w.result:
			isCreator := waiting == nil && poll.duplicate == DuplicateNo
			if !isCreator && c.isOutdated(ctx, task, result) {
				c.inbox.expectAgain(w)
				continue
			}
			w.drainProgress(report)
			return c.end(result)
		case receipt := <-waiting:
			if receipt.Err != nil {
				w.conflicts = isConflict(receipt.Err)
				if ctx.Err() != nil && !task.KeepResult && !w.conflicts {
					// The last refusal may have left open whether the broker has the task.
					c.abandon(task, nil)
				}
				return nil, receipt.Err
			}
			waiting = nil
			c.inbox.confirm(w)
			poll = poller{c, task, chosen, receipt.Duplicate, time.Now(), options.OnQuestion != nil}
			firstPoll = time.After(poll.firstPause())
			if options.OnQuestion != nil {
				polls.Go(func() { c.answerGuarded(polling, task, options.OnQuestion, questionsEnded) })
			}
		case <-firstPoll:
			polls.Go(func() { poll.run(polling, observations) })
		case err := <-questionsEnded:
			if err == nil || ctx.Err() != nil {
				continue
			}
			if !task.KeepResult {
				c.abandon(task, nil)
			}
			return nil, err
		case <-w.replies.terminated:
			return nil, w.replies.err
		case <-ctx.Done():
			if !task.KeepResult {
				c.abandon(task, waiting)
			}
			if waiting != nil {
				return nil, c.session.proxyCuts.explain(noResult(ctx, task), start)
			}
			return nil, noResult(ctx, task)
		case seen := <-observations:
			w.drainProgress(report)
			switch {
			case seen.err != nil:
				return nil, seen.err
			case seen.result != nil:
				return c.end(seen.result)
			}
			report(seen.progress, true)
		}
	}
}

// noResult is the error of a request whose ctx is done.
func noResult(ctx context.Context, task *pb.Task) error {
	return errNoResult(task, context.Cause(ctx))
}

func errNoResult(task *pb.Task, cause error) error {
	return fmt.Errorf("agenthub: no result of task %s for %s: %w", task.Id, task.To, cause)
}

func (c *Client) end(result *Result) (*Result, error) {
	if result.uploaded != nil && !c.session.largePayloads {
		// The broker will not send the result again, so the caller gets it as well.
		return result, ErrLargePayload
	}
	if result.Outcome == OutcomeSucceeded || result.Outcome == OutcomeDelivered {
		return result, nil
	}
	return nil, &TaskFailedError{Result: result}
}

// isConflict reports whether a publish was refused because another task has its ID or its serial key.
func isConflict(err error) bool {
	var refusal *Error
	return errors.As(err, &refusal) && refusal.Code == codes.AlreadyExists
}

// abandon cancels a task once its publish has been answered. Even after a failed publish, the broker may have the task.
func (c *Client) abandon(task *pb.Task, accepted <-chan Receipt) {
	s := c.session
	cancel := func() {
		s.startCall(&call{cancel: &pb.CancelCall{Mailbox: task.To, TaskId: task.Id, Reason: "the request was abandoned"}})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if accepted == nil {
		cancel()
		return
	}
	s.abandoned++
	go func() {
		receipt := <-accepted
		s.mu.Lock()
		defer s.mu.Unlock()
		s.abandoned--
		if !isConflict(receipt.Err) {
			cancel()
		}
		s.changed.Broadcast()
	}()
}

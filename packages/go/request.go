package agenthub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	pb "agenthub/agenthubv1"
)

const (
	// How many results may be in flight to this client.
	resultWindow = 1000
	// How many ended requests are remembered, to recognize results that come late.
	maxEndedRequests = 10_000
	// How many progress reports are buffered for a slow reader. The oldest are dropped.
	maxBufferedProgress = 16
	// The longest redelivery delay of a result that this client did not request, and another program of the agent may
	// have. It must be shorter than resultGrace, in case this client requests the result later.
	maxForeignResultDelay = 15 * time.Second
)

// Request publishes a task and waits for its result, even if the broker or the worker restarts meanwhile. onProgress,
// if not nil, is called with each progress report.
//
// The error is a [*TaskFailedError] if the task did not succeed. If ctx is done first, the task is cancelled, unless it
// has KeepResult and an ID. Such a task continues, and repeating the request, even after a crash or from another
// program, returns its progress and the same result.
func (c *Client) Request(ctx context.Context, input TaskInput, onProgress func(Progress)) (*Result, error) {
	return c.RequestWithOptions(ctx, input, RequestOptions{OnProgress: onProgress})
}

// RequestOptions configure [Client.RequestWithOptions]. All of them are optional.
type RequestOptions struct {
	// OnProgress is called with each progress report.
	OnProgress func(Progress)
	// OnQuestion answers the questions of the task. Without it, the request waits until [Client.Answer] is called.
	OnQuestion QuestionHandler
}

// QuestionHandler returns the answer to an open question: text, bytes or a JSON-serializable value. An error ends the
// request like the end of its ctx, and is returned from it.
//
// The handler runs in its own goroutine. Its ctx ends with the request, which waits for the handler to return.
type QuestionHandler func(ctx context.Context, question Question) (any, error)

// RequestWithOptions is [Client.Request] for a task that may ask questions.
func (c *Client) RequestWithOptions(ctx context.Context, input TaskInput, options RequestOptions) (result *Result, err error) {
	if input.To == "*" || input.Repeat != nil {
		return nil, errors.New("agenthub: this task has many results: publish it with a Requester, and read its Results")
	}
	if input.KeepResult && input.ID == "" {
		return nil, errors.New("agenthub: KeepResult needs an explicit ID, to request the result again")
	}
	if input.Retain || options.OnQuestion != nil {
		if err := c.session.requireEvents(); err != nil {
			return nil, err
		}
	}
	chosen := input.ID != ""
	input.Requester = c.agent
	task, err := input.message()
	if err != nil {
		return nil, err
	}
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
	w, err := c.inbox.expect(ctx, taskKey{task.To, task.Id})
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
	go func() {
		accepted <- c.publishWithRetry(ctx, context.WithoutCancel(ctx), []*pb.Task{task}, []bool{chosen})[0]
	}()
	waiting := accepted

	observations, questionsEnded := make(chan observation), make(chan error, 1)
	var polls sync.WaitGroup
	defer polls.Wait()
	polling, stop := context.WithCancel(ctx)
	defer stop()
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
			w.drainProgress(report)
			return end(result)
		case receipt := <-waiting:
			if receipt.Err != nil {
				if ctx.Err() != nil && !task.KeepResult {
					// The last refusal may have left open whether the broker has the task.
					c.abandon(task, nil)
				}
				return nil, receipt.Err
			}
			waiting = nil
			polls.Go(func() { poller{c, task, chosen, receipt.Duplicate}.run(polling, observations) })
			if options.OnQuestion != nil {
				polls.Go(func() { questionsEnded <- c.answerQuestions(polling, task, options.OnQuestion) })
			}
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
				return end(seen.result)
			}
			report(seen.progress, true)
		}
	}
}

// noResult is the error of a request whose ctx is done.
func noResult(ctx context.Context, task *pb.Task) error {
	return fmt.Errorf("agenthub: no result of task %s for %s: %w", task.Id, task.To, context.Cause(ctx))
}

func end(result *Result) (*Result, error) {
	if result.Outcome == OutcomeSucceeded || result.Outcome == OutcomeDelivered {
		return result, nil
	}
	return nil, &TaskFailedError{Result: result}
}

// abandon cancels a task once its publish has been answered. Even after a failed publish, the broker may have the task.
func (c *Client) abandon(task *pb.Task, accepted <-chan Receipt) {
	s := c.session
	cancel := func() {
		s.startCall(&pb.ClientFrame{Cancel: []*pb.CancelCall{{Mailbox: task.To, TaskId: task.Id, Reason: "the request was abandoned"}}})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if accepted == nil {
		cancel()
		return
	}
	s.abandoned++
	go func() {
		<-accepted
		s.mu.Lock()
		defer s.mu.Unlock()
		s.abandoned--
		cancel()
		s.changed.Broadcast()
	}()
}

type taskKey struct{ mailbox, id string }

// waiter is a pending request.
type waiter struct {
	key      taskKey
	replies  *attachment
	result   chan *Result
	progress chan *pb.Progress
	// Closed when the caller's ctx is done, and the request is about to cancel its task.
	done <-chan struct{}
}

// drainProgress reports the progress that has been pushed so far.
func (w *waiter) drainProgress(report func(progress *pb.Progress, polled bool)) {
	for range len(w.progress) {
		select {
		case progress := <-w.progress:
			report(progress, false)
		default:
		}
	}
}

// inbox gives results and progress to the requests that wait for them.
type inbox struct {
	session *session
	agent   string
	log     *slog.Logger
	// A semaphore that limits concurrent task lookups.
	lookups chan struct{}
	// Held for followSpacing by the follower whose turn it is to poll.
	followTurn chan struct{}
	// The rest is guarded by the lock of the session.
	replies *attachment
	waiting map[taskKey][]*waiter
	// The most recently ended requests, each with the end time of its task, if known.
	ended map[taskKey]int64
	order []taskKey
	// Mailboxes that were reported as having no worker.
	idle map[string]bool
}

func newInbox(session *session, agent string, log *slog.Logger) *inbox {
	return &inbox{
		session:    session,
		agent:      agent,
		log:        log,
		lookups:    make(chan struct{}, maxLookups),
		followTurn: make(chan struct{}, 1),
		waiting:    map[taskKey][]*waiter{},
		ended:      map[taskKey]int64{},
		idle:       map[string]bool{},
	}
}

// expect registers a request for the result of a task. It may come before the task is published, if it was published
// before.
func (b *inbox) expect(ctx context.Context, key taskKey) (*waiter, error) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	if b.replies == nil || b.replies.err != nil {
		replies, err := b.session.attach(
			&pb.Attach{Mailbox: "reply:" + b.agent, Window: resultWindow, Agent: b.agent}, b.deliver)
		if err != nil {
			return nil, err
		}
		b.replies = replies
	}
	w := &waiter{
		key:      key,
		replies:  b.replies,
		result:   make(chan *Result, 1),
		progress: make(chan *pb.Progress, maxBufferedProgress),
		done:     ctx.Done(),
	}
	b.waiting[key] = append(b.waiting[key], w)
	return w, nil
}

func (b *inbox) forget(w *waiter) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	others := slices.DeleteFunc(b.waiting[w.key], func(each *waiter) bool { return each == w })
	if b.waiting[w.key] = others; len(others) == 0 {
		delete(b.waiting, w.key)
		b.remember(w.key, 0)
	}
	if b.session.closing {
		b.session.changed.Broadcast()
	}
}

// cancelling reports whether an abandoned request has yet to cancel its task.
func (b *inbox) cancelling() bool {
	for _, waiters := range b.waiting {
		for _, each := range waiters {
			select {
			case <-each.done:
				return true
			default:
			}
		}
	}
	return false
}

// remember notes that a request has ended. The time is 0 if no result was delivered.
func (b *inbox) remember(key taskKey, finishedAt int64) {
	if before, known := b.ended[key]; !known {
		b.order = append(b.order, key)
	} else if finishedAt == 0 {
		finishedAt = before
	}
	b.ended[key] = finishedAt
	if len(b.order) > maxEndedRequests {
		delete(b.ended, b.order[0])
		b.order = b.order[1:]
	}
}

func (b *inbox) deliver(delivery *pb.Delivery, held *lease) {
	result := delivery.Result
	key := taskKey{result.GetTo(), result.GetTaskId()}
	waiters := b.waiting[key]
	before, known := b.ended[key]
	switch {
	case result.GetOutcome() == pb.Outcome_OUTCOME_UNSPECIFIED && (len(waiters) > 0 || known):
		// An interim status from an event bus agent.
	case len(waiters) > 0:
		for _, each := range waiters {
			each.result <- resultOf(result)
		}
		delete(b.waiting, key)
		b.remember(key, result.FinishedAtMs)
	case known && (before == 0 || before == result.GetFinishedAtMs()):
		// A late or repeated result.
	default:
		// Another program of this agent may wait for the result, or this one may request it again.
		failed := failure("this session has not requested the result", true)
		pause := time.Second << min(delivery.Attempt, 10)
		failed.GetFailed().RetryAfterMs = milliseconds(min(pause, maxForeignResultDelay))
		b.session.settle(held, failed)
		return
	}
	b.session.settle(held, &pb.Settlement{})
}

func (b *inbox) progressed(progress *pb.Progress) {
	for _, each := range b.waiting[taskKey{progress.To, progress.TaskId}] {
		if len(each.progress) == cap(each.progress) {
			select {
			case <-each.progress:
			default:
			}
		}
		each.progress <- progress
	}
}

// warnNoWorker logs, once per mailbox, that a request is waiting for a worker.
func (b *inbox) warnNoWorker(mailbox string) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	if !b.idle[mailbox] {
		b.idle[mailbox] = true
		b.log.Warn("a request is waiting, because its mailbox has no worker", "mailbox", mailbox)
	}
}

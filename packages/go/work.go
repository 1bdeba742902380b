package agenthub

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	pb "agenthub/agenthubv1"
)

const (
	defaultConcurrency = 10
	defaultGrace       = 10 * time.Second
)

// How long a handler keeps its slot after its ctx has ended.
var abortGrace = 10 * time.Second

var errGoexit = errors.New("the handler called runtime.Goexit")

// Handler processes a task. Its return value is the result: bytes, text, a JSON-serializable value, or an [Upload]. A
// [Result], a [Task] or a [Content] passes its payload on. After an error the task is retried until its attempts are used up; see
// [Permanent], [RetryLater], [HoldMailbox] and [Suspend]. A later attempt passes over each [Step] that has finished.
//
// ctx ends when the task is cancelled, redelivered to another worker, or requeued. What the handler returns after that
// is discarded.
type Handler func(ctx context.Context, task *Task) (any, error)

// WorkOptions configure [Client.Work]. All of them are optional.
type WorkOptions struct {
	// Concurrency is how many handlers run at a time. A handler whose ctx has ended counts until it returns, for ten
	// seconds at most. One that waits in [Task.Request] does not count. Default: 10.
	Concurrency int
	// Types are the task types to work on. Other tasks stay in the mailbox. Default: all.
	Types []string
	// Agent is the name of the worker in results. Default: that of the client.
	Agent string
	// Grace is how long running handlers may continue after the ctx of Work is done. Default: 10 seconds. Negative: no
	// time. A task with steps is requeued between two steps, from half of that time on. A task that only awaits
	// sub-tasks is requeued at once if this client has stopped the last worker for one of them.
	Grace time.Duration
	// Steps are the defaults for the steps of the handler. Default: those of the client.
	Steps StepDefaults
	// OnChange decides whether a call of a changed handler starts. Default: that of the client, or [Hold].
	OnChange ChangePolicy
	// Version is the version of the handler's code; see [Task.Version]. A worker holds the tasks of higher versions.
	// Default: that of the client, or 0.
	Version int

	// Description says what the worker does, for people and models. If it or one of the following fields is set, Work
	// replaces the [Card] of the mailbox before it takes tasks.
	Description string
	// Examples are typical payloads or requests.
	Examples []string
	// Tags are keywords.
	Tags []string
	// InputSchema and OutputSchema are the JSON Schemas of the payload and the result, each a JSON object. They inform
	// callers; tasks and results are not validated against them.
	InputSchema, OutputSchema json.RawMessage
	// A2ACard declares that the handler speaks A2A: it gets every A2A request whole, as application/a2a+json. It is a
	// JSON object with any fields of an A2A 1.0 agent card, such as skills; {} only declares A2A.
	A2ACard json.RawMessage
}

// Work calls the handler for each task of a mailbox: that of an agent (planner), or of a capability (type:summarize),
// whose tasks its workers share.
//
// It returns nil when ctx is done and all handlers have returned, [ErrClosed] if the client was closed, or the broker's
// refusal. Running handlers get time to finish; see [WorkOptions].
//
// Work fails if the card in the options is invalid or forbidden. If the card can't be stored for another reason, Work logs
// a warning and continues without it.
func (c *Client) Work(ctx context.Context, mailbox string, handler Handler, options *WorkOptions) error {
	if strings.HasPrefix(mailbox, "reply:") {
		return fmt.Errorf("agenthub: %s has no tasks: use Results", mailbox)
	}
	given := c.handlerOptions
	if options != nil {
		given = handlerOptions{options.Steps, options.OnChange, options.Version}.or(given)
	}
	if err := given.check(); err != nil {
		return err
	}
	return c.work(ctx, mailbox, options, func(ctx context.Context, delivery *pb.Delivery, j *job) (*pb.Settlement, error) {
		if err := c.session.checkExpected(delivery.Task.GetPayloadRef()); err != nil {
			return failure(describe(err), false), err
		}
		task := c.session.taskOf(delivery.Task, delivery.Attempt, delivery.AcceptedAtMs)
		task.job = j
		ctx = trace.ContextWithRemoteSpanContext(ctx, spanOf(task.Headers))
		ctx, span := startSpan(ctx, "process", trace.SpanKindConsumer, delivery.Task)
		defer span.End()
		j.span, j.changes.task, j.options = span, task, given
		var answer any
		err := j.resume(ctx, task)
		if err == nil && !j.holdsForVersion(task) {
			inMainBranch(func() { answer, err = handler(context.WithValue(ctx, slotKey{}, j.slot), task) })
		}
		defer closeUnsent(answer)
		done, err := j.endSteps(err)
		if err != nil {
			if class := classify(err); class.kind == kindSuspend {
				done, err = c.session.suspended(class.suspension)
			}
		} else if done == nil {
			done, err = c.completed(ctx, mailbox, delivery.Task, answer)
		}
		if refusal := j.finish(); refusal != nil {
			err = Permanent(refusal)
		}
		if err == nil {
			return done, nil
		}
		fail(span, err)
		class := classify(err)
		if class.kind == kindRetryLater {
			return class.release(), nil
		}
		failed := failure(describe(err), class.kind != kindPermanent)
		failed.GetFailed().PublicError = publicErrorOf(err)
		if step, ok := find[*StepError](err); ok {
			failed.GetFailed().Stack = panicStack(step.stack)
		}
		return failed, err
	})
}

// Results calls the handler for each result of the tasks that were published with this requester. A result stays at the
// broker until the handler has returned nil, or a [Permanent] error. Otherwise it is like [Client.Work].
func (c *Client) Results(ctx context.Context, requester string, handler func(context.Context, *Result) error) error {
	return c.work(ctx, "reply:"+requester, nil, func(ctx context.Context, delivery *pb.Delivery, _ *job) (*pb.Settlement, error) {
		if err := c.session.checkExpected(delivery.Result.GetPayloadRef()); err != nil {
			// Retryable, so that the result stays at the broker for a program that can read it.
			return failure(describe(err), true), err
		}
		err := handler(ctx, c.session.resultOf(delivery.Result))
		if err == nil {
			return &pb.Settlement{}, nil
		}
		class := classify(err)
		failed := failure(describe(err), class.kind != kindPermanent)
		if class.kind == kindRetryLater {
			failed.GetFailed().RetryAfterMs = milliseconds(class.after)
		}
		return failed, err
	})
}

func (c *Client) work(ctx context.Context, mailbox string, options *WorkOptions, handle handle) error {
	if options == nil {
		options = &WorkOptions{}
	}
	agent, concurrency, grace := options.Agent, options.Concurrency, options.Grace
	if agent == "" {
		agent = c.agent
	}
	if concurrency <= 0 {
		concurrency = defaultConcurrency
	}
	if grace == 0 {
		grace = defaultGrace
	}
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("Agent", agent), checkText("Types", options.Types...)); err != nil {
		return err
	}
	if err := c.register(ctx, mailbox, options); err != nil {
		return err
	}
	warn := func() {
		c.log.Warn("all handlers of a worker are waiting in Client.Request, which may be a deadlock: "+
			"use task.Request, which gives up the handler's slot", "mailbox", mailbox, "concurrency", concurrency)
	}
	stopping, beginShutdown := context.WithCancel(context.Background())
	defer beginShutdown()
	// Handlers outlive ctx by the grace period.
	w := &worker{
		client:     c,
		ctx:        context.WithoutCancel(ctx),
		stopping:   stopping,
		handle:     handle,
		slots:      &slotPool{size: concurrency, blockedDelay: blockedWarningDelay, onBlocked: sync.OnceFunc(warn)},
		abortGrace: abortGrace,
	}
	s := c.session
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		return ErrClosed
	}
	if ctx.Err() != nil && s.err == nil {
		s.mu.Unlock()
		return nil
	}
	a, err := s.attach(&pb.Attach{Mailbox: mailbox, Window: uint32(concurrency), Types: options.Types, Agent: agent}, w.deliver)
	s.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-a.terminated:
	}
	beginShutdown()
	return w.stop(a, grace)
}

// handle processes a delivery. The error is only logged.
type handle func(context.Context, *pb.Delivery, *job) (*pb.Settlement, error)

type worker struct {
	client        *Client
	ctx, stopping context.Context
	handle        handle
	slots         *slotPool
	abortGrace    time.Duration
	running       sync.WaitGroup
	limitedLog    limitedLog
	// Guarded by the lock of the session.
	deliveries uint64
	grace      gracePeriod
}

func (w *worker) deliver(delivery *pb.Delivery, held *lease) {
	ctx, cancel := context.WithCancelCause(w.ctx)
	w.deliveries++
	held.cancel, held.order = cancel, w.deliveries
	held.taskID = cmp.Or(delivery.Task.GetId(), delivery.Result.GetTaskId())
	header := w.client.session.newHeader(delivery)
	w.running.Go(func() { w.run(ctx, delivery, held, header) })
}

// stop detaches the worker, and waits for its handlers, which it aborts after grace. It returns the attachment's error.
func (w *worker) stop(a *attachment, grace time.Duration) error {
	s := w.client.session
	s.mu.Lock()
	s.detach(a, nil)
	s.releaseUnstarted(a)
	put(&s.stoppedMailboxes, a.spec.Mailbox, true)
	w.grace = gracePeriod{time.Now(), grace}
	if end := time.Now().Add(grace); end.After(s.graceEnd) {
		s.graceEnd = end
	}
	err := a.err
	s.mu.Unlock()
	timer := time.AfterFunc(grace, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if ids := s.releaseAll(a); len(ids) > 0 && grace > 0 {
			s.log.Warn("the grace period has ended, so running tasks are aborted and requeued; set it above the longest task",
				"mailbox", a.spec.Mailbox, "tasks", len(ids), "grace", grace, "ids", ids)
		}
	})
	defer timer.Stop()
	w.running.Wait()
	return err
}

func (w *worker) run(ctx context.Context, delivery *pb.Delivery, held *lease, header *pb.JournalHeader) {
	s, settlement := w.client.session, release(0)
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.settle(held, settlement)
	}()
	// The broker delivers no more tasks than there are slots, but does not count aborted handlers that are still running,
	// and a delivery may cross with a handler that resumes.
	slot := &slot{pool: w.slots}
	defer slot.release()
	if granted := slot.take(&w.slots.starting); granted != nil {
		w.awaitSlot(ctx, held, granted)
	}
	if ctx.Err() != nil || !held.claimed.CompareAndSwap(false, true) {
		return
	}
	// Before the slot is freed, which would start a waiting task.
	defer func() {
		if settlement.GetReleased().GetHoldMailbox() {
			s.holdMailbox(held, settlement)
		}
	}()
	stopAbortTimer := context.AfterFunc(ctx, func() { time.AfterFunc(w.abortGrace, slot.release) })
	defer stopAbortTimer()
	err := errGoexit
	settlement = failure(err.Error(), true)
	j := &job{client: w.client, session: s, lease: held, delivery: delivery, slot: slot, limitedLog: &w.limitedLog, stopping: w.stopping}
	j.output = output{session: s, lease: held, ctx: ctx}
	j.handler.job, j.recorder.header, j.gate.grace = j, header, &w.grace
	defer func() {
		if failed := settlement.GetFailed(); failed != nil && ctx.Err() == nil {
			j.logFailure(failed, err)
		} else if fault, ok := err.(*panicError); ok {
			j.log().Error("a handler has panicked", "panic", fault.value, "stack", fault.stack)
		}
	}()
	// The task must be settled even after a panic or runtime.Goexit, and only after its last write.
	defer func() {
		if refusal := j.finish(); refusal != nil {
			settlement, err = failure(refusal.Message, false), refusal
		} else {
			s.mu.Lock()
			defer s.mu.Unlock()
			// A mistake also counts after a panic, and if it is a call that has followed the handler's return.
			if j.mistake != nil {
				settlement, err = failure(describe(j.mistake), false), j.mistake
			}
			// A handler that ignores the error of a held call may panic.
			settlement = cmp.Or(j.heldSettlement(), settlement)
		}
	}()
	defer func() {
		if recovered := recover(); recovered != nil {
			stack := string(debug.Stack())
			settlement, err = panicFailure(recovered, stack), &panicError{recovered, stack}
		}
	}()
	settlement, err = w.handle(context.WithValue(ctx, jobKey{}, j), delivery, j)
	j.countRefusal(err)
}

// awaitSlot waits until the slot is granted or ctx ends. The wait does not use up the task's time limit.
func (w *worker) awaitSlot(ctx context.Context, held *lease, granted <-chan struct{}) {
	s := w.client.session
	for {
		s.extend(held, 2*w.abortGrace)
		select {
		case <-granted:
			s.extend(held, 0)
			return
		case <-ctx.Done():
			return
		case <-time.After(w.abortGrace):
		}
	}
}

func (c *Client) completed(ctx context.Context, mailbox string, task *pb.Task, answer any) (*pb.Settlement, error) {
	payload, contentType, source, err := encodeResult(ctx, answer)
	if err != nil {
		return nil, Permanent(err)
	}
	c.session.mu.Lock()
	limit := c.session.taskBytes()
	c.session.mu.Unlock()
	headers := headersOf(ctx)
	if needsAutoUpload(task, len(payload), limit) && c.session.acceptsUploads() {
		payload, source = nil, Upload(bytes.NewReader(payload), contentType)
		put(&headers, autoUploadHeader, "1")
	}
	if len(payload) > limit {
		return nil, Permanent(fmt.Errorf("a result of %d bytes: limits.taskBytes is %d; %s", len(payload), limit, uploadHint))
	}
	ref, err := c.session.uploadResult(ctx, source, mailbox)
	if err != nil {
		return nil, err
	}
	return &pb.Settlement{Verdict: &pb.Settlement_Completed{
		Completed: &pb.Completed{Payload: payload, PayloadRef: ref, ContentType: contentType, Headers: headers},
	}}, nil
}

package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// See TaskParent.Key. The ID derives from the whole key.
const maxShownKeyBytes = 256

// The feature level of TaskParent.DuplicateOnly.
const duplicateOnlyLevel = 7

// SubtaskOptions configure [Task.Request] and [Task.Publish]. All of them are optional.
type SubtaskOptions struct {
	// Key identifies the sub-task among those of its parent, or of its [Step], for the same mailbox. Set it if the encoded
	// payload may differ between attempts. Default: the type, the encoded payload, and the number of equal calls before this one.
	// The task fails if one run gives the same key to different sub-tasks.
	Key string
	// Detached lets the sub-task outlive a failed or cancelled parent. It does not get the parent's deadline, and is the root of
	// its own tree.
	Detached bool
	// InheritFairnessKey is a bool: whether a sub-task without a FairnessKey gets the FairnessKey and the FairnessWeight of
	// its parent. Default (nil): true.
	InheritFairnessKey any
	// OnProgress and OnQuestion are those of [RequestOptions]. [Task.Publish] does not call them.
	OnProgress func(Progress)
	OnQuestion QuestionHandler
}

// Request creates a sub-task and waits for its result, with the errors of [Client.Request]. The sub-task inherits the
// ContextID, priority, FairnessKey, deadline and trace, and is cancelled when this task ends. Its ID is derived, so that a
// retry of this task gets the same sub-task, and a finished one's result at once.
//
// While any of its requests is pending, the handler has no slot in the worker's concurrency or in throttles. The last
// request takes a slot again before it returns, even if ctx is done. The end of ctx ends only the wait, not the sub-task.
// Later runs get the same failure or cancellation, unless that error has ended the attempt.
//
// Request is safe for concurrent use. It fails when the handler's context ends or the handler returns.
func (t *Task) Request(ctx context.Context, input TaskInput, options *SubtaskOptions) (result *Result, err error) {
	if options == nil {
		options = &SubtaskOptions{}
	}
	child, err := t.job.newChild(ctx, input, options, nil)
	if err != nil {
		return nil, err
	}
	j := t.job
	j.client.checkRequester(input)
	child.Requester, child.KeepResult = j.client.agent, true
	child.Parent.AnswersQuestions = options.OnQuestion != nil
	child.Parent.PrivateId = true
	err = j.call(ctx, callRequest, nameOfRequest(child.Id).of(child, options.Key), func(c *scopeCall) error {
		callbacks := c.wrapCallbacks(options)
		return c.runSubtask(child, func(ctx context.Context) (err error) {
			result, err = c.request(ctx, child, callbacks)
			return err
		})
	})
	switch _, isCancelled := err.(cancelledError); {
	case err == nil, err == ErrLargePayload:
		return result, err
	case isCancelled, err == context.Canceled, err == context.DeadlineExceeded:
		return nil, errNoResult(child, err)
	}
	return nil, err
}

// request waits for the result of a sub-task without a slot. The caller holds no lock.
func (c *scopeCall) request(ctx context.Context, child *pb.Task, options RequestOptions) (result *Result, err error) {
	j := c.scope.job
	waits, err := j.beginWait()
	if err != nil {
		return nil, err
	}
	defer func() {
		// An aborted handler has no slot, so it must not go on with the result.
		if j.endWait(); waits.Err() != nil {
			result, err = nil, noResult(waits, child)
		}
	}()
	ctx, cancel := j.callContext(ctx, waits)
	defer cancel()
	result, err = j.client.request(ctx, child, true, options, func(ctx, ackCtx context.Context, child *pb.Task) Receipt {
		defer j.update(func() {
			c.isPublished = true
			j.watchSubtasks(waits)
		})
		return c.publishChild(ctx, ackCtx, child, nil)
	})
	if j.update(func() { c.hasResult = true }); result.isAutoUpload() {
		return result.downloaded(ctx)
	}
	if failed, ok := err.(*TaskFailedError); ok {
		// A copy, because concurrent requests for one sub-task share the result.
		marked := *failed.Result
		j.session.mu.Lock()
		marked.fromEarlierAttempt = j.existedBefore[child.Id]
		j.session.mu.Unlock()
		failed.Result = &marked
	}
	return result, err
}

// Publish creates a sub-task like [Task.Request], but returns when the broker has stored it. The handler gives up its
// slot only while a temporary refusal is retried. The sub-task continues after this task has succeeded, within its budget and
// deadline. Unless it is detached, it is cancelled if this task fails or is cancelled.
// To request its result later with the same key, set KeepResult. Only then does Requester default to the client's agent.
//
// Publish is safe for concurrent use. The task is not settled while a call is in progress, except during its upload.
func (t *Task) Publish(ctx context.Context, input TaskInput, options *SubtaskOptions) (Receipt, error) {
	if options == nil {
		options = &SubtaskOptions{}
	}
	// With KeepResult, a later Request may get the same options.
	if t.job != nil && !input.KeepResult && (options.OnProgress != nil || options.OnQuestion != nil) {
		t.job.client.warnOnce("Publish does not call OnProgress or OnQuestion of a sub-task: use Request", "task", t.ID, "to", input.To)
	}
	return t.job.publishSubtask(ctx, input, options, nil)
}

// publishSubtask publishes a cleanup unless cleanupOn is nil.
func (j *job) publishSubtask(ctx context.Context, input TaskInput, options *SubtaskOptions, cleanupOn []pb.Outcome) (Receipt, error) {
	child, err := j.newChild(ctx, input, options, cleanupOn)
	if err != nil {
		return Receipt{}, err
	}
	receipt := Receipt{ID: child.Id}
	send := func(ctx context.Context, c *scopeCall) error {
		ctx, cancel := j.callContext(ctx, j.output.ctx)
		defer cancel()
		// The tasks that fill the mailbox may need this handler's slot.
		isWaiting := false
		receipt = c.publishChild(ctx, ctx, child, func() {
			if !isWaiting {
				_, err := j.beginWait()
				isWaiting = err == nil
			}
		})
		if isWaiting {
			j.endWait()
		}
		return receipt.Err
	}
	receipt.Err = j.call(ctx, callPublish, nameOfPublish(child.Id).of(child, options.Key), func(c *scopeCall) error {
		return c.runSubtask(child, func(ctx context.Context) error { return send(ctx, c) })
	})
	return receipt, receipt.Err
}

// Parent is the place of a sub-task in its tree.
type Parent struct {
	// Mailbox and ID name the parent.
	Mailbox, ID string
	// Detached is true if the sub-task outlives its parent.
	Detached bool
	// RootMailbox and RootID name the root of the parent's tree.
	RootMailbox, RootID string
	// Depth is the number of the sub-task's ancestors.
	Depth int
}

func parentOf(parent *pb.TaskParent) *Parent {
	if parent == nil {
		return nil
	}
	return &Parent{
		Mailbox:     parent.Mailbox,
		ID:          parent.Id,
		Detached:    parent.Detached,
		RootMailbox: parent.RootMailbox,
		RootID:      parent.RootId,
		Depth:       int(parent.Depth),
	}
}

// newChild validates a sub-task, uploads its payload if necessary, and returns its message. j is nil for a task that no
// handler has received.
func (j *job) newChild(ctx context.Context, input TaskInput, options *SubtaskOptions, cleanupOn []pb.Outcome) (*pb.Task, error) {
	defer closeUnsent(input.Payload)
	switch {
	case j == nil:
		return nil, errors.New("agenthub: only a task that Work has passed to a handler can have sub-tasks")
	case input.ID != "":
		return nil, errors.New("agenthub: the ID of a sub-task is derived: set SubtaskOptions.Key instead")
	case input.To == "*" || input.Repeat != nil:
		return nil, errors.New("agenthub: a sub-task can't be a broadcast or a schedule")
	}
	if err := checkText("Key", options.Key); err != nil {
		return nil, err
	}
	inherits, isBool := cmp.Or(options.InheritFairnessKey, any(true)).(bool)
	if !isBool {
		return nil, fmt.Errorf("agenthub: InheritFairnessKey is a %T: set it to true or false", options.InheritFairnessKey)
	}
	parent := j.delivery.Task
	if inherits && input.FairnessKey == "" && parent.GetFairnessKey() != "" {
		input.FairnessKey, input.FairnessWeight = parent.FairnessKey, cmp.Or(input.FairnessWeight, int(parent.FairnessWeight))
	}
	if input.KeepResult {
		// The broker keeps a result only for a requester.
		input.Requester = cmp.Or(input.Requester, j.client.agent)
	}
	input.Payload = sanitizedPayload(input.Payload)
	child, err := j.client.taskMessage(input)
	if err != nil {
		return nil, err
	}
	child.Parent = &pb.TaskParent{
		Mailbox: parent.GetTo(), Id: parent.GetId(), Detached: options.Detached, CleanupOn: cleanupOn,
		HasKey: options.Key != "", Key: truncate(options.Key, maxShownKeyBytes),
	}
	if _, ok := input.Payload.(*UploadSource); ok {
		if err := j.uploadPayload(ctx, input.Payload, child, options.Key); err != nil {
			return nil, err
		}
	}
	scope, identity := j.scopeOf(ctx), child
	if payload := jsonForID(input.Payload); payload != nil {
		identity = &pb.Task{To: child.To, Type: child.Type, Payload: payload}
	}
	if cleanupOn == nil {
		child.Id = scope.childIDs.next(j.delivery, identity, options.Key)
	} else {
		child.Id = scope.cleanupIDs.nextCleanup(j.delivery, identity, options.Key)
	}
	return child, nil
}

// uploadPayload uploads the payload of a sub-task that the broker lacks, until ctx or the handler's context is done.
func (j *job) uploadPayload(ctx context.Context, payload any, child *pb.Task, key string) error {
	ctx, cancel := j.callContext(ctx, j.output.ctx)
	defer cancel()
	var late error
	j.update(func() {
		if j.uploads++; j.output.ended && !j.suspended {
			late = j.lateError(fmt.Sprintf("a sub-task in %q", child.To))
		}
	})
	defer j.update(func() { j.uploads-- })
	if late != nil {
		return late
	}
	if child.Parent.DuplicateOnly = key != "" && j.mayHaveRun() && j.hasSubtask(ctx, child, key); child.Parent.DuplicateOnly {
		return nil
	}
	return j.session.uploadPayload(ctx, payload, child)
}

// hasSubtask asks the broker whether a sub-task with a key is a duplicate, which needs no payload.
func (j *job) hasSubtask(ctx context.Context, child *pb.Task, key string) bool {
	ids, probe := &j.scopeOf(ctx).childIDs, proto.Clone(child).(*pb.Task)
	// A request changes nothing in the tree, while a publish lets the sub-task outlive its parent.
	probe.Id, probe.Parent.DuplicateOnly, probe.Parent.PrivateId = ids.next(j.delivery, child, key), true, true
	j.session.mu.Lock()
	// Only its checksum shows whether a second upload with the key is a mistake.
	mayExist := ids.keyedCalls[probe.Id] == "" && j.session.clusterLevel >= duplicateOnlyLevel
	j.session.mu.Unlock()
	return mayExist && j.client.publishWithRetry(ctx, ctx, []*pb.Task{probe}, []bool{true}, nil)[0].Err == nil
}

// callContext returns a context that ends with ctx or with limit. It has the handler's span unless ctx has one.
func (j *job) callContext(ctx, limit context.Context) (context.Context, func()) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		ctx = trace.ContextWithSpan(ctx, j.span)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(limit, func() { cancel(context.Cause(limit)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// publishChild publishes a sub-task, and delays the settlement of its parent meanwhile: the broker refuses the sub-tasks of
// a finished task. onRetry is that of [Client.publishWithRetry].
func (c *scopeCall) publishChild(ctx, ackCtx context.Context, child *pb.Task, onRetry func()) (receipt Receipt) {
	j := c.scope.job
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	if err := j.checkRunning(); err != nil {
		return Receipt{ID: child.Id, Err: err}
	}
	j.publishes++
	defer func() {
		j.noteOrigin(receipt)
		j.publishes--
		j.output.notify()
	}()
	return c.publishGuarded(child, func() Receipt {
		return j.client.publishWithRetry(ctx, ackCtx, []*pb.Task{child}, []bool{true}, onRetry)[0]
	})
}

// noteOrigin records whether an earlier attempt has created a sub-task. The first receipt for the sub-task decides. The
// caller holds the lock of the session.
func (j *job) noteOrigin(receipt Receipt) {
	if _, known := j.existedBefore[receipt.ID]; known || receipt.Err != nil || j.delivery.Attempt == 1 {
		return
	}
	if j.existedBefore == nil {
		j.existedBefore = map[string]bool{}
	}
	j.existedBefore[receipt.ID] = receipt.Duplicate == DuplicateYes
}

// checkRunning fails if the handler has returned or was aborted. The caller holds the lock of the session.
func (j *job) checkRunning() error {
	if j.output.ended {
		return j.lateError("a sub-task")
	}
	if cause := context.Cause(j.output.ctx); cause != nil {
		return fmt.Errorf("agenthub: no more sub-tasks: %w", cause)
	}
	return nil
}

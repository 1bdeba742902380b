package agenthub

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	pb "agenthub/agenthubv1"
)

// The highest MaxAttempts that a broker accepts.
const maxAttempts = 255

// Priority is one of five levels. A mailbox hands out higher ones first.
type Priority int

const (
	PriorityLow      = Priority(pb.Priority_PRIORITY_LOW)
	PriorityMedium   = Priority(pb.Priority_PRIORITY_MEDIUM)
	PriorityHigh     = Priority(pb.Priority_PRIORITY_HIGH)
	PriorityCritical = Priority(pb.Priority_PRIORITY_CRITICAL)
	PriorityUrgent   = Priority(pb.Priority_PRIORITY_URGENT)
)

// Outcome says how a task has ended.
type Outcome int

const (
	OutcomeSucceeded = Outcome(pb.Outcome_OUTCOME_SUCCEEDED)
	OutcomeFailed    = Outcome(pb.Outcome_OUTCOME_FAILED)
	OutcomeCancelled = Outcome(pb.Outcome_OUTCOME_CANCELLED)
	OutcomeExpired   = Outcome(pb.Outcome_OUTCOME_EXPIRED)
	// OutcomeDelivered is the outcome of tasks that a consuming listener or an event bus agent has taken.
	OutcomeDelivered = Outcome(pb.Outcome_OUTCOME_DELIVERED)
)

func (o Outcome) String() string {
	return strings.ToLower(strings.TrimPrefix(pb.Outcome(o).String(), "OUTCOME_"))
}

// TaskInput is a task to publish. Only To is required.
type TaskInput struct {
	// To is an agent (planner), a capability (type:summarize), or all attached agents (*).
	To string
	// Payload is bytes, text, an [Upload], or anything that [encoding/json.Marshal] encodes without loss. Other values are
	// refused.
	Payload any
	// ContentType is the media type of the payload. Default: derived from the payload.
	ContentType string
	// ID is the idempotency key within the mailbox: publishing it again has no effect. Default: a generated ID.
	ID string
	// KeepResult keeps the result, for a day by default, so that a request with the same ID gets it again. It needs
	// a Requester.
	KeepResult bool
	// Retain keeps the task and its whole result in the history, for [Client.Events] and [Client.GetTask]. A task with
	// output, a question or steps is retained anyway.
	Retain bool
	// Type is the kind of work. Default: the capability.
	Type string
	// Requester is the agent that gets the result. Default: none. Request sets it.
	Requester string
	// Priority is medium by default.
	Priority Priority
	// Delay is the delay before the first delivery.
	Delay time.Duration
	// TTL is the time from now after which the task expires. A running attempt may finish.
	TTL time.Duration
	// MaxAttempts is the number of attempts before the task is dead-lettered, at most 255. Default: the broker's setting,
	// normally 5.
	MaxAttempts int
	// Backoff is the delay after the first attempt. It doubles with each attempt.
	Backoff time.Duration
	// MaxRun is the time limit of one attempt. Default: the broker's setting, normally none.
	MaxRun time.Duration
	// Headers are metadata that is delivered with the payload, such as the tenant.
	Headers map[string]string
	// ContextID is the conversation that the task belongs to. It is copied to the result.
	ContextID string
	// Repeat makes the task a schedule, which repeats until it is cancelled. Each occurrence creates a separate task,
	// whose ID ends with its time.
	Repeat *Repeat
	// SerialKey makes the tasks of a mailbox that share it run one at a time, in the order in which the broker accepts
	// them.
	SerialKey string
	// IfBusy is what happens if an earlier task with the SerialKey has not ended. Default: [BusyQueue].
	IfBusy BusyPolicy
	// FairnessKey takes turns with the other fairness keys of its mailbox and priority. The tasks without one count as
	// one more key.
	FairnessKey string
	// FairnessWeight is how many deliveries the FairnessKey gets per turn, at most 1000. Default: 1.
	FairnessWeight int
	// AffinityKey prefers the worker that had this key last, without ordering the tasks. It is ignored if there is a
	// SerialKey.
	AffinityKey string
	// Cost estimates what one attempt costs, such as tokens, for throttles that count cost. At most 4,294,967,295. See
	// [Task.ReportCost].
	Cost int64
	// Budget is the most that the task and all its sub-tasks may cost. A sub-task whose Cost exceeds what remains is
	// refused. Only for a task without a parent, or a detached one. Default: none.
	Budget int64
}

// Repeat is the schedule of a repeating task.
type Repeat struct {
	// Cron has a minute, hour, day of the month, month and weekday; or six fields, with seconds first.
	Cron string
	// TimeZone is an IANA time zone, such as Europe/Berlin. Default: UTC.
	TimeZone string
}

// taskMessage converts a task that the client is about to publish, and warns about options that don't have their effect.
func (c *Client) taskMessage(task TaskInput) (*pb.Task, error) {
	if task.KeepResult && task.Requester == "" {
		c.warnOnce("the result of a task is not kept, because KeepResult needs a Requester: set one, or use Request", "to", task.To)
	}
	if task.MaxAttempts > maxAttempts {
		c.warnOnce("a task gets 255 attempts, because its MaxAttempts is above that limit: to retry without using attempts, "+
			"return RetryLater", "to", task.To, "MaxAttempts", task.MaxAttempts)
	}
	if task.MaxAttempts < 0 {
		c.warnOnce("a task gets the broker's default number of attempts, because its MaxAttempts is negative: for no retries, set 1",
			"to", task.To, "MaxAttempts", task.MaxAttempts)
	}
	if task.ID == "" {
		task.ID = c.session.taskIDs.next(task.To)
	}
	return task.message()
}

// message converts the task to its protobuf message.
func (t TaskInput) message() (*pb.Task, error) {
	payload, contentType, err := encodePayload("payload", t.Payload)
	if err != nil {
		return nil, err
	}
	if t.ContentType != "" {
		contentType = t.ContentType
	}
	if t.Type == "" {
		t.Type, _ = strings.CutPrefix(t.To, "type:")
		if t.Type == t.To {
			t.Type = ""
		}
	}
	task := &pb.Task{
		Id:          t.ID,
		To:          t.To,
		Type:        t.Type,
		Requester:   t.Requester,
		Priority:    pb.Priority(t.Priority),
		MaxAttempts: uint32(min(max(t.MaxAttempts, 0), maxAttempts)),
		BackoffMs:   milliseconds(t.Backoff),
		MaxRunMs:    milliseconds(t.MaxRun),
		ContentType: contentType,
		Headers:     t.Headers,
		ContextId:   t.ContextID,
		Payload:     payload,
		DelayMs:     int64(math.Ceil(t.Delay.Seconds() * 1000)),
		TtlMs:       int64(math.Ceil(t.TTL.Seconds() * 1000)),
		KeepResult:  t.KeepResult,
		Retain:      t.Retain,

		SerialKey:      t.SerialKey,
		IfBusy:         pb.BusyPolicy(t.IfBusy),
		FairnessKey:    t.FairnessKey,
		FairnessWeight: uint32(t.FairnessWeight),
		AffinityKey:    t.AffinityKey,
		Cost:           uint32(t.Cost),
		Budget:         uint64(t.Budget),
	}
	err = cmp.Or(
		checkText("ID", t.ID), checkText("To", t.To), checkText("Type", t.Type), checkText("Requester", t.Requester),
		checkText("ContentType", contentType), checkText("ContextID", t.ContextID), t.checkKeys(), checkCost("Cost", t.Cost),
		checkBudget(t.Budget),
	)
	if t.Repeat != nil {
		task.Repeat = &pb.Repeat{Cron: t.Repeat.Cron, TimeZone: t.Repeat.TimeZone}
		err = cmp.Or(err, checkText("Repeat", t.Repeat.Cron, t.Repeat.TimeZone))
	}
	for name, value := range t.Headers {
		if err == nil && !(utf8.ValidString(name) && utf8.ValidString(value)) {
			err = checkText("Headers"+keyStep(name), name, value)
		}
	}
	return task, err
}

// Task is a task as delivered to a handler or a listener.
type Task struct {
	ID        string
	To        string
	Type      string
	Requester string
	// Payload is nil if it was uploaded: see [Task.Open].
	Payload     []byte
	ContentType string
	Headers     map[string]string
	ContextID   string
	// SerialKey, FairnessKey and AffinityKey are those of the [TaskInput], or empty.
	SerialKey, FairnessKey, AffinityKey string
	// Cost is the estimate of the [TaskInput].
	Cost int64
	// Budget is that of the [TaskInput], or 0.
	Budget int64
	// Parent is nil unless the task is a sub-task.
	Parent *Parent
	// Attempt is the attempt number, from 1.
	Attempt int
	// AcceptedAt is when the broker accepted the task.
	AcceptedAt time.Time
	// Version is the [WorkOptions.Version] of the worker that has begun the task, or 0. Branch on it to keep the old calls for
	// old tasks. It is set only for a handler.
	Version int
	// State is what an earlier delivery last saved with [Task.Save] or [Suspend], or nil.
	State *Content
	// Inputs are the answers to the questions of [Suspend] so far, oldest first.
	Inputs []Input

	// Nil for listeners, lookups, and unit tests of handlers.
	job      *job
	uploaded *uploaded
}

// Occurrence returns when a task of a schedule was due, in UTC, however late it runs. That time is the end of its ID.
// For other tasks, it returns the zero time.
func (t *Task) Occurrence() time.Time {
	const layout = "@2006-01-02T15:04:05Z"
	due, _ := time.Parse(layout, t.ID[max(0, len(t.ID)-len(layout)):])
	return due
}

// Decode reads the payload as JSON, or text into a *string. If a handler returns its error, the task fails permanently,
// because a retry would get the same payload. For an upload, the error is [ErrLargePayload].
func (t *Task) Decode(into any) error {
	if t.uploaded != nil {
		return ErrLargePayload
	}
	if err := decode("payload", t.Payload, t.ContentType, into); err != nil {
		if t.Attempt > 1 || (t.job != nil && t.job.delivery.GetTask().GetContinuation() != nil) {
			err = fmt.Errorf("%w; the task has had an earlier run, so %s", err, acceptStored)
		}
		return Permanent(fmt.Errorf("the payload of the task can't be read: %w", err))
	}
	return nil
}

// Progress reports progress to the requester. data is bytes, text, a JSON-serializable value, or nil. Each report
// replaces the one before, and reports may be dropped: use [Task.Emit] for output.
func (t *Task) Progress(percent int, message string, data any) {
	if t.job != nil {
		t.job.progress(percent, message, data)
	}
}

// Extend extends the time limit to the given duration from now, if the task has a MaxRun.
func (t *Task) Extend(by time.Duration) {
	if t.job != nil {
		t.job.session.extend(t.job.lease, by)
	}
}

func (s *session) taskOf(task *pb.Task, attempt uint32, acceptedAtMs int64) *Task {
	converted := &Task{
		ID:          task.GetId(),
		To:          task.GetTo(),
		Type:        task.GetType(),
		Requester:   task.GetRequester(),
		Payload:     task.GetPayload(),
		ContentType: task.GetContentType(),
		Headers:     task.GetHeaders(),
		ContextID:   task.GetContextId(),
		SerialKey:   task.GetSerialKey(),
		FairnessKey: task.GetFairnessKey(),
		AffinityKey: task.GetAffinityKey(),
		Cost:        int64(task.GetCost()),
		Budget:      amountOf(task.GetBudget()),
		Parent:      parentOf(task.GetParent()),
		Attempt:     int(attempt),
		AcceptedAt:  time.UnixMilli(acceptedAtMs),
		State:       optionalContent(task.GetContinuation().GetState()),
		uploaded:    s.uploadedOf(task.GetPayloadRef()),
	}
	for _, each := range task.GetContinuation().GetInputs() {
		converted.Inputs = append(converted.Inputs, inputOf(each))
	}
	return converted
}

// Result is the result of a task.
type Result struct {
	TaskID string
	// To is the mailbox that the task was sent to.
	To        string
	Type      string
	Requester string
	Outcome   Outcome
	// Executor is the agent that did the work.
	Executor string
	// Payload is nil if it was uploaded: see [Result.Open].
	Payload     []byte
	ContentType string
	// Error is why the task did not succeed.
	Error string
	// PublicError is the part of Error that end users may see: the message of the handler's [Permanent] error, or "".
	PublicError string
	// Attempts is how often the task was delivered.
	Attempts   int
	FinishedAt time.Time
	Headers    map[string]string
	ContextID  string

	uploaded *uploaded
	// Whether the task is a failed sub-task that an earlier attempt has created, so that every later attempt gets this result.
	fromEarlierAttempt bool
}

// Decode reads the payload as JSON, or text into a *string. For an upload, the error is [ErrLargePayload].
func (r *Result) Decode(into any) error {
	if r.uploaded != nil {
		return ErrLargePayload
	}
	return decode("result", r.Payload, r.ContentType, into)
}

func (s *session) resultOf(result *pb.Result) *Result {
	return &Result{
		TaskID:      result.TaskId,
		To:          result.To,
		Type:        result.Type,
		Requester:   result.Requester,
		Outcome:     Outcome(result.Outcome),
		Executor:    result.Executor,
		Payload:     result.Payload,
		ContentType: result.ContentType,
		Error:       result.Error,
		PublicError: result.PublicError,
		Attempts:    int(result.Attempts),
		FinishedAt:  time.UnixMilli(result.FinishedAtMs),
		Headers:     result.Headers,
		ContextID:   result.ContextId,
		uploaded:    s.uploadedOf(result.PayloadRef),
	}
}

// Progress is a worker's progress report.
type Progress struct {
	// Executor is the agent that does the work.
	Executor string
	// Percent is from 0 to 100.
	Percent int
	Message string
	// Payload is the data of the report.
	Payload     []byte
	ContentType string
}

// Decode reads the payload as JSON, or text into a *string.
func (p Progress) Decode(into any) error { return decode("progress", p.Payload, p.ContentType, into) }

func progressOf(progress *pb.Progress) Progress {
	return Progress{
		Executor:    progress.Executor,
		Percent:     int(progress.Percent),
		Message:     progress.Message,
		Payload:     progress.Payload,
		ContentType: progress.ContentType,
	}
}

// milliseconds rounds up, because 0 stands for the broker's default.
func milliseconds(d time.Duration) uint32 {
	return uint32(min(max(math.Ceil(d.Seconds()*1000), 0), math.MaxUint32))
}

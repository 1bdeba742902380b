package agenthub

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	pb "agenthub/agenthubv1"
)

// The largest page that a broker returns.
const maxPageSize = 1000

// TaskInfo is what the broker knows about a task. Times that don't apply are zero.
type TaskInfo struct {
	ID          string
	Mailbox     string
	State       TaskState
	Type        string
	Requester   string
	Priority    Priority
	Attempts    int
	MaxAttempts int
	AcceptedAt  time.Time
	SerialKey   string
	FairnessKey string
	// NotBefore is the earliest delivery of a delayed task.
	NotBefore time.Time
	Deadline  time.Time
	// Executor is the agent to which a running task is leased, or that made the last attempt of a dead letter.
	Executor string
	// HeldSince is when the worker received a running task.
	HeldSince time.Time
	// WaitsFor is why an unfinished task is not running, such as turn, backoff, no-worker, throttle, serial-key, input
	// or sleep.
	WaitsFor string
	// Question is set if the task is suspended, or asks while it runs.
	Question *Question
	// Repeat is set if the task repeats. It was last due at AcceptedAt, and is next due at NotBefore.
	Repeat *Repeat
	// DeadReason is why the broker gave up on a dead letter.
	DeadReason string
	// DeadError is the last error of a dead letter.
	DeadError string
	// DeadStack is the stack trace of that error, if the worker sent one.
	DeadStack string
	DeadAt    time.Time
	// PayloadBytes is the stored size of the task, including headers and names.
	PayloadBytes int
	// Progress is the latest report, if there is one.
	Progress *Progress
	// Task is the task with its payload, if IncludeTask was set.
	Task *Task
	// Result is set if IncludeResult was set and the result is kept.
	Result *Result
	// Record is set if IncludeHistory was set, the task has ended, and the history has it.
	Record *TaskRecord
	// HasSteps is true if the task is unfinished or a dead letter, and has steps; see [Client.Steps].
	HasSteps bool
	// Erased is true if an erasure has deleted the data of the task.
	Erased bool
	// Hold is set while the task is held, because its handler does not repeat its earlier calls.
	Hold *TaskHold

	// Pointers, so that a TaskInfo stays comparable.
	replayWarnings   *[]ReplayWarning
	subtaskQuestions *[]Question
}

// TaskHold says why a task is held, and since when.
type TaskHold struct {
	// Reason is empty if the caller may not read the task's events.
	Reason string
	Since  time.Time
}

// SubtaskQuestions returns the open questions of the descendants of a root, oldest first. Only [Client.GetTask] reports them.
func (i *TaskInfo) SubtaskQuestions() []Question {
	if i.subtaskQuestions == nil {
		return nil
	}
	return *i.subtaskQuestions
}

// GetTaskOptions select the optional parts of a [TaskInfo].
type GetTaskOptions struct {
	// IncludeTask returns the task with its payload.
	IncludeTask bool
	// IncludeResult returns the result of a dead letter, or of a task with KeepResult.
	IncludeResult bool
	// IncludeHistory returns the record of an ended task. It needs the mailbox.
	IncludeHistory bool
}

// GetTask returns what the broker knows about a task. For an unknown task, the error is an [*Error] with the code
// NotFound. With an empty mailbox, all unfinished tasks are searched, which is slow when many are queued.
func (c *Client) GetTask(ctx context.Context, mailbox, id string, options *GetTaskOptions) (*TaskInfo, error) {
	if options == nil {
		options = &GetTaskOptions{}
	}
	if options.IncludeHistory && mailbox == "" {
		c.warnOnce("GetTask does not search the history, because IncludeHistory needs a mailbox: pass the task's mailbox", "task", id)
	}
	found, err := pb.NewBrokerClient(c).GetTask(acceptingUploads(ctx), &pb.GetTaskRequest{
		Mailbox:        mailbox,
		TaskId:         id,
		IncludeTask:    options.IncludeTask,
		IncludeResult:  options.IncludeResult,
		IncludeHistory: options.IncludeHistory,
	})
	if err != nil {
		return nil, err
	}
	if err := c.session.checkExpected(cmp.Or(found.Task.GetTask().GetPayloadRef(), found.Result.GetPayloadRef())); err != nil {
		return nil, err
	}
	info := c.session.taskInfoOf(found.Task)
	if found.Result != nil {
		info.Result = c.session.resultOf(found.Result)
	}
	if found.Record != nil {
		info.Record = c.session.recordOf(found.Record)
	}
	return info, nil
}

// TaskQuery selects tasks. The zero value selects all unfinished tasks and dead letters.
type TaskQuery struct {
	// Mailbox selects the tasks and dead letters of one mailbox.
	Mailbox string
	// States default to queued, delayed, running, suspended and dead. Succeeded and cancelled select tasks whose
	// results are kept.
	States    []TaskState
	Type      string
	Requester string
	// PageSize is the number of tasks that one call loads, at most 1000. Default: 100.
	PageSize int
	// IncludeTask returns the tasks with their payloads.
	IncludeTask bool
	// Held selects only held tasks.
	Held bool
	// FairnessKey selects the tasks with this fairness key, unless it is empty.
	FairnessKey string
}

// ListTasks iterates over the tasks that match a query, loading one page at a time. An error ends the iteration. Tasks in
// a pool without a live broker are missing, with a warning in the log.
func (c *Client) ListTasks(ctx context.Context, query TaskQuery) iter.Seq2[*TaskInfo, error] {
	return c.listTasks(ctx, query, false)
}

func (c *Client) listTasks(ctx context.Context, query TaskQuery, onlySchedules bool) iter.Seq2[*TaskInfo, error] {
	return paginate(c.session.taskInfoOf, func(token string) ([]*pb.TaskView, string, error) {
		page, err := pb.NewBrokerClient(c).ListTasks(ctx, &pb.ListTasksRequest{
			Mailbox:     query.Mailbox,
			States:      stateMessages(query.States),
			Type:        query.Type,
			Requester:   query.Requester,
			PageSize:    uint32(min(max(query.PageSize, 0), maxPageSize)),
			PageToken:   token,
			IncludeTask: query.IncludeTask,
			Held:        query.Held,
			Schedules:   onlySchedules,
			FairnessKey: query.FairnessKey,
		})
		if pools := page.GetMissingPools(); len(pools) > 0 {
			c.log.Warn("the tasks of pools without a live broker are not listed", "pools", pools)
		}
		// A broker of the previous release ignores this filter.
		views := slices.DeleteFunc(page.GetTasks(), func(view *pb.TaskView) bool {
			return query.FairnessKey != "" && view.FairnessKey != query.FairnessKey
		})
		return views, page.GetNextPageToken(), err
	})
}

// AgentInfo describes one subscription of an agent to a mailbox.
type AgentInfo struct {
	Agent   string
	Mailbox string
	// Types are the task types that the agent accepts. Empty means all.
	Types []string
	// Listener is true if the agent only gets copies of the tasks.
	Listener bool
	// Window is the number of tasks that may be leased to the agent. 0 means adaptive.
	Window int
	// InFlight is the number of tasks that are leased to the agent.
	InFlight int
	// Connected is false while the agent's session waits for a reconnect.
	Connected  bool
	AttachedAt time.Time
}

// ListAgents iterates over the subscriptions of the agents whose names begin with prefix. An error ends the iteration.
func (c *Client) ListAgents(ctx context.Context, prefix string) iter.Seq2[*AgentInfo, error] {
	return paginate(agentInfoOf, func(token string) ([]*pb.AgentView, string, error) {
		request := &pb.ListAgentsRequest{Prefix: prefix, PageSize: maxPageSize, PageToken: token}
		page, err := pb.NewAdminClient(c).ListAgents(ctx, request)
		return page.GetAgents(), page.GetNextPageToken(), err
	})
}

// paginate iterates over the converted items of all pages. load returns a page and the token of the next one.
func paginate[View, Info any](convert func(View) *Info, load func(token string) ([]View, string, error)) iter.Seq2[*Info, error] {
	return func(yield func(*Info, error) bool) {
		for token := ""; ; {
			views, next, err := load(token)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, view := range views {
				if !yield(convert(view), nil) {
					return
				}
			}
			if token = next; token == "" {
				return
			}
		}
	}
}

func stateMessages(states []TaskState) []pb.TaskState {
	messages := make([]pb.TaskState, len(states))
	for i, state := range states {
		messages[i] = pb.TaskState(state)
	}
	return messages
}

func (s *session) taskInfoOf(view *pb.TaskView) *TaskInfo {
	info := &TaskInfo{
		ID:           view.Id,
		Mailbox:      view.Mailbox,
		State:        TaskState(view.State),
		Type:         view.Type,
		Requester:    view.Requester,
		Priority:     Priority(view.Priority),
		Attempts:     int(view.Attempts),
		MaxAttempts:  int(view.MaxAttempts),
		AcceptedAt:   optionalTime(view.AcceptedAtMs),
		SerialKey:    view.SerialKey,
		FairnessKey:  view.FairnessKey,
		NotBefore:    optionalTime(view.NotBeforeMs),
		Deadline:     optionalTime(view.DeadlineMs),
		Executor:     view.Executor,
		HeldSince:    optionalTime(view.HeldSinceMs),
		WaitsFor:     waitCauseName(view.WaitsFor),
		DeadReason:   view.DeadReason,
		DeadError:    view.DeadError,
		DeadStack:    view.DeadStack,
		DeadAt:       optionalTime(view.DeadAtMs),
		PayloadBytes: int(view.PayloadBytes),
		HasSteps:     view.HasSteps,
		Erased:       view.Erased,

		replayWarnings: replayWarningsOf(view.ReplayWarnings),
	}
	if len(view.SubtaskQuestions) > 0 {
		questions := make([]Question, len(view.SubtaskQuestions))
		for i, open := range view.SubtaskQuestions {
			questions[i] = *subtaskQuestionOf(open.Question, int(open.Number))
		}
		info.subtaskQuestions = &questions
	}
	if view.State == pb.TaskState_TASK_STATE_SUSPENDED || view.QuestionNumber > 0 {
		info.Question = questionOf(view.Question, int(view.QuestionNumber))
	}
	if view.Hold != nil {
		info.Hold = &TaskHold{Reason: view.Hold.Reason, Since: optionalTime(view.Hold.SinceMs)}
	}
	if view.Repeat != nil {
		info.Repeat = &Repeat{Cron: view.Repeat.Cron, TimeZone: view.Repeat.TimeZone}
	}
	if view.Progress != nil {
		progress := progressOf(view.Progress)
		info.Progress = &progress
	}
	if view.Task != nil {
		info.Task = s.taskOf(view.Task, view.Attempts, view.AcceptedAtMs)
	}
	return info
}

func waitCauseName(cause pb.WaitCause) string {
	if cause == pb.WaitCause_WAIT_CAUSE_UNSPECIFIED {
		return ""
	}
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(cause.String(), "WAIT_CAUSE_")), "_", "-")
}

func agentInfoOf(view *pb.AgentView) *AgentInfo {
	return &AgentInfo{
		Agent:      view.Agent,
		Mailbox:    view.Mailbox,
		Types:      view.Types,
		Listener:   view.Listener,
		Window:     int(view.Window),
		InFlight:   int(view.InFlight),
		Connected:  view.Connected,
		AttachedAt: optionalTime(view.AttachedAtMs),
	}
}

// optionalTime converts Unix milliseconds, of which 0 means none.
func optionalTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

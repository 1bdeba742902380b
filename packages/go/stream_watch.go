package agenthub

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// The polling interval of Watch.
const watchInterval = 250 * time.Millisecond

// TaskState is the state of a task.
type TaskState int

const (
	StateQueued    = TaskState(pb.TaskState_TASK_STATE_QUEUED)
	StateDelayed   = TaskState(pb.TaskState_TASK_STATE_DELAYED)
	StateRunning   = TaskState(pb.TaskState_TASK_STATE_RUNNING)
	StateSucceeded = TaskState(pb.TaskState_TASK_STATE_SUCCEEDED)
	StateFailed    = TaskState(pb.TaskState_TASK_STATE_FAILED)
	StateCancelled = TaskState(pb.TaskState_TASK_STATE_CANCELLED)
	StateExpired   = TaskState(pb.TaskState_TASK_STATE_EXPIRED)
	// StateDead is the state of a dead letter.
	StateDead      = TaskState(pb.TaskState_TASK_STATE_DEAD)
	StateDelivered = TaskState(pb.TaskState_TASK_STATE_DELIVERED)
	// StateSuspended is the state of a task that waits for the answer to its question.
	StateSuspended = TaskState(pb.TaskState_TASK_STATE_SUSPENDED)
	// StateFinished is the state of an ended task whose outcome the broker no longer remembers.
	StateFinished = TaskState(pb.TaskState_TASK_STATE_FINISHED)
)

func (s TaskState) String() string {
	return strings.ToLower(strings.TrimPrefix(pb.TaskState(s).String(), "TASK_STATE_"))
}

// TaskEvent is a state change of a task.
type TaskEvent struct {
	// At is the time of the event, by the broker's clock.
	At time.Time
	// State is the new state: queued or delayed after a publish and before a retry, running after a delivery, and finally
	// the outcome.
	State TaskState
	ID    string
	// To is the mailbox that the task was sent to.
	To        string
	Type      string
	Requester string
	// Executor is the agent to which the task is leased, or was leased until this event.
	Executor string
	// Attempt is the attempt number, from 1.
	Attempt int
	// Error is why the attempt failed, or the task was dead-lettered or cancelled.
	Error string
	// Task is set in the first event of a task.
	Task *Task
}

func (s *session) eventOf(event *pb.TaskEvent) TaskEvent {
	seen := TaskEvent{
		At:        time.UnixMilli(event.AtMs),
		State:     TaskState(event.State),
		ID:        event.Id,
		To:        event.Mailbox,
		Type:      event.Type,
		Requester: event.Requester,
		Executor:  event.Executor,
		Attempt:   int(event.Attempt),
		Error:     event.Error,
	}
	if event.Task != nil {
		seen.Task = s.taskOf(event.Task, event.Attempt, event.AtMs)
	}
	return seen
}

// Watch reports the task events of a mailbox from the moment it returns, without affecting the tasks. types, if given,
// filter the tasks.
//
// The channel is closed when ctx is done or the client is closed. Events may be missing after a broker restart, under
// high load, or if the channel is not read for ten seconds; that is logged.
func (c *Client) Watch(ctx context.Context, mailbox string, types ...string) (<-chan TaskEvent, error) {
	request := &pb.WatchTasksRequest{Mailbox: mailbox, Types: types}
	if _, err := c.pollEvents(ctx, request); err != nil {
		return nil, err
	}
	events := make(chan TaskEvent)
	go func() {
		defer close(events)
		lastError, pause := "", watchInterval
		for {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			case <-c.session.terminated:
				return
			}
			found, err := c.pollEvents(ctx, request)
			pause = watchInterval
			if err == nil {
				lastError = ""
			} else if lastError != err.Error() && ctx.Err() == nil {
				lastError = err.Error()
				c.log.Warn("a mailbox can't be watched now", "mailbox", mailbox, "error", err)
			}
			if status.Code(err) == codes.PermissionDenied {
				pause = deniedRetryInterval
			}
			for _, each := range found {
				select {
				case events <- c.session.eventOf(each):
				case <-ctx.Done():
					return
				case <-c.session.terminated:
					return
				}
			}
		}
	}()
	return events, nil
}

// pollEvents returns the events since the previous call, and advances the position in request.
func (c *Client) pollEvents(ctx context.Context, request *pb.WatchTasksRequest) ([]*pb.TaskEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := pb.NewBrokerClient(c).WatchTasks(ctx, request)
	if err != nil {
		return nil, err
	}
	request.After = found.Next
	if found.Incomplete {
		c.log.Warn("some task events were missed", "mailbox", request.Mailbox)
	}
	return found.Events, nil
}

// Listen returns a copy of each task of a mailbox when a worker first gets the task, from the moment it returns. That
// does not affect the tasks: they wait for a worker. types, if given, filter the tasks. Unread copies are buffered in
// memory. The channel is closed when ctx is done or the client is closed.
func (c *Client) Listen(ctx context.Context, mailbox string, types ...string) (<-chan *Task, error) {
	return c.listen(ctx, mailbox, types, false)
}

// Consume is like [Client.Listen], but also takes the tasks of the mailbox while it has no worker. They end with
// [OutcomeDelivered], and their requesters get an empty result. It needs the permission "work".
func (c *Client) Consume(ctx context.Context, mailbox string, types ...string) (<-chan *Task, error) {
	return c.listen(ctx, mailbox, types, true)
}

func (c *Client) listen(ctx context.Context, mailbox string, types []string, consume bool) (<-chan *Task, error) {
	spec := &pb.Attach{Mailbox: mailbox, Types: types, Listener: true, Consume: consume, Agent: c.agent}
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("types", types...)); err != nil {
		return nil, err
	}
	s := c.session
	var waiting []*Task
	s.mu.Lock()
	a, err := s.attach(spec, func(delivery *pb.Delivery, _ *lease) {
		if err := s.checkExpected(delivery.Task.GetPayloadRef()); err != nil {
			c.log.Error("a listener has skipped a task", "mailbox", mailbox, "task", delivery.Task.Id, "error", err)
			return
		}
		waiting = append(waiting, s.taskOf(delivery.Task, delivery.Attempt, delivery.AcceptedAtMs))
		s.changed.Broadcast()
	})
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.detach(a, ctx.Err())
	})
	select {
	case <-a.ready:
	case <-a.terminated:
		return nil, a.err
	}
	tasks := make(chan *Task)
	go func() {
		defer close(tasks)
		for {
			s.mu.Lock()
			_ = s.await(ctx, func() bool { return len(waiting) > 0 || a.err != nil })
			received := waiting
			waiting = nil
			s.mu.Unlock()
			if len(received) == 0 {
				return
			}
			for _, each := range received {
				select {
				case tasks <- each:
				case <-a.terminated:
					return
				}
			}
		}
	}()
	return tasks, nil
}

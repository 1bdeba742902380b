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

// How long to wait before asking for further events.
const watchPause = 250 * time.Millisecond

// TaskState is what the broker knows of a task.
type TaskState int

const (
	StateQueued    = TaskState(pb.TaskState_TASK_STATE_QUEUED)
	StateDelayed   = TaskState(pb.TaskState_TASK_STATE_DELAYED)
	StateRunning   = TaskState(pb.TaskState_TASK_STATE_RUNNING)
	StateSucceeded = TaskState(pb.TaskState_TASK_STATE_SUCCEEDED)
	StateFailed    = TaskState(pb.TaskState_TASK_STATE_FAILED)
	StateCancelled = TaskState(pb.TaskState_TASK_STATE_CANCELLED)
	StateExpired   = TaskState(pb.TaskState_TASK_STATE_EXPIRED)
	// StateDead is that of a dead letter: the broker has given the task up.
	StateDead      = TaskState(pb.TaskState_TASK_STATE_DEAD)
	StateDelivered = TaskState(pb.TaskState_TASK_STATE_DELIVERED)
	// StateFinished is that of a task that has ended, and whose outcome the broker no longer remembers.
	StateFinished = TaskState(pb.TaskState_TASK_STATE_FINISHED)
)

func (s TaskState) String() string {
	return strings.ToLower(strings.TrimPrefix(pb.TaskState(s).String(), "TASK_STATE_"))
}

// TaskEvent is something that has happened to a task.
type TaskEvent struct {
	// At is when, by the clock of the broker.
	At time.Time
	// State is what the task is from now on: queued or delayed when it has arrived, and when an attempt is over and another
	// one will follow; running when a worker gets it; then how it has ended.
	State TaskState
	ID    string
	// To is the mailbox that the task was sent to.
	To        string
	Type      string
	Requester string
	// Executor is the agent that works on it, or has done so until now.
	Executor string
	// Attempt is the one that this is about, from 1.
	Attempt int
	// Error says why an attempt has failed, or the task was given up or cancelled.
	Error string
	// Task is there when it has arrived.
	Task *Task
}

func eventOf(event *pb.TaskEvent) TaskEvent {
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
		seen.Task = taskOf(event.Task, event.Attempt, event.AtMs)
	}
	return seen
}

// Watch tells what happens to the tasks of a mailbox, from the moment when it returns: they arrive, are being worked on,
// and end. They wait for workers as if nobody watched. With types, only tasks of these are seen.
//
// The channel is closed when ctx is done or the client was closed. Events may be missing if the broker restarts, there is
// very much to tell, or you don't read for ten seconds; the log says so.
func (c *Client) Watch(ctx context.Context, mailbox string, types ...string) (<-chan TaskEvent, error) {
	request := &pb.WatchTasksRequest{Mailbox: mailbox, Types: types}
	if _, err := c.happened(ctx, request); err != nil {
		return nil, err
	}
	events := make(chan TaskEvent)
	go func() {
		defer close(events)
		trouble, pause := "", watchPause
		for {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			case <-c.session.over:
				return
			}
			found, err := c.happened(ctx, request)
			pause = watchPause
			if err == nil {
				trouble = ""
			} else if trouble != err.Error() && ctx.Err() == nil {
				trouble = err.Error()
				c.log.Warn("a mailbox can't be watched now", "mailbox", mailbox, "error", err)
			}
			if status.Code(err) == codes.PermissionDenied {
				pause = barredTime
			}
			for _, each := range found {
				select {
				case events <- eventOf(each):
				case <-ctx.Done():
					return
				case <-c.session.over:
					return
				}
			}
		}
	}()
	return events, nil
}

// happened gives what there is to tell since the last time, and notes in the request where to go on.
func (c *Client) happened(ctx context.Context, request *pb.WatchTasksRequest) ([]*pb.TaskEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	found, err := pb.NewBrokerClient(c).WatchTasks(ctx, request)
	if err != nil {
		return nil, err
	}
	request.After = found.Next
	if found.Incomplete {
		c.log.Warn("not all that has happened in a mailbox was seen", "mailbox", request.Mailbox)
	}
	return found.Events, nil
}

// Listen gives copies of the tasks of a mailbox, besides its workers, from the moment when it returns. With types, only
// those of these types. What you have not read yet waits in memory. The channel is closed when ctx is done or the client
// was closed.
//
// Listen only where somebody works: without a worker, a task is done when its listeners have it, and has no result. To look
// on, use [Client.Watch].
func (c *Client) Listen(ctx context.Context, mailbox string, types ...string) (<-chan *Task, error) {
	spec := &pb.Attach{Mailbox: mailbox, Types: types, Listener: true, Agent: c.agent}
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("types", types...)); err != nil {
		return nil, err
	}
	s := c.session
	var waiting []*Task
	s.mu.Lock()
	a, err := s.attach(spec, func(delivery *pb.Delivery, _ *lease) {
		waiting = append(waiting, taskOf(delivery.Task, delivery.Attempt, delivery.AcceptedAtMs))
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
	case <-a.over:
		return nil, a.err
	}
	tasks := make(chan *Task)
	go func() {
		defer close(tasks)
		for {
			s.mu.Lock()
			_ = s.await(ctx, func() bool { return len(waiting) > 0 || a.err != nil })
			heard := waiting
			waiting = nil
			s.mu.Unlock()
			if len(heard) == 0 {
				return
			}
			for _, each := range heard {
				select {
				case tasks <- each:
				case <-a.over:
					return
				}
			}
		}
	}()
	return tasks, nil
}

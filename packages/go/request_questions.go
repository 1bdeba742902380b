package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// How long a question of a running handler may wait for the event that shows it.
const unshownQuestionDelay = 250 * time.Millisecond

// questionKey is the context key of the number that identifies the question of a [QuestionHandler], whichever event has shown it.
type questionKey struct{}

// questionAnswerer answers the open questions of a request's task and of its descendants, one at a time.
type questionAnswerer struct {
	client *Client
	task   *pb.Task
	ask    QuestionHandler

	mu sync.Mutex
	// The event numbers of the open waits, by ID.
	open map[string]int
	due  []dueQuestion
	// Signalled after a change of due.
	changed chan struct{}
}

type dueQuestion struct {
	*Question
	// The ID and the event number of its wait, if an event has opened one.
	waitID string
	opened int
}

// answerGuarded sends the outcome of answerQuestions to ended. A panic or runtime.Goexit in ask becomes an error, because the
// program can't guard this goroutine.
func (c *Client) answerGuarded(ctx context.Context, task *pb.Task, ask QuestionHandler, ended chan<- error) {
	err := errors.New("agenthub: OnQuestion has called runtime.Goexit")
	defer func() {
		if recovered := recover(); recovered != nil {
			fault := &panicError{recovered, string(debug.Stack())}
			c.log.Error("OnQuestion has panicked", "task", task.Id, "panic", fault.value, "stack", fault.stack)
			err = fault
		}
		ended <- err
	}()
	err = c.answerQuestions(ctx, task, ask)
}

// answerQuestions returns when the task has ended.
func (c *Client) answerQuestions(ctx context.Context, task *pb.Task, ask QuestionHandler) error {
	a := &questionAnswerer{client: c, task: task, ask: ask, open: map[string]int{}, changed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		stream := &Stream{Mailbox: task.To, ID: task.Id, client: c, quiet: true, observe: a.observe}
		ended <- stream.readAll(ctx, func(Event) bool { return true })
	}()
	for {
		select {
		case err := <-ended:
			return unlessMovedOn(err)
		case <-a.changed:
		}
		a.mu.Lock()
		due := a.due
		a.due = nil
		a.mu.Unlock()
		for _, question := range due {
			if err := a.answer(ctx, question); err != nil {
				return err
			}
		}
	}
}

func (a *questionAnswerer) observe(message *pb.StreamEvent, number int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch event := message.Event.(type) {
	case *pb.StreamEvent_Question:
		a.add(dueQuestion{questionOf(event.Question, number), event.Question.Step, int(event.Question.OpenedNumber)})
	case *pb.StreamEvent_SubtaskQuestion:
		a.add(dueQuestion{Question: subtaskQuestionOf(event.SubtaskQuestion, number)})
	case *pb.StreamEvent_WaitEnded:
		delete(a.open, event.WaitEnded.Id)
	case *pb.StreamEvent_WaitOpened:
		wait := event.WaitOpened
		if a.open[wait.Id] = number; wait.Kind != pb.WaitKind_WAIT_KIND_ASK {
			return
		}
		question := &pb.Question{Content: wait.Question, AtMs: wait.AtMs, Schema: wait.Schema, Answerers: wait.Answerers}
		if wait.DurationMs != nil {
			question.TimeoutAtMs = wait.AtMs + int64(*wait.DurationMs)
		}
		time.AfterFunc(unshownQuestionDelay, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.add(dueQuestion{questionOf(question, number), wait.Id, number})
		})
	}
}

// add needs a.mu.
func (a *questionAnswerer) add(question dueQuestion) {
	a.due = append(a.due, question)
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

func (a *questionAnswerer) answer(ctx context.Context, question dueQuestion) error {
	if isOpen, err := a.claim(ctx, question); !isOpen {
		return unlessMovedOn(err)
	}
	if isAnswerer, err := a.isAnswerer(ctx, question.Answerers); !isAnswerer {
		return unlessMovedOn(err)
	}
	number := cmp.Or(question.opened, question.Number)
	answer, err := a.ask(context.WithValue(ctx, questionKey{}, number), *question.Question)
	if err != nil {
		return err
	}
	// All requesters of the task use the same ID, so only the first answer counts.
	_, err = a.client.Answer(ctx, a.task.To, a.task.Id, answer, &AnswerOptions{ID: fmt.Sprint("question-", number), Question: number})
	return unlessMovedOn(err)
}

// isAnswerer reports whether the client may answer. It fails if the question names nobody else, because the request might
// wait forever.
func (a *questionAnswerer) isAnswerer(ctx context.Context, answerers []string) (bool, error) {
	if len(answerers) == 0 {
		answerers = []string{"*"}
	}
	found, err := retry(ctx, a.client, func(ctx context.Context) (*pb.GetTaskResponse, error) {
		return pb.NewBrokerClient(a.client).GetTask(ctx, &pb.GetTaskRequest{Mailbox: a.task.To, TaskId: a.task.Id, Answerers: answerers})
	})
	if refusal := found.GetAnswerRefusal(); refusal != "" {
		return false, &Error{Code: codes.PermissionDenied, Message: refusal, Field: "answerers"}
	}
	return found.GetIsAnswerer(), err
}

// claim reports whether a question needs an answer. It is true only once for each wait.
func (a *questionAnswerer) claim(ctx context.Context, question dueQuestion) (bool, error) {
	if question.opened > 0 && !a.isOpen(question) {
		return false, nil
	}
	// The input of a replayed question may be in a response that is yet to come, so only the state is conclusive.
	info, err := retry(ctx, a.client, func(ctx context.Context) (*TaskInfo, error) { return a.client.GetTask(ctx, a.task.To, a.task.Id, nil) })
	if err != nil {
		return false, err
	}
	// The state has only one question of the task. For another one, the events must have had time to arrive.
	if !hasOpenQuestion(info, question.Number) && (question.opened == 0 || !sleep(ctx, unshownQuestionDelay) || !a.isOpen(question)) {
		return false, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open[question.waitID] == question.opened {
		delete(a.open, question.waitID)
	}
	return true, nil
}

func (a *questionAnswerer) isOpen(question dueQuestion) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.open[question.waitID] == question.opened
}

// hasOpenQuestion reports whether the question in this event of a task, its own or a descendant's, waits for its answer.
func hasOpenQuestion(task *TaskInfo, number int) bool {
	if task.Question != nil && task.Question.Number == number {
		return true
	}
	return slices.ContainsFunc(task.SubtaskQuestions(), func(open Question) bool { return open.Number == number })
}

// unlessMovedOn drops the errors that mean that the task has ended, or that its question was answered elsewhere.
func unlessMovedOn(err error) error {
	if code := status.Code(err); code == codes.NotFound || code == codes.FailedPrecondition {
		return nil
	}
	return err
}

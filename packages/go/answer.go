package agenthub

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

// AnswerOptions configure [Client.Answer]. All of them are optional.
type AnswerOptions struct {
	// ID is the idempotency key within the task: answering with it again has no effect. Default: a generated ID.
	ID string
	// Question is the event number of the question. If set, the answer is refused while another question is open.
	// Default: the task's own question, or else the only open question of its descendants.
	Question int
	// Name makes this an input for [Receive], which the task keeps until its handler waits for it. Not possible with Question.
	Name string
}

// AnswerReceipt is the outcome of [Client.Answer].
type AnswerReceipt struct {
	// Number is the event number of the input.
	Number int
	// Duplicate is true if the task already had an input with this ID, perhaps from a retry within the same call.
	Duplicate bool
}

// Answer gives a suspended task its input, so that a worker gets the task again. The content has the types and the size
// limit of a chunk; see [Task.Emit]. Transient errors are retried until ctx is done. If neither the task nor a descendant
// waits for input, and the input has no name, the error is an [*Error] with the code FailedPrecondition.
func (c *Client) Answer(ctx context.Context, mailbox, id string, content any, options *AnswerOptions) (AnswerReceipt, error) {
	if options == nil {
		options = &AnswerOptions{}
	}
	if options.Question < 0 || int64(options.Question) > math.MaxUint32 {
		return AnswerReceipt{}, fmt.Errorf("agenthub: %d is not the number of a question", options.Question)
	}
	input, err := c.session.sendableContent("answer", content)
	if err := cmp.Or(err, checkText("mailbox", mailbox), checkText("id", id), checkText("ID", options.ID)); err != nil {
		return AnswerReceipt{}, err
	}
	if options.Name != "" {
		// An older broker would ignore the name, and answer any question.
		if err := cmp.Or(checkName("Name", options.Name), c.session.requireJournals()); err != nil {
			return AnswerReceipt{}, err
		}
	}
	request := &pb.SendInputRequest{
		Mailbox:        mailbox,
		TaskId:         id,
		InputId:        cmp.Or(options.ID, rand.Text()),
		Content:        input,
		QuestionNumber: uint32(options.Question),
		Name:           options.Name,
	}
	response, err := retry(ctx, c, func(ctx context.Context) (*pb.SendInputResponse, error) {
		return pb.NewBrokerClient(c).SendInput(ctx, request)
	})
	return AnswerReceipt{Number: int(response.GetNumber()), Duplicate: response.GetDuplicate()}, err
}

// answerQuestions answers the open questions of a request's task and of its descendants, until the task has ended.
func (c *Client) answerQuestions(ctx context.Context, task *pb.Task, ask QuestionHandler) error {
	stream := &Stream{Mailbox: task.To, ID: task.Id, client: c, quiet: true}
	for event, err := range stream.All(ctx) {
		if err != nil {
			return unlessMovedOn(err)
		}
		if event.Question == nil {
			continue
		}
		// The input of a replayed question may be in a response that is yet to come, so only the state is conclusive.
		info, err := retry(ctx, c, func(ctx context.Context) (*TaskInfo, error) { return c.GetTask(ctx, task.To, task.Id, nil) })
		if err != nil {
			return unlessMovedOn(err)
		}
		if !hasOpenQuestion(info, event.Number) {
			continue
		}
		answer, err := ask(ctx, *event.Question)
		if err != nil {
			return err
		}
		// All requesters of the task use the same ID, so only the first answer counts.
		options := &AnswerOptions{ID: fmt.Sprint("question-", event.Number), Question: event.Number}
		if _, err := c.Answer(ctx, task.To, task.Id, answer, options); unlessMovedOn(err) != nil {
			return err
		}
	}
	return nil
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

package agenthub

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"

	pb "agenthub/agenthubv1"
)

// AnswerOptions configure [Client.Answer]. All of them are optional.
type AnswerOptions struct {
	// ID is the idempotency key within the task: answering with it again has no effect. Default: a generated ID.
	ID string
	// Question is the event number of the question. The answer counts only for that question. Without it and a
	// Name, the answer is refused if the task has had another question.
	Question int
	// Name makes this an input for [Receive], which the task keeps until its handler waits for it. Not possible with Question.
	Name string
	// OnBehalfOf is the user for whom a back end answers. It is recorded beside the caller, and grants nothing.
	OnBehalfOf string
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
	if err := checkText("OnBehalfOf", options.OnBehalfOf); err != nil {
		return AnswerReceipt{}, err
	}
	if options.Name != "" {
		if err := checkName("Name", options.Name); err != nil {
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
		OnBehalfOf:     options.OnBehalfOf,
	}
	response, err := retry(ctx, c, func(ctx context.Context) (*pb.SendInputResponse, error) {
		return pb.NewBrokerClient(c).SendInput(ctx, request)
	})
	if refusal, ok := find[*Error](err); ok && options.Question == 0 && refusal.Field == "question_number" {
		refusal.Message += "; pass the number in AnswerOptions.Question"
	}
	return AnswerReceipt{Number: int(response.GetNumber()), Duplicate: response.GetDuplicate()}, err
}

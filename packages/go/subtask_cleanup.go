package agenthub

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "agenthub/agenthubv1"
)

// CleanupOptions configure [Task.Cleanup]. All of them are optional.
type CleanupOptions struct {
	// On lists the outcomes after which the cleanup runs. Default: cancelled, expired and failed. Succeeded is possible, too.
	On []Outcome
	// Key identifies the cleanup, as in [SubtaskOptions].
	Key string
}

// Cleanup registers a task that the broker publishes once if this task ends with one of the given outcomes, even if no worker
// runs this task then. It returns when the broker has stored the cleanup, which is a detached sub-task; see [Task.Publish].
// The payload can't be an [Upload].
func (t *Task) Cleanup(ctx context.Context, input TaskInput, options *CleanupOptions) (Receipt, error) {
	defer closeUnsent(input.Payload)
	if options == nil {
		options = &CleanupOptions{}
	}
	if _, ok := input.Payload.(*UploadSource); ok {
		return Receipt{}, misuse(errors.New("agenthub: the payload of a cleanup can't be an Upload: send a reference"))
	}
	usual := []pb.Outcome{pb.Outcome_OUTCOME_CANCELLED, pb.Outcome_OUTCOME_EXPIRED, pb.Outcome_OUTCOME_FAILED}
	var on []pb.Outcome
	for _, each := range options.On {
		if each != OutcomeSucceeded && !slices.Contains(usual, pb.Outcome(each)) {
			return Receipt{}, misuse(fmt.Errorf("agenthub: a cleanup can follow cancelled, expired, failed and succeeded, but not %s", each))
		}
		on = append(on, pb.Outcome(each))
	}
	if on == nil {
		on = usual
	}
	return t.job.publishSubtask(ctx, input, &SubtaskOptions{Key: options.Key, Detached: true}, on)
}

package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	pb "agenthub/agenthubv1"
)

// DeadLetters selects dead letters of a mailbox, with one of IDs, All and FairnessKey. The zero value selects none.
type DeadLetters struct {
	// IDs that name no dead letter are ignored.
	IDs []string
	All bool
	// FairnessKey selects the dead letters with this fairness key.
	FairnessKey string
}

// ReplayOptions configure [Client.ReplayDeadLetters]. All of them are optional.
type ReplayOptions struct {
	// Confirm also replays the tasks whose replay may repeat or omit an effect.
	Confirm bool
	// Budget is the new budget of each task, which includes what it has spent. Default: the budgets stay.
	Budget int64
}

// ReplayResult says what a replay has done with the selected dead letters.
type ReplayResult struct {
	Replayed int
	// Skipped is how many stay, because their publishers have forbidden a replay, or their root or parent may still
	// continue them.
	Skipped int
	// SkippedReruns is how many stay, because they were run again as new tasks. Replaying one needs its ID and Confirm.
	SkippedReruns int
	// Warning is the broker's explanation of Skipped and SkippedReruns, or empty.
	Warning string
}

// ListDeadLetters iterates over the dead letters of a mailbox, like [Client.ListTasks]. An empty mailbox means all.
func (c *Client) ListDeadLetters(ctx context.Context, mailbox string) iter.Seq2[*TaskInfo, error] {
	return c.ListTasks(ctx, TaskQuery{Mailbox: mailbox, States: []TaskState{StateDead}})
}

// ReplayDeadLetters puts dead letters back into their mailbox, with new attempts.
//
// If some tasks need a confirmation, or can't get the budget, the others are replayed. The error is then an [*Error] with the
// code FailedPrecondition and the field confirm or budget. Its message has both counts and a reason.
func (c *Client) ReplayDeadLetters(ctx context.Context, mailbox string, letters DeadLetters, options *ReplayOptions) (ReplayResult, error) {
	if options == nil {
		options = &ReplayOptions{}
	}
	origin, err := deadLetterOrigin(mailbox)
	if err := cmp.Or(err, letters.check(), checkBudget(options.Budget)); err != nil || letters.isEmpty() {
		return ReplayResult{}, err
	}
	response, err := pb.NewAdminClient(c).ReplayDeadLetters(ctx, &pb.ReplayDeadLettersRequest{
		Mailbox: origin, TaskIds: letters.IDs, Group: letters.group(), Confirm: options.Confirm, Budget: uint64(options.Budget),
	})
	return ReplayResult{
		Replayed:      int(response.GetReplayed()),
		Skipped:       int(response.GetSkipped()),
		SkippedReruns: int(response.GetSkippedReruns()),
		Warning:       response.GetWarning(),
	}, err
}

// DeleteDeadLetters deletes dead letters of a mailbox permanently, and returns their number.
func (c *Client) DeleteDeadLetters(ctx context.Context, mailbox string, letters DeadLetters) (int, error) {
	origin, err := deadLetterOrigin(mailbox)
	if err := cmp.Or(err, letters.check()); err != nil || letters.isEmpty() {
		return 0, err
	}
	response, err := pb.NewAdminClient(c).PurgeMailbox(ctx, &pb.PurgeMailboxRequest{
		Mailbox: "dead:" + origin, TaskIds: letters.IDs, Group: letters.group(),
	})
	return int(response.GetPurged()), err
}

// isEmpty reports whether nothing is selected. For the broker, no IDs would mean all dead letters.
func (d DeadLetters) isEmpty() bool { return !d.All && len(d.IDs) == 0 && d.FairnessKey == "" }

func (d DeadLetters) group() string {
	if d.FairnessKey == "" {
		return ""
	}
	return "fairness-key:" + d.FairnessKey
}

func (d DeadLetters) check() error {
	if d.All && len(d.IDs) > 0 {
		return errors.New("agenthub: DeadLetters has both IDs and All: set one of them")
	}
	if d.FairnessKey != "" && (d.All || len(d.IDs) > 0) {
		return errors.New("agenthub: DeadLetters has FairnessKey, and IDs or All: set one of them")
	}
	for _, id := range d.IDs {
		if err := checkText("IDs", id); err != nil {
			return err
		}
	}
	return checkText("FairnessKey", d.FairnessKey)
}

// deadLetterOrigin also accepts "dead:<origin>", the mailbox of a listed dead letter. "dead:reply:<origin>" has kept results.
func deadLetterOrigin(mailbox string) (string, error) {
	origin := strings.TrimPrefix(mailbox, "dead:")
	if strings.HasPrefix(origin, "reply:") {
		return "", fmt.Errorf("agenthub: mailbox must be that of an agent or a capability, not %q", mailbox)
	}
	return origin, checkText("mailbox", mailbox)
}

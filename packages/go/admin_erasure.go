package agenthub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// The pause between two polls of an erasure doubles from the first to the second value.
const (
	firstErasurePoll = 50 * time.Millisecond
	maxErasurePoll   = time.Second
)

// ErasureSelector names the tasks to erase. Create one with [ByTask], [ByConversation] or [ByHeader].
type ErasureSelector struct {
	request *pb.EraseTasksRequest
	texts   []string
}

// ByTask selects one task, by the mailbox that it was sent to.
func ByTask(mailbox, id string) ErasureSelector {
	selector := &pb.EraseTasksRequest_Task{Task: &pb.TaskSelector{Mailbox: mailbox, Id: id}}
	return ErasureSelector{&pb.EraseTasksRequest{Selector: selector}, []string{mailbox, id}}
}

// ByConversation selects all tasks of a conversation.
func ByConversation(contextID string) ErasureSelector {
	selector := &pb.EraseTasksRequest_ContextId{ContextId: contextID}
	return ErasureSelector{&pb.EraseTasksRequest{Selector: selector}, []string{contextID}}
}

// ByHeader selects all tasks that have a header with exactly this value.
func ByHeader(name, value string) ErasureSelector {
	selector := &pb.EraseTasksRequest_Header{Header: &pb.HeaderSelector{Name: name, Value: value}}
	return ErasureSelector{&pb.EraseTasksRequest{Selector: selector}, []string{name, value}}
}

// ErasureStage is what a caller waits for.
type ErasureStage int

const (
	// UntilDeleted waits until no API returns the data.
	UntilDeleted ErasureStage = iota
	// UntilStarted waits only until the erasure is durable.
	UntilStarted
	// UntilDone waits until the state is [ErasureDone].
	UntilDone
)

// EraseOptions are the options of [Client.Erase].
type EraseOptions struct {
	// DryRun only counts the tasks.
	DryRun bool
	// Until is [UntilDeleted] by default.
	Until ErasureStage
}

// ErasureState is the state of an [Erasure].
type ErasureState string

const (
	// ErasureDeleting means that the tasks are being found, cancelled and deleted. A dry run only finds them.
	ErasureDeleting ErasureState = "deleting"
	// ErasureScrubbing means that no API returns the data, and that its bytes are being removed from the files.
	ErasureScrubbing ErasureState = "scrubbing"
	// ErasureDone means that the bytes are gone unless there are warnings, or that a dry run has its count.
	ErasureDone ErasureState = "done"
)

// Erasure is the status of an erasure. Times that don't apply yet are zero.
type Erasure struct {
	ID string
	// RequestedBy is the principal that started it.
	RequestedBy string
	// Selects is task, conversation or header. The values of the selector are not stored.
	Selects string
	DryRun  bool
	State   ErasureState
	// Tasks is the number of tasks that were found so far, including descendants.
	Tasks int64
	// Unfinished is how many of them were unfinished.
	Unfinished int64
	CreatedAt  time.Time
	// DueAt is when it should be done.
	DueAt time.Time
	// DeletedAt is the time since when no API returns the data.
	DeletedAt time.Time
	DoneAt    time.Time
	// WaitingFor says what it waits for, or why its last step has failed, which is retried. It is usually empty.
	WaitingFor string
	// Warnings say why data may remain, for example because no task matched.
	Warnings []string
	// OutOfReach lists the kinds of copies that no erasure removes, such as backups.
	OutOfReach []string
}

// Erase erases tasks with their descendants, and cancels those that are unfinished. This can't be undone. By default it
// returns when no API returns their data; a dry run then has its count. The options may be nil.
//
// It needs the admin grant eraseTasks. If only the wait fails, the erasure continues, and its last status is returned
// with the error.
func (c *Client) Erase(ctx context.Context, selector ErasureSelector, options *EraseOptions) (*Erasure, error) {
	if options == nil {
		options = &EraseOptions{}
	}
	// Unlike checkText, this does not quote the text, or the program's log would keep what is being erased.
	if slices.ContainsFunc(selector.texts, func(text string) bool { return !utf8.ValidString(text) }) {
		return nil, errors.New("agenthub: the selector is not UTF-8")
	}
	response, err := pb.NewAdminClient(c).EraseTasks(ctx, &pb.EraseTasksRequest{Selector: selector.request.GetSelector(), DryRun: options.DryRun})
	if err != nil {
		return nil, err
	}
	return c.pollErasure(ctx, erasureOf(response.Erasure), options.Until)
}

// WaitForErasure waits until an erasure has reached a stage, also while brokers restart. It fails like [Client.GetErasure].
func (c *Client) WaitForErasure(ctx context.Context, id string, until ErasureStage) (*Erasure, error) {
	erasure, err := c.GetErasure(ctx, id)
	if err != nil {
		return nil, err
	}
	return c.pollErasure(ctx, erasure, until)
}

// GetErasure returns the status of an erasure. For an unknown erasure, the error is an [*Error] with the code NotFound.
func (c *Client) GetErasure(ctx context.Context, id string) (*Erasure, error) {
	if err := checkText("id", id); err != nil {
		return nil, err
	}
	response, err := pb.NewAdminClient(c).GetErasure(ctx, &pb.GetErasureRequest{Id: id})
	if err != nil {
		return nil, err
	}
	return erasureOf(response.Erasure), nil
}

// ListErasures returns the erasures of the namespace, newest first, without dry runs.
func (c *Client) ListErasures(ctx context.Context) ([]*Erasure, error) {
	response, err := pb.NewAdminClient(c).ListErasures(ctx, &pb.ListErasuresRequest{})
	var erasures []*Erasure
	for _, erasure := range response.GetErasures() {
		erasures = append(erasures, erasureOf(erasure))
	}
	return erasures, err
}

func (c *Client) pollErasure(ctx context.Context, erasure *Erasure, until ErasureStage) (*Erasure, error) {
	for pause := firstErasurePoll; !erasure.hasReached(until); pause = min(2*pause, maxErasurePoll) {
		if !sleep(ctx, pause) {
			return erasure, fmt.Errorf("agenthub: the wait has ended, but erasure %s continues: %w", erasure.ID, ctx.Err())
		}
		latest, err := c.GetErasure(ctx, erasure.ID)
		if err == nil {
			erasure = latest
		} else if ctx.Err() == nil && !isOutage(err) {
			return erasure, err
		}
	}
	return erasure, nil
}

// isOutage reports whether a call has failed because its broker or its connection is gone for the moment.
func isOutage(err error) bool {
	var refusal *Error
	return errors.As(err, &refusal) && (refusal.temporary() || refusal.Code == codes.Canceled)
}

func (e *Erasure) hasReached(stage ErasureStage) bool {
	return stage == UntilStarted || e.State == ErasureDone || (stage == UntilDeleted && e.State == ErasureScrubbing)
}

func erasureOf(message *pb.Erasure) *Erasure {
	return &Erasure{
		ID:          message.GetId(),
		RequestedBy: message.GetRequestedBy(),
		Selects:     strings.ToLower(strings.TrimPrefix(message.GetSelects().String(), "SELECTOR_KIND_")),
		DryRun:      message.GetDryRun(),
		State:       ErasureState(strings.ToLower(strings.TrimPrefix(message.GetState().String(), "ERASURE_STATE_"))),
		Tasks:       amountOf(message.GetTasks()),
		Unfinished:  amountOf(message.GetUnfinished()),
		CreatedAt:   optionalTime(message.GetCreatedAtMs()),
		DueAt:       optionalTime(message.GetDueAtMs()),
		DeletedAt:   optionalTime(message.GetDeletedAtMs()),
		DoneAt:      optionalTime(message.GetDoneAtMs()),
		WaitingFor:  message.GetWaitingFor(),
		Warnings:    message.GetWarnings(),
		OutOfReach:  message.GetOutOfReach(),
	}
}

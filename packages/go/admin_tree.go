package agenthub

import (
	"context"
	"math"
	"time"

	pb "agenthub/agenthubv1"
)

// TaskTree is a task with its descendants.
type TaskTree struct {
	// Tasks are in depth-first order, starting with the requested task. Siblings are in order of creation.
	Tasks []TreeTask
	// Budget is that of the requested task, or 0.
	Budget int64
}

// TreeTask is a task in a [TaskTree]. Times that don't apply are zero.
type TreeTask struct {
	// Depth is 0 for the requested task, 1 for its children, and so on.
	Depth   int
	Mailbox string
	ID      string
	// Key is the first 256 bytes of the key of a sub-task, if it has one.
	Key   string
	Type  string
	State TaskState
	// WaitsFor is why the task has not ended: a cause of [TaskInfo], or for a running task work or subtasks.
	WaitsFor string
	// Detached is true if the task is the root of its own sub-tasks, which are listed only in its own tree.
	Detached   bool
	AcceptedAt time.Time
	// StartedAt is the time of the last delivery.
	StartedAt  time.Time
	FinishedAt time.Time
	// Cost is the task's own cost: what its handlers have reported if CostReported is true, and otherwise the estimate.
	Cost         int64
	CostReported bool
	// TotalCost includes the descendants.
	TotalCost int64
}

// TaskTree returns a task and its descendants. For an unknown task, the error is an [*Error] with the code NotFound. With
// an empty mailbox, all unfinished tasks are searched.
func (c *Client) TaskTree(ctx context.Context, mailbox, id string) (*TaskTree, error) {
	found, err := pb.NewBrokerClient(c).GetTaskTree(ctx, &pb.GetTaskTreeRequest{Mailbox: mailbox, TaskId: id})
	if err != nil {
		return nil, err
	}
	tree := &TaskTree{Tasks: make([]TreeTask, len(found.Tasks)), Budget: amountOf(found.Budget)}
	for i, each := range found.Tasks {
		tree.Tasks[i] = TreeTask{
			Depth:        int(each.Depth),
			Mailbox:      each.Mailbox,
			ID:           each.Id,
			Key:          each.Key,
			Type:         each.Type,
			State:        TaskState(each.State),
			WaitsFor:     waitCauseName(each.WaitsFor),
			Detached:     each.Detached,
			AcceptedAt:   optionalTime(each.AcceptedAtMs),
			StartedAt:    optionalTime(each.StartedAtMs),
			FinishedAt:   optionalTime(each.FinishedAtMs),
			Cost:         amountOf(each.Cost),
			CostReported: each.CostReported,
			TotalCost:    amountOf(each.TotalCost),
		}
	}
	return tree, nil
}

// amountOf converts a budget or a sum of costs.
func amountOf(amount uint64) int64 { return int64(min(amount, math.MaxInt64)) }

package agenthub

import (
	"context"
	"fmt"
	"math"

	pb "agenthub/agenthubv1"
)

const maxCost = math.MaxUint32

// ReportCost reports what this delivery has really cost, which replaces the estimate in [Task.Cost] when the handler
// ends, with any outcome. Calls add up, to at most 4,294,967,295. It fails only if the cost is negative or above that.
// Inside a [Step], use [Task.ReportCostContext].
//
// ReportCost is safe for concurrent use. A call after the handler has returned has no effect.
func (t *Task) ReportCost(cost int64) error {
	if j := t.job; j != nil && j.hasRunningSteps() {
		j.client.warnOnce("ReportCost was called while a step runs, and does not replace the estimate of that step: "+
			"inside a step, use ReportCostContext", "mailbox", t.To)
	}
	return t.reportCost(context.Background(), cost, false)
}

// ReportCostContext is like [Task.ReportCost], but the cost also counts for the [Step] of ctx and the steps around it, and
// replaces their estimates. It works even if ctx is done.
func (t *Task) ReportCostContext(ctx context.Context, cost int64) error {
	return t.reportCost(ctx, cost, true)
}

func (t *Task) reportCost(ctx context.Context, cost int64, checksContext bool) error {
	if err := checkCost("a reported cost", cost); err != nil || t.job == nil {
		return err
	}
	t.job.session.mu.Lock()
	defer t.job.session.mu.Unlock()
	s := t.job.scopeOf(ctx)
	if s.outer == nil && len(s.running) == 0 {
		t.job.idle.suspension.mustStay = true
	}
	if s.addCost(cost); checksContext {
		return s.checkContext("ReportCostContext")
	}
	return nil
}

// countRefusal makes a delivery cost 0 if a service has refused the handler's call. A handler with steps, sub-tasks or
// output has done more than that call.
func (j *job) countRefusal(err error) {
	if err == nil || j.delivery.GetTask().GetCost() == 0 || !isServiceRefusal(err) {
		return
	}
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	if j.lease.cost == nil && j.journal == nil && j.output.acknowledged == 0 && len(j.output.writes) == 0 {
		j.lease.cost = plusCost(nil, 0)
	}
}

// mayLimitCost reports whether a budget or a throttle may apply, so that a step must reserve its estimate.
func (j *job) mayLimitCost() bool {
	task := j.delivery.GetTask()
	sharesBudget := task.GetParent() != nil && !task.Parent.Detached && !task.Parent.NoBudget
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	return task.GetBudget() > 0 || sharesBudget || !j.session.unthrottled(j.lease.attachment)
}

// reserveCost blocks until the broker has reserved the estimate of a step. The handler has no slot while it waits for a
// limit of its fairness key.
func (j *job) reserveCost(ctx context.Context, stepID string, estimate int64) error {
	hasSlot := true
	for {
		response, err := retry(ctx, j.client, func(ctx context.Context) (*pb.ReserveCostResponse, error) {
			return pb.NewBrokerClient(j.client).ReserveCost(ctx, &pb.ReserveCostRequest{
				Mailbox: j.lease.attachment.spec.Mailbox,
				Lease:   j.heldLease(),
				Step:    stepID,
				Cost:    uint32(estimate),
			})
		})
		if err != nil || response.Reserved {
			return err
		}
		if hasSlot && response.WaitsForKey {
			if _, err := j.beginWait(); err == nil {
				hasSlot = false
				defer j.endWait()
			}
		}
	}
}

// plusCost returns a new sum, because a message may refer to the old one. A nil sum is 0.
func plusCost(sum *uint32, cost int64) *uint32 {
	if sum != nil {
		cost += int64(*sum)
	}
	total := uint32(min(cost, maxCost))
	return &total
}

func checkCost(name string, cost int64) error {
	if cost < 0 || cost > maxCost {
		return fmt.Errorf("agenthub: %s must be from 0 to %d, not %d", name, int64(maxCost), cost)
	}
	return nil
}

func checkBudget(budget int64) error {
	if budget < 0 {
		return fmt.Errorf("agenthub: Budget must not be negative, but is %d", budget)
	}
	return nil
}

package agenthub

import (
	"fmt"
	"math"
)

const maxCost = math.MaxUint32

// ReportCost reports what this delivery has really cost, which replaces the estimate in [Task.Cost] when the handler
// ends, with any outcome. Calls add up, to at most 4,294,967,295. It fails only if the cost is negative or above that.
//
// ReportCost is safe for concurrent use. A call after the handler has returned has no effect.
func (t *Task) ReportCost(cost int64) error {
	if err := checkCost("a reported cost", cost); err != nil || t.job == nil {
		return err
	}
	s, held := t.job.session, t.job.lease
	s.mu.Lock()
	defer s.mu.Unlock()
	if held.cost != nil {
		cost += int64(*held.cost)
	}
	// A new value, because a settlement may refer to the old one.
	total := uint32(min(cost, maxCost))
	held.cost = &total
	return nil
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

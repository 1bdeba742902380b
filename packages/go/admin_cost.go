package agenthub

import (
	"cmp"
	"context"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// CostQuery says what [Client.Cost] sums.
type CostQuery struct {
	// ByMailbox groups the sums by mailbox, and not by fairness key.
	ByMailbox bool
	// The period includes Since and excludes Until. Default: from the start of the history until now.
	Since, Until time.Time
	// A task must match each of these that is not empty.
	Mailbox, FairnessKey, Requester string
}

// CostReport is the result of [Client.Cost].
type CostReport struct {
	// Groups begins with the highest cost.
	Groups []CostGroup
	Total  CostSum
	// Since and Until are the period that was summed.
	Since, Until time.Time
	// Gaps is empty if the history has the whole period.
	Gaps []CostGap
}

// CostGroup has the sums of one fairness key or mailbox.
type CostGroup struct {
	// Name is the key or the mailbox. It is empty for the tasks without a key.
	Name string
	CostSum
}

// CostSum has the tasks and the cost of a period.
type CostSum struct {
	// Tasks have ended in the period. A replayed task counts once for each end.
	Tasks int64
	// Failures are those of them that have failed or expired.
	Failures int64
	// Cost is what handlers have reported in the period, also for unfinished tasks. HasCost is false if none has
	// reported anything.
	Cost    int64
	HasCost bool
	// EstimatedCost has the estimates of the steps that have run without a report. It is not part of Cost.
	EstimatedCost int64
}

// CostGap is a period for which the sums may be too low.
type CostGap struct {
	Since, Until time.Time
	// Cause is not_started, deleted, erased, lost, worker_lost, old_version or lagging.
	Cause string
}

// Cost sums the tasks, failures and reported cost of a period. Check the Gaps of the result.
func (c *Client) Cost(ctx context.Context, query CostQuery) (*CostReport, error) {
	request := &pb.GetCostRequest{
		SinceMs:     optionalMilliseconds(query.Since),
		UntilMs:     optionalMilliseconds(query.Until),
		Mailbox:     query.Mailbox,
		FairnessKey: query.FairnessKey,
		Requester:   query.Requester,
	}
	if query.ByMailbox {
		request.GroupBy = pb.CostGrouping_COST_GROUPING_MAILBOX
	}
	report := &CostReport{}
	for {
		page, err := pb.NewBrokerClient(c).GetCost(ctx, request)
		if err != nil {
			return nil, err
		}
		report.add(page)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			slices.SortStableFunc(report.Groups, func(a, b CostGroup) int { return cmp.Compare(b.rank(), a.rank()) })
			return report, nil
		}
	}
}

func (r *CostReport) add(page *pb.GetCostResponse) {
	r.Total, r.Since, r.Until = costSumOf(page.Total), time.UnixMilli(page.SinceMs), time.UnixMilli(page.UntilMs)
	for _, each := range page.Groups {
		r.Groups = append(r.Groups, CostGroup{cmp.Or(each.FairnessKey, each.Mailbox), costSumOf(each.Sum)})
	}
	for _, each := range page.Gaps {
		// Several pages may report the same gap, and a gap that is still open grows.
		gap := CostGap{time.UnixMilli(each.SinceMs), time.UnixMilli(each.UntilMs), each.Cause}
		r.Gaps = slices.DeleteFunc(r.Gaps, func(known CostGap) bool { return known.Cause == gap.Cause && known.Since.Equal(gap.Since) })
		r.Gaps = append(r.Gaps, gap)
	}
}

// rank puts an unknown cost below 0.
func (s CostSum) rank() int64 {
	if !s.HasCost {
		return -1
	}
	return s.Cost
}

func costSumOf(sum *pb.CostSum) CostSum {
	return CostSum{
		Tasks:         amountOf(sum.GetTasks()),
		Failures:      amountOf(sum.GetFailures()),
		Cost:          amountOf(sum.GetCost()),
		HasCost:       sum != nil && sum.Cost != nil,
		EstimatedCost: amountOf(sum.GetEstimatedCost()),
	}
}

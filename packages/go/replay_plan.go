package agenthub

import (
	"slices"

	pb "agenthub/agenthubv1"
)

// The broker's limits for the IDs in a plan.
const maxPlannedIDs, maxPlannedIDBytes = 1000, 128 << 10

// planOf decides what a replay does, if the attempt that is failing makes the task a dead letter. It returns nil if the replay
// needs neither a discard nor a confirmation. The journal must still have the failed steps.
func planOf(calls []decidedCall, journal *journal) *pb.ReplayPlan {
	plan := &pb.ReplayPlan{}
	var ids []string
	for _, call := range calls {
		if call.runsAgain == runsNever {
			continue
		}
		causes := journal.causesOf(call.id)
		finalCauses := slices.DeleteFunc(slices.Clone(causes), func(id string) bool { return !journal.steps[id].Error.Final })
		if call.runsAgain == runsInReplay && call.needsDiscard {
			ids = append(append(ids, call.id), causes...)
		} else {
			ids = append(ids, finalCauses...)
		}
		isMarked := slices.ContainsFunc(append(causes, call.id), func(id string) bool {
			return journal.steps[id] != nil && journal.steps[id].Error.GetNeedsConfirmation()
		})
		// If a record lacks the mark, only the records of inner steps show a compensation.
		if plan.Confirmation == "" && (call.needsConfirmation || isMarked || slices.ContainsFunc(finalCauses, journal.isFollowed)) {
			plan.Confirmation = describeCall(call.name) +
				" would run again, but later calls have followed its error, and may have undone earlier steps"
		}
	}
	if len(ids) == 0 && plan.Confirmation == "" {
		return nil
	}
	room := maxPlannedIDBytes
	for _, id := range ids[:min(len(ids), maxPlannedIDs)] {
		room -= len(id)
		if room >= 0 {
			plan.Discard = append(plan.Discard, id)
		}
	}
	return plan
}

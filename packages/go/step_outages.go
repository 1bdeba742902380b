package agenthub

import (
	"cmp"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// OutageRetry returns the policy for a call of a model: it waits for up to an hour while the provider is unavailable.
func OutageRetry() *RetryPolicy { return &RetryPolicy{Outage: time.Hour} }

// diagnose finds nothing under an ordinary policy.
func (p *RetryPolicy) diagnose(err error) diagnosis {
	if !p.isOn() || p.Outage == 0 || classify(err).kind == kindPermanent {
		return diagnosis{}
	}
	return diagnose(err, time.Now())
}

// isPostponed reports whether the step waits for the end of an outage after this try.
func isPostponed(try *pb.Step) bool {
	return try.RetryAfterMs != nil && try.Error != nil && try.Error.OutageMs != nil
}

// withPostponement counts such a try. Its delay passes at the broker, before the next delivery.
func (t failedTries) withPostponement(atMs int64, delayMs uint32) failedTries {
	t.postponed, t.outageSinceMs, t.last = t.postponed+1, cmp.Or(t.outageSinceMs, atMs), nil
	t.outageLasted = time.Duration(max(atMs-t.outageSinceMs, 0)+int64(delayMs)) * time.Millisecond
	t.wasPostponed = true
	return t
}

func (j *journal) endOutagesAround(step string) {
	for id := outerStepID(step); id != ""; id = outerStepID(id) {
		if tries := j.tries[id]; tries.postponed > 0 {
			tries.postponed, tries.outageSinceMs, tries.outageLasted = 0, 0, 0
			j.tries[id] = tries
		}
	}
}

// postpone changes the record of a failed try if a service is unavailable, unless that has lasted too long.
func (r *stepRun) postpone(record *pb.Step, failure *StepError) {
	j, policy := r.job, r.spec.Retry
	found, tries := policy.diagnose(failure.Cause), j.journal.tries[r.id]
	if !found.isOutage || j.client.hooks.SkipsRetryDelays || tries.outageLasted >= policy.Outage {
		return
	}
	afterMs := milliseconds(max(policy.delayAfter(tries.postponed+1, rand.Float64()), found.retryAfter))
	record.Error.Final, record.Error.Permanent = false, false
	record.RetryAfterMs, record.Error.OutageMs = &afterMs, proto.Uint32(milliseconds(found.retryAfter))
	if afterMs >= j.outage.GetAfterMs() {
		j.outage = &pb.Released{AfterMs: afterMs, Outage: truncate(describe(failure), maxErrorBytes)}
	}
}

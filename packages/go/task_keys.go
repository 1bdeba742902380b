package agenthub

import (
	"cmp"
	"errors"
	"fmt"

	pb "agenthub/agenthubv1"
)

const maxFairnessWeight = 1000

// BusyPolicy says what a new task does if an earlier task with its serial key has not ended. The zero value means
// [BusyQueue]. The request for a task that is replaced or interrupted fails with [OutcomeCancelled].
type BusyPolicy int

const (
	// BusyQueue waits until the earlier tasks have ended.
	BusyQueue = BusyPolicy(pb.BusyPolicy_BUSY_POLICY_QUEUE)
	// BusyReplace cancels the earlier tasks that have not started, and waits for one that has.
	BusyReplace = BusyPolicy(pb.BusyPolicy_BUSY_POLICY_REPLACE)
	// BusyInterrupt cancels all earlier tasks, including one that runs.
	BusyInterrupt = BusyPolicy(pb.BusyPolicy_BUSY_POLICY_INTERRUPT)
	// BusyReject refuses the new task with an [*Error] whose code is AlreadyExists. Its ID can be published again.
	BusyReject = BusyPolicy(pb.BusyPolicy_BUSY_POLICY_REJECT)
)

// checkKeys validates the keys of a task, and the options that depend on them.
func (t TaskInput) checkKeys() error {
	switch {
	case t.IfBusy < 0 || t.IfBusy > BusyReject:
		return fmt.Errorf("agenthub: IfBusy must be BusyQueue, BusyReplace, BusyInterrupt or BusyReject, not %d", t.IfBusy)
	case t.IfBusy != 0 && t.SerialKey == "":
		return errors.New("agenthub: IfBusy needs a SerialKey")
	case t.FairnessWeight < 0 || t.FairnessWeight > maxFairnessWeight:
		return fmt.Errorf("agenthub: FairnessWeight must be from 1 to %d, not %d", maxFairnessWeight, t.FairnessWeight)
	case t.FairnessWeight != 0 && t.FairnessKey == "":
		return errors.New("agenthub: FairnessWeight needs a FairnessKey")
	}
	return cmp.Or(
		checkText("SerialKey", t.SerialKey), checkText("FairnessKey", t.FairnessKey), checkText("AffinityKey", t.AffinityKey),
	)
}

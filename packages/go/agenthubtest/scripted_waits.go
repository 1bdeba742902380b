package agenthubtest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"agenthub"
	pb "agenthub/agenthubv1"
)

const longestSleep = 3650 * 24 * time.Hour

// scriptedWaits are the waits of one task: their replies, and the time that their sleeps have skipped.
type scriptedWaits struct {
	mailbox string
	// Nil if the task's questions don't reach the root's caller.
	script     *script
	unsent     []reply
	unanswered map[string]*pb.WaitOpened
	// When each sleep ends at the broker.
	sleeps  map[string]time.Time
	skipped time.Duration
	idle    *pb.Idle
	// For each wait, whether it ends without a suspension.
	endsSoon map[string]bool
}

func newScriptedWaits(mailbox string) *scriptedWaits {
	return &scriptedWaits{mailbox: mailbox, unanswered: map[string]*pb.WaitOpened{}, sleeps: map[string]time.Time{}, endsSoon: map[string]bool{}}
}

// opening changes the duration of a wait before the broker gets it.
func (w *scriptedWaits) opening(wait *pb.WaitOpened) (err error) {
	switch wait.Kind {
	case pb.WaitKind_WAIT_KIND_SLEEP:
		// The broker wakes the earliest sleep. Without the skipped time, a polling loop would never reach its deadline.
		duration := min(time.Duration(wait.GetDurationMs())*time.Millisecond+w.skipped, longestSleep)
		wait.DurationMs, w.sleeps[wait.Id] = proto.Uint64(uint64(duration.Milliseconds())), time.Now().Add(duration)
	case pb.WaitKind_WAIT_KIND_ASK, pb.WaitKind_WAIT_KIND_RECEIVE:
		err = w.assign(wait)
		w.endsSoon[wait.Id] = w.indexOf(wait.Id) >= 0 || (w.unanswered[wait.Id] != nil && wait.DurationMs != nil)
		if w.indexOf(wait.Id) >= 0 {
			// An answer must not race with a short timeout.
			wait.DurationMs = nil
		} else if w.unanswered[wait.Id] != nil && wait.DurationMs != nil {
			wait.DurationMs = proto.Uint64(1)
		}
	}
	return err
}

func (w *scriptedWaits) shortenSleep(wait *pb.WaitOpened) {
	if wait.Kind == pb.WaitKind_WAIT_KIND_SLEEP {
		wait.DurationMs, w.endsSoon[wait.Id] = proto.Uint64(1), true
	}
}

// keepsWorker makes the replies due, and reports whether one of the waits ends without a suspension.
func (w *scriptedWaits) keepsWorker(waitIDs []string) bool {
	for i := range w.unsent {
		w.unsent[i].since = time.Time{}
	}
	return slices.ContainsFunc(waitIDs, func(id string) bool { return w.endsSoon[id] })
}

// suspending returns an error if nothing could continue the task.
func (w *scriptedWaits) suspending(suspension *pb.Suspension) (err error) {
	if suspension.Idle == nil {
		err = w.assign(&pb.WaitOpened{Question: suspension.Question, Answerers: suspension.Answerers})
		// So that the harness can answer.
		suspension.Answerers = nil
	}
	w.idle = cmp.Or(suspension.Idle, &pb.Idle{Waits: []string{""}})
	canEnd := func(id string) bool { return w.unanswered[id] == nil || w.unanswered[id].DurationMs != nil }
	if len(w.idle.Waits) == 0 || len(w.idle.Subtasks) > 0 || slices.ContainsFunc(w.idle.Waits, canEnd) {
		return err
	}
	question := contentOf(w.unanswered[w.idle.Waits[0]].Question)
	return fmt.Errorf("%s can't time out, because %s sets no Timeout", quoted(question), w.mailbox)
}

// skipSleep skips to the end of the suspended task's earliest sleep, and reports whether to wake the task. A sleep that
// competes with an input or a sub-task ends only as a last resort.
func (w *scriptedWaits) skipSleep(isLastResort bool) bool {
	var left []time.Duration
	for _, id := range w.idle.GetWaits() {
		if end, ok := w.sleeps[id]; ok {
			left = append(left, time.Until(end))
		}
	}
	if len(left) == 0 || (!isLastResort && len(left) < len(w.idle.Waits)+len(w.idle.Subtasks)) {
		return false
	}
	w.skipped = 0
	if len(left) > 1 {
		w.skipped = max(0, slices.Min(left))
	}
	return true
}

func (w *scriptedWaits) take(id string) (unsent reply, ok bool) {
	i := w.indexOf(id)
	if i >= 0 {
		unsent = w.unsent[i]
		w.unsent = slices.Delete(w.unsent, i, i+1)
	}
	return unsent, i >= 0
}

func (w *scriptedWaits) indexOf(id string) int {
	return slices.IndexFunc(w.unsent, func(each reply) bool { return each.wait.Id == id })
}

func (w *scriptedWaits) assign(wait *pb.WaitOpened) error {
	// A crash may have lost the write for which the reply was taken.
	if w.script == nil || w.indexOf(wait.Id) >= 0 || w.unanswered[wait.Id] != nil {
		return nil
	}
	value, ok, err := w.script.next(w.mailbox, wait)
	if value == agenthub.ErrAnswerTimeout {
		w.unanswered[wait.Id] = wait
	} else if ok {
		w.unsent = append(w.unsent, reply{wait, value, time.Now()})
	}
	return err
}

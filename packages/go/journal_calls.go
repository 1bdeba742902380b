package agenthub

import (
	"strings"

	pb "agenthub/agenthubv1"
)

const (
	// Begins the ID of a marker: a HandOver without a position, whose ID has the ID, the method, the name and the key of a call
	// in separate lines. Older SDKs ignore it.
	markerPrefix   = "idle/"
	maxMarkerBytes = 512
	// The method in the marker of a scope whose change OnChange has accepted.
	changedMethod = "changed"
	// The method in the marker of a call whose next failed try or discard excuses no other call.
	keptMethod = "kept"
)

var waitMethods = map[pb.WaitKind]string{
	pb.WaitKind_WAIT_KIND_ASK: "ask", pb.WaitKind_WAIT_KIND_RECEIVE: "receive", pb.WaitKind_WAIT_KIND_SLEEP: "sleep",
	pb.WaitKind_WAIT_KIND_TAKE: "takeInputs",
}

func isMarker(entry *pb.HandOver) bool { return strings.HasPrefix(entry.Id, markerPrefix) }

type recordedCall struct {
	callLabel
	id string
	// The number of its first event.
	number       int
	isConcurrent bool
}

// recordedCalls has the calls of earlier runs and tries. The zero value is empty.
type recordedCalls struct {
	// The IDs of all calls that have any event, including withdrawn and discarded ones.
	known map[string]bool
	// The calls that an unchanged handler makes again, by the IDs of their scope and of the call.
	byScope map[string]callSet
	// The IDs with a marker of keptMethod that has not applied yet.
	kept map[string]bool
	// Oldest first.
	order []*recordedCall
	// Whether there is a step or a marker. Otherwise only the broker knows the sub-tasks.
	showsSubtasks bool
}

func (r *recordedCalls) read(message *pb.StreamEvent, number int) {
	switch event := message.Event.(type) {
	case *pb.StreamEvent_Step:
		step := event.Step
		r.know(step.Id)
		// Other SDKs store generated values in a succeeded step with the flag Subtask.
		r.showsSubtasks = r.showsSubtasks || !step.Subtask || step.Error != nil
		if step.State != pb.StepState_STEP_STATE_DISCARDED && step.RetryAfterMs == nil && !step.Subtask {
			r.add(recordedCall{callLabel{"step", step.Name, step.Key}, step.Id, number, step.Concurrent})
		}
	case *pb.StreamEvent_WaitOpened:
		wait := event.WaitOpened
		r.know(wait.Id)
		if method := waitMethods[wait.Kind]; method != "" {
			r.add(recordedCall{callLabel{method, wait.InputName, ""}, wait.Id, number, wait.Concurrent})
		}
	case *pb.StreamEvent_HandOver:
		var fields [4]string
		copy(fields[:], strings.SplitN(strings.TrimPrefix(event.HandOver.Id, markerPrefix), "\n", len(fields)))
		r.know(fields[0])
		if fields[1] == changedMethod {
			delete(r.byScope, fields[0])
		} else if fields[1] == keptMethod {
			put(&r.kept, fields[0], true)
		} else if fields[1] != "" {
			r.showsSubtasks = true
			r.add(recordedCall{callLabel{fields[1], fields[2], fields[3]}, fields[0], number, false})
		}
	case *pb.StreamEvent_Suspended:
		for _, each := range event.Suspended.Scopes {
			r.know(each.Scope)
		}
	}
}

func (r *recordedCalls) know(id string) {
	for ; id != "" && !r.known[id]; id = outerStepID(id) {
		put(&r.known, id, true)
	}
}

// add also adds the unfinished steps around the call.
func (r *recordedCalls) add(call recordedCall) {
	outer := outerStepID(call.id)
	calls := r.byScope[outer]
	if first := calls[call.id]; first == nil {
		put(&calls, call.id, &call)
		put(&r.byScope, outer, calls)
		r.order = append(r.order, &call)
	} else if call.name != "" {
		first.callLabel, first.isConcurrent = call.callLabel, first.isConcurrent || call.isConcurrent
	}
	if outer != "" {
		r.add(recordedCall{callLabel{method: "step"}, outer, call.number, false})
	}
}

func (r *recordedCalls) find(id string) *recordedCall { return r.byScope[outerStepID(id)][id] }

func (r *recordedCalls) forget(id string) { delete(r.byScope[outerStepID(id)], id) }

func (r *recordedCalls) takeKept(id string) bool {
	defer delete(r.kept, id)
	return r.kept[id]
}

// forgetInside applies to a step whose next try may rightly make other calls.
func (r *recordedCalls) forgetInside(step string) {
	for id := range r.byScope[step] {
		r.forgetInside(id)
	}
	delete(r.byScope, step)
}

// forgetFrom applies to a discarded outcome, on which the later calls of its scope and of those around it may have depended.
// number is that of its event, or 0 without one.
func (r *recordedCalls) forgetFrom(id string, number int) {
	first := len(r.order)
	for number > 0 && first > 0 && r.order[first-1].number >= number {
		first--
	}
	later := r.order[first:]
	r.order = r.order[:first]
	for _, call := range later {
		if outer := outerStepID(call.id); outer == "" || strings.HasPrefix(id, outer+"/") {
			r.forget(call.id)
		} else {
			r.order = append(r.order, call)
		}
	}
}

// mark records a call that has no event of its own yet, unless the journal has it. It needs the lock of the session.
func (c *scopeCall) mark() {
	j, call := c.scope.job, c.name.label()
	if recorded := j.journal.calls.find(c.id); c.callback == nil && (recorded == nil || recorded.name == "") {
		j.writeMarker(c.id, call.method, call.name, call.key)
	}
}

// writeMarker begins no journal, and delays no effect.
func (j *job) writeMarker(fields ...string) {
	marker := &pb.HandOver{Id: truncate(markerPrefix+strings.Join(fields, "\n"), maxMarkerBytes)}
	if fields[1] == keptMethod || outerStepID(fields[0]) != "" {
		j.journal.calls.read(&pb.StreamEvent{Event: &pb.StreamEvent_HandOver{HandOver: marker}}, j.journal.extend().count)
	}
	if !j.output.ended {
		j.recordOutcome(bufferedRecord{entry: marker}, false)
	}
}

// noteForNextTry makes the call due in the next try of a step around it. The event is the journal's last one.
func (c *scopeCall) noteForNextTry(event *pb.StreamEvent) {
	if journal := c.scope.job.journal; c.scope.mayRepeat {
		journal.calls.read(event, journal.count)
	}
}

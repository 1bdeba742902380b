package agenthub

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// journal is the fold of a task's events. A run adds the events that it must see itself: waits, failures, and what the
// next try of a step replays. The zero value is empty.
type journal struct {
	// The number of folded events.
	count int
	// See JournalStart.
	continuesAttempt bool
	// The steps that have succeeded or failed, by ID.
	steps map[string]*recordedStep
	// The failed tries of each step, by ID.
	tries map[string]failedTries
	// The waits that are open or have ended, by ID.
	opened map[string]*recordedWait
	// What the scopes have recorded, by the ID of their step.
	scopes map[string]*recordedScope
	// The number of the last event of each step and wait, by ID.
	numbers map[string]int
	// The answers to the questions of [Suspend], oldest first.
	inputs   []*pb.Input
	received receivedInputs
	reader   readerOutput
	muting   muting
	// The suspensions at which the handler was still working.
	premature []*pb.Suspended
	// The positions at which the handler has awaited only sub-tasks.
	idlePositions map[uint32]bool
	// The number of the last event that shows progress of the handler in an earlier run.
	lastAction int
	calls      recordedCalls
	// Whether a step has a cost.
	hasCost bool
	// The broker's time of the latest step. A worker's clock may differ, so durations end at this time.
	latestAtMs int64
	// The handler has a saved state or answers to [Suspend], with which it may skip the calls of earlier runs.
	hasOwnState bool

	parts resultParts
	// The ID of the last question, which is empty for that of [Suspend].
	lastQuestion string
}

type recordedStep struct {
	*pb.Step
	// Serialized; see serializeResult.
	result []byte
	chunks []*pb.Content
}

type failedTries struct {
	// The tries since the step was last discarded, without the postponed ones, and all its failures.
	count, ever int
	// Nil if count is 0, or after a postponed try.
	last *pb.Step
	// Whether the step has waited for the end of an outage since the discard.
	wasPostponed bool
	// The number of such tries since an inner step last succeeded, and the time of the first one.
	postponed     int
	outageSinceMs int64
	// The time from the first of those tries to the end of the last one's delay.
	outageLasted time.Duration
}

type recordedWait struct {
	*pb.WaitOpened
	// Nil while the wait is open.
	end       *pb.WaitEnded
	endNumber int
	// Keeps the next try of the step around it from repeating its span.
	isTraced bool
}

type recordedScope struct {
	entries []entry
	// The IDs of its steps that have ever failed.
	failed []string
	// The number of the last event of a step or a wait inside the scope.
	last int
	// The ID of the last step that has ended directly in the scope.
	lastStep string
}

// foldJournal reads all events of a task.
func foldJournal(events []*pb.StreamEvent, start *pb.JournalStart) (*journal, error) {
	j := &journal{continuesAttempt: start.ContinuesAttempt}
	var version1 version1Reader
	for _, event := range events {
		j.count++
		implied, isSuspension := version1.read(event, j.count)
		if isSuspension {
			j.muting.suspendBefore(j.count)
		}
		for _, each := range append([]*pb.StreamEvent{event}, implied...) {
			if err := j.apply(each); err != nil {
				return nil, err
			}
		}
	}
	if !start.ContinuesAttempt {
		j.reader.beginAttempt()
		j.muting.beginAttempt()
	}
	return j, nil
}

// apply folds an event with the number j.count.
func (j *journal) apply(message *pb.StreamEvent) error {
	switch message.Event.(type) {
	case *pb.StreamEvent_Step, *pb.StreamEvent_WaitOpened, *pb.StreamEvent_HandOver, *pb.StreamEvent_Suspended:
		j.lastAction = j.count
	}
	j.calls.read(message, j.count)
	switch event := message.Event.(type) {
	case *pb.StreamEvent_Output:
		j.reader.add(event.Output.Step, event.Output)
	case *pb.StreamEvent_OmittedOutput:
		j.count = int(event.OmittedOutput.LastNumber)
		j.reader.addOmitted(event.OmittedOutput)
	case *pb.StreamEvent_Attempt:
		j.reader.beginAttempt()
	case *pb.StreamEvent_Question:
		j.reader.commit()
		j.muting.ask(event.Question)
		j.lastQuestion = event.Question.Step
	case *pb.StreamEvent_Input:
		j.received.add(j.count, message)
		if j.lastQuestion == "" {
			j.inputs = append(j.inputs, event.Input)
		}
	case *pb.StreamEvent_EarlyInput:
		j.received.add(j.count, message)
	case *pb.StreamEvent_StepPart:
		j.parts.add(event.StepPart)
	case *pb.StreamEvent_Step:
		return j.readStep(event.Step)
	case *pb.StreamEvent_HandOver:
		if !isMarker(event.HandOver) {
			j.addEntry(event.HandOver)
		} else if event.HandOver.Id == markerPrefix {
			put(&j.idlePositions, event.HandOver.Position, true)
		}
	case *pb.StreamEvent_WaitOpened:
		j.openWait(event.WaitOpened)
	case *pb.StreamEvent_WaitEnded:
		j.endWait(event.WaitEnded)
		if wait := j.opened[event.WaitEnded.Id]; wait != nil {
			wait.endNumber = j.count
		}
	case *pb.StreamEvent_Suspended:
		j.muting.suspend(event.Suspended, j.count)
		if event.Suspended.QuietMs > 0 {
			j.premature = append(j.premature, event.Suspended)
		}
	}
	return nil
}

// extend counts an event of this run, which the caller adds next.
func (j *journal) extend() *journal {
	j.count++
	return j
}

func (j *journal) readStep(step *pb.Step) error {
	j.hasCost = j.hasCost || step.Cost != nil
	if step.State == pb.StepState_STEP_STATE_DISCARDED {
		j.discard(step.Id)
		if step.RestartsOutput {
			j.muting.restart(step.Id)
		}
		return nil
	}
	if step.State != pb.StepState_STEP_STATE_SUCCEEDED && (step.State != pb.StepState_STEP_STATE_FAILED || step.Error == nil) {
		return &Error{Code: codes.DataLoss, Message: fmt.Sprintf("step %q has the unknown state %d in the journal", step.Name, step.State)}
	}
	result, hasResult := j.parts.take(step)
	chunks, hasChunks := j.reader.chunksOf(step)
	if !hasResult || !hasChunks {
		return &Error{Code: codes.DataLoss, Message: fmt.Sprintf("the journal lacks a part of the result or the output of step %q", step.Name)}
	}
	j.addStep(&recordedStep{Step: step, result: result, chunks: chunks})
	return nil
}

func (j *journal) addStep(step *recordedStep) {
	j.number(step.Id)
	j.latestAtMs = max(j.latestAtMs, step.AtMs)
	if step.Error != nil {
		j.makeOptional(step.Id)
		if (step.RetryAfterMs != nil || step.Error.Final) && !j.calls.takeKept(step.Id) {
			j.calls.forgetInside(step.Id)
		}
		tries := j.tries[step.Id]
		tries.ever++
		if tries.ever == 1 {
			scope := j.scopeAround(step.Id)
			scope.failed = append(scope.failed, step.Id)
		}
		if isPostponed(step.Step) {
			tries = tries.withPostponement(step.AtMs, step.GetRetryAfterMs())
		} else if step.RetryAfterMs != nil {
			tries.count, tries.last = tries.count+1, step.Step
		}
		put(&j.tries, step.Id, tries)
	} else {
		j.endOutagesAround(step.Id)
	}
	if step.RetryAfterMs == nil {
		put(&j.steps, step.Id, step)
		j.scopeAround(step.Id).lastStep = step.Id
	}
}

// remainingDelay returns what remains of the delay after a failed try, as far as the journal shows.
func (j *journal) remainingDelay(failed *pb.Step) time.Duration {
	ms := int64(failed.GetRetryAfterMs())
	if failed.AtMs != 0 {
		ms -= j.latestAtMs - failed.AtMs
	}
	return time.Duration(max(ms, 0)) * time.Millisecond
}

// discard forgets the outcome of a call, so that the call starts again.
func (j *journal) discard(id string) {
	scope, failedAt, isSequential := j.scopeAround(id), 0, false
	if step := j.steps[id]; step != nil {
		failedAt, isSequential = j.numbers[id], !step.Concurrent
	} else if wait := j.opened[id]; wait != nil && wait.end != nil {
		failedAt, isSequential = j.numbers[id], !wait.Concurrent
	}
	isKept := j.calls.takeKept(id)
	if !isKept {
		j.calls.forgetFrom(id, failedAt)
	}
	// A failed sub-task may be replaced. One whose request has timed out is still running.
	if step := j.steps[id]; j.opened[id] != nil || (step != nil && step.Subtask && len(step.result) > 0) {
		j.calls.forget(id)
	}
	if at := slices.IndexFunc(scope.entries, func(each entry) bool { return each.Id == id }); at >= 0 && !isKept {
		j.calls.forgetFrom(id, scope.entries[at].number)
	}
	scope.entries = withoutDiscarded(scope.entries, id, failedAt, isSequential)
	delete(j.steps, id)
	delete(j.opened, id)
	put(&j.tries, id, failedTries{ever: j.tries[id].ever})
	j.number(id)
}

func (j *journal) addEntry(message *pb.HandOver) {
	scope := j.scopeAround(message.Id)
	scope.entries = append(scope.entries, entry{HandOver: message, number: j.count, position: int(message.Position)})
}

func (j *journal) openWait(wait *pb.WaitOpened) {
	j.number(wait.Id)
	put(&j.opened, wait.Id, &recordedWait{WaitOpened: wait})
}

func (j *journal) endWait(end *pb.WaitEnded) {
	switch wait := j.opened[end.Id]; {
	case wait == nil:
	case end.End == pb.WaitEnd_WAIT_END_WITHDRAWN:
		j.received.giveBack(wait.InputName, wait.end.GetInputNumbers())
		delete(j.opened, end.Id)
		j.calls.forget(end.Id)
	case wait.end == nil:
		j.received.take(wait.InputName, end.InputNumbers)
		wait.end, j.numbers[end.Id] = end, j.count
	}
}

// number notes that the last event belongs to a step or a wait.
func (j *journal) number(id string) {
	put(&j.numbers, id, j.count)
	for ; id != ""; id = outerStepID(id) {
		j.scopeAround(id).last = j.count
	}
}

func (j *journal) scopeAround(id string) *recordedScope {
	outer := outerStepID(id)
	if j.scopes[outer] == nil {
		put(&j.scopes, outer, &recordedScope{})
	}
	return j.scopes[outer]
}

// has reports whether the outcome of a step or a wait is recorded.
func (j *journal) has(id string) bool {
	return j.steps[id] != nil || (j.opened[id] != nil && j.opened[id].end != nil)
}

// makeOptional applies to the entries so far of a scope whose next execution may make other calls.
func (j *journal) makeOptional(id string) {
	if scope := j.scopes[id]; scope != nil {
		for i := range scope.entries {
			scope.entries[i].isOptional = true
		}
	}
}

// causesOf returns the IDs of the failed steps, at any depth, that a failed step has ended with or has quoted in its error.
func (j *journal) causesOf(id string) (ids []string) {
	step, scope := j.steps[id], j.scopes[id]
	if step == nil || scope == nil {
		return nil
	}
	last := ""
	for _, each := range scope.failed {
		if inner := j.steps[each]; inner != nil && inner.Error != nil {
			last = each
			if !j.isFollowed(each) || strings.Contains(step.Error.GetMessage(), inner.Error.Message) {
				ids = append(append(ids, each), j.causesOf(each)...)
			}
		}
	}
	if ids == nil && last != "" {
		return append([]string{last}, j.causesOf(last)...)
	}
	return ids
}

// isFollowed reports whether another step of the same body has ended after this inner step.
func (j *journal) isFollowed(id string) bool { return j.scopeAround(id).lastStep != id }

// outerStepID returns the ID of the enclosing step, which is empty for a step of the handler.
func outerStepID(id string) string { return id[:max(strings.LastIndexByte(id, '/'), 0)] }

// put creates a map at its first use, so that a task without steps allocates none.
func put[M ~map[K]V, K comparable, V any](into *M, key K, value V) {
	if *into == nil {
		*into = M{}
	}
	(*into)[key] = value
}

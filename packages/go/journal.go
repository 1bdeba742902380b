package agenthub

import (
	"fmt"
	"maps"
	"strings"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// journal is what earlier runs of a handler have done. It does not change during a run. The zero value is empty.
type journal struct {
	// The steps that have succeeded or failed, by ID.
	steps map[string]*recordedStep
	// The waits that have ended, by ID, with their input. A sleep has none.
	waits map[string]*pb.Input
	// The IDs of the steps of which readers keep a chunk.
	visible map[string]bool
	// The answers to the questions of [Suspend], oldest first.
	inputs []*pb.Input
	// The number of the last event of each step and wait, by ID.
	numbers map[string]int
	// The event number of the wait up to which readers have the handler's own output. 0 if no output may be dropped.
	target int
	// The ID in the last event of a step or a wait.
	lastID string
	// Whether a step has a cost.
	hasCost bool
}

type recordedStep struct {
	// Serialized; see serializeResult.
	result []byte
	// Nil if the step has succeeded.
	failure *pb.StepError
	chunks  []*pb.Content
}

// has reports whether a step or a wait is recorded.
func (j *journal) has(id string) bool {
	_, hasWaited := j.waits[id]
	return hasWaited || j.steps[id] != nil
}

// continuesAfter reports whether a step or a wait is recorded, and an earlier run has continued with another one.
func (j *journal) continuesAfter(id string) bool { return j.has(id) && id != j.lastID }

// precedesTarget reports whether readers have the handler's own output that follows a step or a wait.
func (j *journal) precedesTarget(id string) bool { return j.has(id) && j.numbers[id] < j.target }

// foldJournal reads all events of a task. continuesAttempt is that of [pb.JournalStart].
func foldJournal(events []*pb.StreamEvent, continuesAttempt bool) (journal, error) {
	j := journal{steps: map[string]*recordedStep{}, waits: map[string]*pb.Input{}, visible: map[string]bool{}, numbers: map[string]int{}}
	parts := resultParts{}
	// By ID: the chunks of a step and of the steps inside it, and whether it has one after the last question and attempt.
	chunks, tentative := map[string][]*pb.Content{}, map[string]bool{}
	var lastQuestion, lastWait string
	for i, event := range events {
		switch event := event.Event.(type) {
		case *pb.StreamEvent_Output:
			for id := event.Output.Step; id != ""; id = outerStepID(id) {
				chunks[id], tentative[id] = append(chunks[id], event.Output), true
			}
		case *pb.StreamEvent_Attempt:
			clear(tentative)
		case *pb.StreamEvent_Question:
			maps.Copy(j.visible, tentative)
			clear(tentative)
			lastQuestion, lastWait = event.Question.Step, event.Question.Step
			j.lastID = lastQuestion
			delete(j.waits, lastQuestion)
			if lastQuestion != "" {
				j.numbers[lastQuestion] = i + 1
			}
		case *pb.StreamEvent_Input:
			if lastQuestion == "" {
				j.inputs = append(j.inputs, event.Input)
			} else {
				j.waits[lastQuestion] = event.Input
			}
		case *pb.StreamEvent_Wait:
			lastWait, j.lastID = event.Wait.Step, event.Wait.Step
			j.waits[lastWait], j.numbers[lastWait] = nil, i+1
			if number := int(event.Wait.InputNumber); number > 0 && number <= len(events) {
				j.waits[lastWait] = events[number-1].GetEarlyInput()
			}
		case *pb.StreamEvent_StepPart:
			parts.add(event.StepPart)
		case *pb.StreamEvent_Step:
			j.numbers[event.Step.Id], j.lastID = i+1, event.Step.Id
			if err := j.record(event.Step, parts, chunks[event.Step.Id]); err != nil {
				return journal{}, err
			}
		}
	}
	j.target = j.numbers[lastQuestion]
	if continuesAttempt {
		maps.Copy(j.visible, tentative)
		j.target = j.numbers[lastWait]
	}
	return j, nil
}

// record applies the event of a step. chunks are those of all its executions so far.
func (j *journal) record(step *pb.Step, parts resultParts, chunks []*pb.Content) error {
	j.hasCost = j.hasCost || step.Cost != nil
	if step.State != pb.StepState_STEP_STATE_SUCCEEDED && step.State != pb.StepState_STEP_STATE_FAILED {
		delete(j.steps, step.Id)
		delete(j.waits, step.Id)
		return nil
	}
	result, isComplete := parts.take(step)
	if !isComplete || int(step.ChunkCount) > len(chunks) {
		return &Error{Code: codes.DataLoss, Message: fmt.Sprintf("the journal lacks a part of the result or the output of step %q", step.Name)}
	}
	j.steps[step.Id] = &recordedStep{result: result, failure: step.Error, chunks: chunks[len(chunks)-int(step.ChunkCount):]}
	return nil
}

// outerStepID returns the ID of the enclosing step, which is empty for a step of the handler.
func outerStepID(id string) string { return id[:max(strings.LastIndexByte(id, '/'), 0)] }

// resultParts collects the beginnings of large results, by the ID of their step.
type resultParts map[string][]byte

func (p resultParts) add(part *pb.StepPart) {
	if part.Offset == 0 {
		delete(p, part.Step)
	}
	p[part.Step] = append(p[part.Step], part.Result...)
}

// take returns the serialized result of a step, and whether it is complete.
func (p resultParts) take(step *pb.Step) ([]byte, bool) {
	result := step.Result
	// Otherwise the parts are from an execution that was cut off.
	if len(result) != int(step.ResultBytes) {
		result = append(p[step.Id], result...)
	}
	delete(p, step.Id)
	return result, len(result) == int(step.ResultBytes)
}

package agenthub

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"
)

const refundJSON = `{"name":"refund","arguments":"40"}`

var refundCall = toolCall{"refund", toolArguments{"40", "40"}, refundJSON}

func TestResponseSurvivesAsAPayloadAndAsAResult(t *testing.T) {
	r := newTrial(t)
	startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		var input struct{ Calls []toolCall }
		if err := task.Decode(&input); err != nil || task.Parent != nil {
			return input.Calls, err
		}
		return task.Request(ctx, TaskInput{To: r.name, Payload: input}, nil)
	}, nil)
	result := mustRequest(t, r.client, TaskInput{To: r.name, Payload: map[string]any{"Calls": []any{&refundCall}}})
	if got := string(result.Payload); got != "["+refundJSON+"]" {
		t.Error(got)
	}
}

func TestResponseKeepsTheIDsOfSubtasksAndQuestionsInOldJournals(t *testing.T) {
	r := newTrial(t)
	released, _ := json.Marshal(refundCall)
	var subtasks, questions, upgradedRuns atomic.Int32
	var isUpgraded atomic.Bool
	startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		if task.Parent != nil {
			return subtasks.Add(1), nil
		}
		var value any = json.RawMessage(released)
		if isUpgraded.Load() {
			value = refundCall
			upgradedRuns.Add(1)
		}
		if _, err := task.Request(ctx, TaskInput{To: r.name, Payload: value}, nil); err != nil {
			return nil, err
		}
		if _, err := Ask[int](ctx, task, value, nil); err != nil {
			return nil, err
		}
		isUpgraded.Store(true)
		return nil, rerun(ctx, task, 1)
	}, nil)
	answer := func(context.Context, Question) (any, error) { return questions.Add(1), nil }
	_, err := r.client.RequestWithOptions(t.Context(), TaskInput{To: r.name}, RequestOptions{OnQuestion: answer})
	if err != nil || subtasks.Load() != 1 || questions.Load() != 1 || upgradedRuns.Load() == 0 {
		t.Errorf("%d sub-tasks, %d questions, %d upgraded runs: %v", subtasks.Load(), questions.Load(), upgradedRuns.Load(), err)
	}
}

// PlainResponse has no union. It is exported, as an embedded response of a client is.
type PlainResponse struct{ Text, Refusal, raw string }

func (r PlainResponse) RawJSON() string { return r.raw }

func (r *PlainResponse) UnmarshalJSON(data []byte) error {
	type fields PlainResponse
	r.raw = string(data)
	return json.Unmarshal(data, (*fields)(r))
}

func TestReadableResponseKeepsItsZeroFieldsInAPayload(t *testing.T) {
	response := PlainResponse{Text: "a", raw: `{"Text":"a"}`}
	type scored struct {
		PlainResponse
		Score int
	}
	got, _, err := encode("payload", []any{response, scored{response, 1}})
	if string(got) != `[{"Text":"a","Refusal":""},{"Text":"a","Refusal":"","Score":1}]` {
		t.Errorf("got %s, %v", got, err)
	}
	expectRoundTrip(t, response, response)
}

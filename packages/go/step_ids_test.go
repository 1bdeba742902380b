package agenthub

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"testing"

	pb "agenthub/agenthubv1"
)

func TestStepIDsMatchThoseOfTheOtherSDKs(t *testing.T) {
	type call struct {
		Call, Name, Key, ID, To, Type, Payload string
		Question                               struct{ Text, JSON, Hex *string }
	}
	type ids struct {
		Scopes, Subtasks, Cleanups []struct {
			Outer, Step string
			Calls       []call
		}
		Task struct {
			Mailbox, TaskID string
			AcceptedAtMs    int64
		}
		IdempotencyKeys []struct{ Step, Namespace, Key string }
		Retries         []struct {
			Step, ID string
			Failures int
		}
	}
	var vectors struct {
		ids
		Version2 ids
	}
	text, err := os.ReadFile("../../test/conformance/sdk/step-ids.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil || len(vectors.Scopes) == 0 || len(vectors.Version2.Scopes) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	nameOf := func(c call) stepName {
		switch question := c.Question; {
		case question.Text != nil:
			return nameOfAsk(&pb.Content{Value: &pb.Content_Text{Text: *question.Text}})
		case question.JSON != nil:
			return nameOfAsk(&pb.Content{Value: &pb.Content_Json{Json: *question.JSON}})
		case question.Hex != nil:
			data, _ := hex.DecodeString(*question.Hex)
			return nameOfAsk(&pb.Content{Value: &pb.Content_Data{Data: data}})
		}
		return map[string]stepName{
			"step": nameOfStep(c.Name, c.Key), "sleep": nameOfSleep(c.Key), "receive": nameOfReceive(c.Name),
			"take": nameOfTake(c.Name), "request": nameOfRequest(c.Name), "publish": nameOfPublish(c.Name),
		}[c.Call]
	}
	for _, scope := range append(vectors.Scopes, vectors.Version2.Scopes...) {
		var ids stepIDs
		for _, each := range scope.Calls {
			if got, err := ids.next(scope.Outer, nameOf(each)); got != each.ID {
				t.Errorf("%+v: got %s, %v", each, got, err)
			}
		}
	}

	task := &pb.Task{To: vectors.Task.Mailbox, Id: vectors.Task.TaskID}
	delivery := &pb.Delivery{Task: task, AcceptedAtMs: vectors.Task.AcceptedAtMs}
	for _, scope := range vectors.Subtasks {
		ids := childIDs{step: scope.Step}
		for _, each := range scope.Calls {
			if got := ids.next(delivery, &pb.Task{To: each.To, Type: each.Type, Payload: []byte(each.Payload)}, each.Key); got != each.ID {
				t.Errorf("%+v: got %s", each, got)
			}
		}
	}
	for _, scope := range vectors.Version2.Cleanups {
		ids := childIDs{step: scope.Step}
		for _, each := range scope.Calls {
			if got := ids.nextCleanup(delivery, &pb.Task{To: each.To, Type: each.Type, Payload: []byte(each.Payload)}, each.Key); got != each.ID {
				t.Errorf("%+v: got %s", each, got)
			}
		}
	}
	for _, each := range vectors.Version2.Retries {
		if got := retryWaitID(each.Step, each.Failures); got != each.ID {
			t.Errorf("%+v: got %s", each, got)
		}
	}
	replayed := &pb.Delivery{AcceptedAtMs: delivery.AcceptedAtMs + 1, Task: &pb.Task{
		To: task.To, Id: task.Id, Continuation: &pb.Continuation{FirstAcceptedAtMs: delivery.AcceptedAtMs},
	}}
	for _, each := range append(vectors.IdempotencyKeys, vectors.Version2.IdempotencyKeys...) {
		got, again := idempotencyKeyOf(delivery, each.Step, each.Namespace), idempotencyKeyOf(replayed, each.Step, each.Namespace)
		if got != each.Key || again != got {
			t.Errorf("%+v: got %s, and %s after a replay", each, got, again)
		}
	}
}

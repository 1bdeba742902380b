package agenthub

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	pb "agenthub/agenthubv1"
)

func TestAnswerIsDecodedAsTheBrokerHasCheckedIt(t *testing.T) {
	schema := []byte(`{"properties":{"euros":{"maximum":100}}}`)
	for text, fits := range map[string]bool{
		`{"euros":5,"pair":[1,2],"tags":{"a":1,"A":2}}`: true,
		`{"euros":5,"EUROS":9000}`:                      false,
		`{"Euros":9000}`:                                false,
		`{"pair":[1,2],"PAIR":[3,4]}`:                   false,
		`{"pair":[1,2,3]}`:                              false,
	} {
		var refund struct {
			Euros int
			Pair  [2]int
			Tags  map[string]int
		}
		if err := decodeChecked(&pb.Content{Value: &pb.Content_Json{Json: text}}, schema, &refund); (err == nil) != fits {
			t.Error(text, err)
		}
	}
}

func TestEarlyInputIsCheckedAndDecodedByTheSchema(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		if _, err := Ask[string](ctx, task, "Ready?", nil); err != nil {
			return nil, err
		}
		approved, err := Receive[any](ctx, task, "approval", &AskOptions{Schema: []byte(`{"type":"boolean"}`)})
		return []any{approved}, err
	})
	r.until(EventQuestion)
	r.send("approval", "do not pay")
	r.send("approval", "false")
	r.send("", "yes")
	r.expect("[false]", "input")
}

func TestWrongSchemaFailsTheTaskWithItsReason(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		return Ask[int](ctx, task, "How much?", &AskOptions{Schema: []byte(`{"maximun":5}`)})
	})
	if end, _ := r.until(EventEnd); !strings.Contains(end.Result.Error, "did you mean maximum?") {
		t.Error(end.Result.Error)
	}
}

func TestWrongSchemaIsReturnedToTheHandler(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		var named []bool
		for _, part := range []string{`{"type":"bool"}`, `{"tpye":"string"}`, `{"anyOf":[{"maximum":"1"}]}`} {
			_, err := Ask[any](ctx, task, part, &AskOptions{Schema: []byte(`{"properties":{"a":` + part + `}}`)})
			named = append(named, err != nil && strings.Contains(err.Error(), "#/properties/a/"))
		}
		return named, nil
	})
	r.expect("[true,true,true]")
}

func TestInputThatOnlyTheTypeRefusesWarnsWithoutItsValue(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		address, err := Receive[netip.Addr](ctx, task, "address", nil)
		return address.String(), err
	})
	r.until(EventQuestion)
	r.send("address", "secret")
	r.send("address", "::1")
	r.expect("::1", "input")
	info, err := r.client.GetTask(t.Context(), r.name, "task", &GetTaskOptions{IncludeHistory: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, each := range info.ReplayWarnings() {
		if text := each.Message; !strings.Contains(text, "from loopback") || !strings.Contains(text, "netip.Addr") || strings.Contains(text, "secret") {
			t.Error(text)
		}
	}
}

package agenthub

import (
	"context"
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

func expectRoundTrip[T any](t *testing.T, value, want T) {
	t.Helper()
	got, err := Step(t.Context(), &Task{}, "value", func(context.Context) (T, error) { return value, nil }, nil)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%#v became %#v, %v", value, got, err)
	}
}

func TestStepReturnsItsResultAsALaterRunDecodesIt(t *testing.T) {
	type plan struct {
		Euros  int
		secret string
	}
	type colour string
	image := Content{[]byte{0xff}, "image/png"}
	expectRoundTrip(t, plan{Euros: 40}, plan{Euros: 40})
	type dated struct {
		At   time.Time
		Tags *[]string `json:",omitempty"`
	}
	expectRoundTrip(t, dated{Tags: new([]string)}, dated{})
	expectRoundTrip[*plan](t, nil, nil)
	expectRoundTrip(t, `"quoted"`, `"quoted"`)
	expectRoundTrip[colour](t, "red", "red")
	expectRoundTrip(t, []byte{0xff}, []byte{0xff})
	expectRoundTrip(t, "cut \xf0\x9f", "cut \xf0\x9f")
	expectRoundTrip[any](t, "cut \xf0", "cut \xf0")
	expectRoundTrip(t, []string{"cut \xf0"}, []string{"cut \uFFFD"})
	expectRoundTrip(t, image, image)
	expectRoundTrip(t, &image, &image)
	expectRoundTrip[*Content](t, nil, nil)
	expectRoundTrip(t, int64(1<<60+1), int64(1<<60+1))
	expectRoundTrip(t, struct{}{}, struct{}{})
	expectRoundTrip[any](t, nil, nil)
	expectRoundTrip[any](t, "1", "1")
	expectRoundTrip[any](t, []byte("1"), []byte("1"))
	expectRoundTrip[any](t, plan{Euros: 40}, map[string]any{"Euros": 40.0})
}

// expectAnswer expects a refusal if want is empty.
func expectAnswer[T any](t *testing.T, answer any, want ...T) {
	t.Helper()
	content, _ := encodeContent("answer", answer)
	var got T
	if err := decodeAnswer(content, &got); (err == nil) != (len(want) > 0) || (err == nil && !reflect.DeepEqual(got, want[0])) {
		t.Errorf("%#v became %#v, %v", answer, got, err)
	}
}

func TestAnswerIsDecodedIntoItsType(t *testing.T) {
	expectAnswer(t, true, true)
	expectAnswer(t, "true", true)
	expectAnswer(t, "true", "true")
	expectAnswer[any](t, "true", "true")
	expectAnswer(t, "10.0.0.1", netip.MustParseAddr("10.0.0.1"))
	expectAnswer(t, `{"a": 1}`, map[string]int{"a": 1})
	expectAnswer[*bool](t, nil, nil)
	expectAnswer[any](t, nil, nil)
	expectAnswer[bool](t, "yes")
	expectAnswer[bool](t, nil)
	expectAnswer[bool](t, "null")
	expectAnswer(t, "null", "null")
	expectAnswer[int](t, 1.5)
}

func TestSchemaDescribesTheTypeOfAnAnswer(t *testing.T) {
	type embedded struct{ Urgent bool }
	type form struct {
		Reason string `json:"reason"`
		Euros  uint   `json:"euros,omitempty"`
		embedded
		Next    *form
		Quoted  int `json:",string"`
		Ignored int `json:"-"`
	}
	for kind, want := range map[reflect.Type]string{
		reflect.TypeFor[bool]():             `{"type":"boolean"}`,
		reflect.TypeFor[*float64]():         `{"type":["number","null"]}`,
		reflect.TypeFor[netip.Addr]():       `{"type":"string"}`,
		reflect.TypeFor[map[string][]int](): `{"type":"object","additionalProperties":{"type":"array","items":{"type":"integer"}}}`,
		reflect.TypeFor[form](): `{"type":"object","properties":{"reason":{"type":"string"},"euros":{"type":"integer","minimum":0},` +
			`"Urgent":{"type":"boolean"},"Next":{},"Quoted":{}},"required":["reason","Urgent","Quoted"]}`,
		reflect.TypeFor[any](): "", reflect.TypeFor[Content](): "", reflect.TypeFor[[]byte](): "",
		reflect.TypeFor[json.RawMessage](): "", reflect.TypeFor[time.Time](): "",
	} {
		if got := string(schemaOf(kind)); got != want {
			t.Errorf("%s: got %s", kind, got)
		}
	}
}

func TestInvalidStepsAndWaitsAreRefusedWithTheCause(t *testing.T) {
	ctx, task, long := t.Context(), &Task{}, strings.Repeat("x", maxNameBytes+1)
	step := func(name string, value any, options *StepOptions) error {
		return errorOf(Step(ctx, task, name, func(context.Context) (any, error) { return value, nil }, options))
	}
	for cause, err := range map[string]error{
		"name of a step is empty":      step("", nil, nil),
		"name of a step has 257 bytes": step(long, nil, nil),
		"Key is not UTF-8":             step("a", nil, &StepOptions{Key: "\xff"}),
		"Cost must be":                 step("a", nil, &StepOptions{Cost: -1}),
		`step "a" can't be stored`:     step("a", make(chan int), nil),
		"name of an input is empty":    errorOf(Receive[any](ctx, task, "", nil)),
		"question is not UTF-8":        errorOf(Ask[any](ctx, task, Content{[]byte("\xff"), plainText}, nil)),
		"Schema must be a JSON object": errorOf(Ask[any](ctx, task, "?", &AskOptions{Schema: json.RawMessage("null")})),
		"Timeout may be at most":       errorOf(Ask[any](ctx, task, "?", &AskOptions{Timeout: maxWait + 1})),
		"a sleep may be at most":       task.Sleep(ctx, maxWait+1, nil),
	} {
		if err == nil || !strings.Contains(err.Error(), cause) || classify(err).kind != kindPermanent {
			t.Errorf("%s: %v", cause, err)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

func throughStep[T any](t *testing.T, value T) T {
	t.Helper()
	got, err := Step(t.Context(), &Task{}, "value", func(context.Context) (T, error) { return value, nil }, nil)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestStepKeepsTheOneofsOfProtobufMessages(t *testing.T) {
	wait := &pb.WaitOpened{Id: "a", DurationMs: proto.Uint64(1<<60 + 1), Question: &pb.Content{Value: &pb.Content_Json{}}}
	write := &pb.Write{Entries: []*pb.JournalEntry{{Entry: &pb.JournalEntry_OpenWait{OpenWait: wait}}, {}}}
	type wrapper struct {
		*pb.Content
		Writes map[int]*pb.Write
	}
	got := throughStep(t, wrapper{wait.Question, map[int]*pb.Write{7: write, 8: nil}})
	if !proto.Equal(throughStep(t, write), write) || !proto.Equal(got.Writes[7], write) || !proto.Equal(got.Content, wait.Question) || got.Writes[8] != nil {
		t.Errorf("got %v and %v", got.Content, got.Writes)
	}
	if err := decode("payload", []byte(`{"Value":{"Other":1}}`), jsonText, &pb.Content{}); err == nil {
		t.Error("an unknown case was accepted")
	}
}

// toolCall and toolArguments have the shape of the responses of OpenAI's and Anthropic's clients.
type (
	toolCall struct {
		Name      string        `json:"name"`
		Arguments toolArguments `json:"arguments"`
		raw       string
	}
	toolArguments struct {
		OfString string `json:",inline"`
		OfAny    any    `json:",inline"`
	}
)

func (c toolCall) RawJSON() string { return c.raw }

func (c *toolCall) UnmarshalJSON(data []byte) error {
	type fields toolCall
	c.raw = string(data)
	return json.Unmarshal(data, (*fields)(c))
}

func (a *toolArguments) UnmarshalJSON(data []byte) error {
	_ = json.Unmarshal(data, &a.OfString)
	return json.Unmarshal(data, &a.OfAny)
}

func TestStepKeepsAResponseWithItsRawJSONAndItsChanges(t *testing.T) {
	var call toolCall
	if err := json.Unmarshal([]byte(`{"name":"refund","arguments":"<40>","unknown":1}`), &call); err != nil {
		t.Fatal(err)
	}
	nested := map[string]struct{ Calls []*toolCall }{"a": {[]*toolCall{&call, nil}}, "b": {}}
	expectRoundTrip(t, call, call)
	expectRoundTrip(t, nested, nested)
	redacted := call
	call.Name, redacted.Arguments.OfString = "", ""
	for want, changed := range map[string]toolCall{
		`{"arguments":"<40>","name":"","unknown":1}`:   call,
		`{"arguments":"","name":"refund","unknown":1}`: redacted,
		`{"arguments":"accumulated"}`:                  {Arguments: toolArguments{OfString: "accumulated"}},
	} {
		if got := throughStep(t, changed).raw; got != want {
			t.Errorf("got %s instead of %s", got, want)
		}
	}
}

func expectRefusedType[T any](t *testing.T, cause string) {
	t.Helper()
	_, err := Step(t.Context(), &Task{}, "value", func(context.Context) (none T, _ error) { t.Error("the body has run"); return }, nil)
	if err == nil || !strings.Contains(err.Error(), cause) || classify(err).kind != kindPermanent {
		t.Errorf("%s: %v", cause, err)
	}
}

func TestStepRefusesAnUnusableTypeBeforeItsBodyRuns(t *testing.T) {
	expectRefusedType[proto.Message](t, "return a concrete type")
	expectRefusedType[*struct{ Done func() }](t, "result.Done is a func()")
	expectRoundTrip[error](t, nil, nil)
}

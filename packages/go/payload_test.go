package agenthub

import (
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

type (
	object = map[string]any
	named  struct{ Name string }
	titled struct{ Name string }
	node   struct{ Next *node }
	// caseless is a map key that loses its case.
	caseless struct{ text string }
	// optional is omitted unless it is set.
	optional struct{ note string }
)

func (c caseless) MarshalText() ([]byte, error) { return []byte(strings.ToLower(c.text)), nil }
func (optional) IsZero() bool                   { return true }

// replacementJSON is what encoding/json writes for an invalid byte. Before Go 1.27, it escapes that character.
func replacementJSON() string {
	text, _ := json.Marshal("\xff")
	return strings.Trim(string(text), `"`)
}

func TestValuesThatJSONWouldChangeAreRefusedWithTheirPath(t *testing.T) {
	ring, self := &node{}, object{}
	ring.Next, self["self"] = ring, self
	for want, value := range map[string]any{
		"payload.items[2].score is NaN":           object{"items": []any{1, 2, object{"score": math.NaN()}}},
		"payload[1] is +Inf":                      []float32{0, float32(math.Inf(1))},
		`payload["a b"][0] is not UTF-8`:          object{"a b": []string{"caf\xe9"}},
		`payload["7"] is not UTF-8`:               map[int]string{7: "\xff"},
		"payload.Name is not UTF-8":               struct{ *named }{&named{"\xff"}},
		"payload.word is not UTF-8":               object{"word": rawText("\xff")},
		"payload has a key that is not UTF-8":     object{"\xff": 1},
		"payload has several keys":                map[caseless]int{{"A"}: 1, {"a"}: 2},
		"payload.weights is a map[[2]int]int":     object{"weights": map[[2]int]int{{0, 5}: 1}},
		"payload.done is a chan int":              object{"done": make(chan int)},
		"payload.Next is a circular reference":    ring,
		"payload.self is a circular reference":    self,
		"payload.cause is an error":               object{"cause": errors.New("lost")},
		"payload.sum is a big.Int":                object{"sum": *big.NewInt(1)},
		"payload.raw is not JSON-serializable":    object{"raw": json.RawMessage("{")},
		"payload.n is not JSON-serializable":      object{"n": json.Number("one")},
		"payload[0].score is an unexported field": []struct{ rank, score int }{{0, 2}},
		"payload.Name is the name of several fields": struct {
			named
			titled
		}{named{"a"}, titled{"b"}},
		"payload.text is not UTF-8": struct {
			Body string `json:"text,omitempty"`
		}{"\xff"},
	} {
		if _, _, err := encode("payload", value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// rawText is encoded as its bytes.
type rawText []byte

func (r rawText) MarshalText() ([]byte, error) { return r, nil }

func TestValuesWithoutLossAreEncodedLikeJSONMarshal(t *testing.T) {
	locked := &struct {
		mu    sync.Mutex
		Count int
	}{Count: 1}
	locked.mu.Lock()
	message := &pb.Repeat{Cron: "* * * * *"}
	proto.Size(message)
	shared := &named{"twice"}
	for name, value := range map[string]any{
		"time, address and enum": object{"at": time.Unix(0, 0), "ip": netip.IPv6Loopback(), "level": slog.LevelWarn},
		"big numbers":            []any{uint64(math.MaxUint64), new(big.Int).Lsh(big.NewInt(1), 100)},
		"addressable big number": &struct{ Sum big.Int }{*big.NewInt(1)},
		"bytes":                  object{"image": []byte{0xff}},
		"replacement character":  []string{"\uFFFD"},
		"integer and text keys":  []any{map[int]int{1: 1}, map[caseless]int{{"A"}: 1, {"b"}: 2}},
		"nil values":             []any{nil, (*named)(nil), (*time.Time)(nil), object(nil), struct{ *named }{}},
		"shared pointer":         []*named{shared, shared},
		"empty unexported field": struct{ score int }{},
		"private field":          struct{ Rank, cache int }{1, 2},
		"unexported callback":    struct{ done func() }{func() {}},
		"lock":                   locked,
		"protobuf message":       message,
		"ignored fields": struct {
			Raw   string `json:"-"`
			cache int    `json:"-"`
		}{"\xff", 1},
		"omitted field": struct {
			Note optional `json:",omitzero"`
		}{optional{"unset"}},
		"hidden field": struct {
			named
			Name string
		}{named{"\xff"}, "outer"},
	} {
		want, err := json.Marshal(value)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, _, err := encode("payload", value); err != nil || string(got) != string(want) {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, want)
		}
	}
}

func TestRandomValuesArriveUnchangedOrAreRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	texts := []string{"", "a", "é", "\U0001F600", `\ud800`, "\uFFFD", "\u2028", "\x00", "1234567890123456789", "\xed\xa0\x80"}
	leaves := []any{nil, true, 0.1, -3.0, 1e300, float64(1 << 53), json.Number("9007199254740993"), math.NaN()}
	var generate func(depth int) any
	generate = func(depth int) any {
		switch kind := random.IntN(min(2+2*depth, 4)); kind {
		case 0:
			return leaves[random.IntN(len(leaves))]
		case 1:
			return texts[random.IntN(len(texts))]
		case 2:
			return []any{generate(depth - 1), generate(depth - 1)}
		default:
			return object{texts[random.IntN(len(texts))]: generate(depth - 1), "b": generate(depth - 1)}
		}
	}
	arrived := 0
	for range 500 {
		value := []any{generate(3)}
		payload, contentType, err := encode("payload", value)
		if err != nil {
			continue
		}
		arrived++
		var got any
		if err := decode("payload", payload, contentType, &got); err != nil || !reflect.DeepEqual(got, value) {
			t.Errorf("%#v became %#v, %v", value, got, err)
		}
	}
	if arrived < 100 || arrived == 500 {
		t.Errorf("%d of 500 values arrived", arrived)
	}
}

func TestDecodeRefusesStringsThatAreNotUnicode(t *testing.T) {
	for payload, want := range map[string]string{
		`{"a": [{}, "\ud83d\ude00", "\ud83d"]}`: "result.a[2] has invalid UTF-8 or a lone surrogate",
		`["\uDE00\uD83D"]`:                      "result[0] has invalid",
		"{\"name\": \"caf\xe9\"}":               "result.name has invalid",
		`{"a": {"\udc00": 1}}`:                  "result.a has a key",
	} {
		result := Result{Payload: []byte(payload)}
		if err := result.Decode(new(any)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		var raw json.RawMessage
		if err := result.Decode(&raw); err != nil || string(raw) != payload {
			t.Errorf("got %s, %v, want %s", raw, err, payload)
		}
	}
}

func TestTextIsDecodedIntoAnyStringAsItIs(t *testing.T) {
	type city string
	for _, text := range []string{"42", "null", `"quoted"`, "Book Rome"} {
		var named city
		var optional *string
		err := errors.Join(decode("payload", []byte(text), plainText, &named), decode("payload", []byte(text), plainText, &optional))
		if err != nil || string(named) != text || optional == nil || *optional != text {
			t.Errorf("%s became %q and %v: %v", text, named, optional, err)
		}
	}
}

func TestDecodeKeepsLongIntegersInInterfaceValues(t *testing.T) {
	type record struct {
		ID     int64
		Number json.Number
		Extra  any
		More   map[string][]any
	}
	var got record
	payload := `{"ID": 9007199254740993, "Number": 1, "Extra": 2, "More": {"a": [9007199254740993, 0.5]}}`
	want := record{9007199254740993, "1", 2.0, map[string][]any{"a": {json.Number("9007199254740993"), 0.5}}}
	if err := (&Task{Payload: []byte(payload)}).Decode(&got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v", got, err)
	}
}

func TestInvalidUTF8InNamesAndHeadersIsRefusedWithItsField(t *testing.T) {
	for want, task := range map[string]TaskInput{
		"ID is not UTF-8":              {ID: "\xff"},
		"Headers.tenant is not UTF-8":  {Headers: map[string]string{"tenant": "\xff"}},
		`Headers["\xff"] is not UTF-8`: {Headers: map[string]string{"\xff": ""}},
	} {
		if _, err := task.message(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

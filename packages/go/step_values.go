package agenthub

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// The media type under which a step stores a string that is not UTF-8, such as one that was cut inside a character.
const rawStringType = "text/plain; charset=unknown-8bit"

// uploadedResult is what a step has read from its [Upload]. It is stored as bytes, whatever its media type is.
type uploadedResult Content

// stepResultBytes returns the size limit of a step's result. The caller holds s.mu.
func (s *session) stepResultBytes() int {
	return max(s.taskBytes(), int(min(s.limits.GetPayloadBytes(), math.MaxInt32)))
}

// serializeResult returns the stored form of a step's result, which is empty for no value.
func serializeResult(value any) ([]byte, error) {
	switch result := value.(type) {
	case nil:
		return nil, nil
	case *loss:
		return nil, fmt.Errorf("agenthub: result%s %w", result.path, result.reason)
	case uploadedResult:
		return proto.Marshal(&pb.Content{Value: &pb.Content_Data{Data: result.Payload}, ContentType: result.ContentType})
	case string:
		if !utf8.ValidString(result) {
			value = Content{[]byte(result), rawStringType}
		}
	}
	result := sanitizedContent(value)
	if _, isJSON := result.(sanitized); isJSON {
		result = sanitized{value: value, keepsRawJSON: hasResponse(reflect.TypeOf(value)), isStepResult: true}
	}
	content, err := encodeContent("result", result)
	if err != nil {
		return nil, err
	}
	return proto.Marshal(content)
}

// parseResult reads what serializeResult has made. It returns nil for no value.
func parseResult(result []byte) (*pb.Content, error) {
	if len(result) == 0 {
		return nil, nil
	}
	content := &pb.Content{}
	return content, proto.Unmarshal(result, content)
}

// findConversion returns where the decoded result of a step has other JSON than the stored result, or nil.
func findConversion(result []byte, decoded any) *loss {
	if decoded == nil || !hasJSONMethods(reflect.TypeOf(decoded)) {
		return nil
	}
	again, _ := serializeResult(decoded)
	if bytes.Equal(again, result) {
		return nil
	}
	var values [2]any
	for i, each := range [][]byte{result, again} {
		if content, _ := parseResult(each); json.Unmarshal([]byte(content.GetJson()), &values[i]) != nil {
			return nil
		}
	}
	return findDifference(values[0], values[1])
}

// findDifference compares parsed JSON. An absent value equals null, an empty list and an empty object.
func findDifference(before, after any) *loss {
	a, b := partsOf(before), partsOf(after)
	switch {
	case reflect.DeepEqual(before, after):
		return nil
	case a == nil || b == nil:
		return lossOf("changes from %.40s to %.40s", fmt.Sprint(before), fmt.Sprint(after))
	}
	for _, step := range append(slices.Sorted(maps.Keys(a)), slices.Sorted(maps.Keys(b))...) {
		if found := findDifference(a[step], b[step]); found != nil {
			return found.below(step)
		}
	}
	return nil
}

// partsOf returns the members or items of parsed JSON by their paths, or nil for a string, a number or a boolean.
func partsOf(value any) map[string]any {
	parts := map[string]any{}
	switch value := value.(type) {
	case nil:
	case []any:
		for i, item := range value {
			parts[indexStep(i)] = item
		}
	case map[string]any:
		for key, member := range value {
			parts[keyStep(key)] = member
		}
	default:
		return nil
	}
	return parts
}

// decodeValue stores a result or an answer in the zero value that into points to. Paths in errors begin with root.
func decodeValue(root string, message *pb.Content, into any) error {
	if message == nil {
		return nil
	}
	content := contentOf(message)
	switch into := into.(type) {
	case *Content:
		*into = content
		return nil
	case **Content:
		if !isNull(message.GetJson()) {
			*into = &content
		}
		return nil
	case *[]byte:
		*into = content.Payload
		return nil
	case **UploadSource:
		if !isNull(message.GetJson()) {
			*into = Upload(bytes.NewReader(content.Payload), content.ContentType)
		}
		return nil
	case *string:
		if content.ContentType == rawStringType {
			*into = content.Text()
			return nil
		}
		// Other SDKs store a text with a lone surrogate as JSON.
		if content.ContentType == jsonText && json.Unmarshal(content.Payload, into) == nil {
			return nil
		}
	case *any:
		if content.ContentType == rawStringType {
			*into = content.Text()
			return nil
		}
		if content.ContentType != plainText && content.ContentType != jsonText {
			*into = content.Payload
			return nil
		}
	}
	if content.ContentType == plainText && decodeAsString(content.Text(), into) {
		return nil
	}
	return unmarshalExactly(root, content.Payload, into)
}

// decodeAsString reports whether the type of into accepts the text as a string. If not, the text may be JSON that a person
// has typed.
func decodeAsString(text string, into any) bool {
	if target, ok := into.(*string); ok {
		*target = text
		return true
	}
	quoted, err := json.Marshal(text)
	if err == nil && json.Unmarshal(quoted, into) == nil {
		return true
	}
	reflect.ValueOf(into).Elem().SetZero()
	return false
}

func isNull(text string) bool { return strings.TrimSpace(text) == "null" }

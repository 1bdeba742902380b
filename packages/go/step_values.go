package agenthub

import (
	"encoding/json"
	"reflect"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// serializeResult returns the stored form of a step's result, which is empty for no value.
func serializeResult(value any) ([]byte, error) {
	if value == nil {
		return nil, nil
	}
	content, err := encodeContent("result", value)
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
	case *any:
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

package agenthub

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

const (
	plainText = "text/plain"
	jsonText  = "application/json"
)

// encode returns the bytes and the content type of a value. It refuses a value that JSON would change, with a path that
// begins with root.
func encode(root string, content any) ([]byte, string, error) {
	switch content := content.(type) {
	case nil:
		return nil, "", nil
	case []byte:
		return content, "", nil
	case string:
		return []byte(content), plainText, nil
	}
	inner, sanitizesText := content.(sanitized)
	if sanitizesText {
		content = inner.value
	}
	payload, err := json.Marshal(content)
	search := lossSearch{marshalErr: err, sanitizesText: sanitizesText, needsUnexported: inner.isStepResult}
	if loss := search.visit(reflect.ValueOf(content)); loss != nil {
		return nil, "", fmt.Errorf("agenthub: %s%s %w", root, loss.path, loss.reason)
	}
	if err != nil {
		return nil, "", fmt.Errorf("agenthub: %s is not JSON-serializable: %w", root, err)
	}
	// Receivers may rely on the zero fields that json.Marshal adds to a response, so that form stays if it is readable.
	if value := reflect.ValueOf(content); inner.keepsRawJSON || containsResponse(value, isMisread) {
		payload = withRawResponses(value, payload, nil)
	}
	return payload, jsonText, nil
}

// sanitized is a JSON-serializable value in whose strings invalid UTF-8 becomes U+FFFD. What a handler produces is paid for, so a
// text that was cut inside a character must not fail its task.
type sanitized struct {
	value any
	// Every [apiResponse] is encoded as its raw JSON, even if it would not be misread.
	keepsRawJSON bool
	// The handler gets the decoded value instead of this one, so an unexported field is content.
	isStepResult bool
}

// sanitizedPayload wraps a value that is sent as JSON.
func sanitizedPayload(value any) any {
	switch value.(type) {
	case nil, []byte, string, *UploadSource, *Result, Result, *Task, embedsContent:
		return value
	}
	return sanitized{value: value}
}

// sanitizedContent also sanitizes a text, because that of a chunk or a question is a protobuf string.
func sanitizedContent(value any) any {
	if text, ok := value.(string); ok && !utf8.ValidString(text) {
		return strings.ToValidUTF8(text, "\uFFFD")
	}
	return sanitizedPayload(value)
}

// decode reads what encode has made. A string is text, not JSON. Paths in errors begin with root.
func decode(root string, payload []byte, contentType string, into any) error {
	if text, ok := into.(*string); ok && contentType == plainText {
		*text = string(payload)
		return nil
	}
	if contentType == plainText && isStringTarget(reflect.TypeOf(into)) {
		payload, _ = json.Marshal(string(payload))
	}
	return unmarshalExactly(root, payload, into)
}

// isStringTarget reports whether a type points to a string that does not decode JSON itself.
func isStringTarget(kind reflect.Type) bool {
	if kind == nil || kind.Kind() != reflect.Pointer || kind.Implements(jsonUnmarshalerType) {
		return false
	}
	return (kind.Elem().Kind() == reflect.String && kind.Elem() != numberType) || isStringTarget(kind.Elem())
}

// checkText refuses invalid UTF-8 in a protobuf string, because a frame that has it can't be sent on any connection.
func checkText(field string, texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return fmt.Errorf("agenthub: %s is not UTF-8: %q", field, text)
		}
	}
	return nil
}

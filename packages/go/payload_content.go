package agenthub

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// Content is a chunk of output, a question, an input or a saved state. Functions that send one of these also accept a
// Content, an [Input] or a [Question], to forward its content or to give bytes a media type.
type Content struct {
	Payload []byte
	// ContentType is text/plain for text, application/json for JSON, and the sender's media type, if any, for bytes.
	ContentType string
}

// Text returns the payload as a string.
func (c Content) Text() string { return string(c.Payload) }

// Decode reads the payload as JSON, or text into a *string.
func (c Content) Decode(into any) error { return decode("content", c.Payload, c.ContentType, into) }

// Input is the answer to a question of a task.
type Input struct {
	Content
	// ID is the idempotency key of the input within its task.
	ID string
	At time.Time
	// AnsweredBy and OnBehalfOf name the sender of an input; see [Answered].
	AnsweredBy, OnBehalfOf string
}

func contentOf(content *pb.Content) Content {
	switch value := content.GetValue().(type) {
	case *pb.Content_Text:
		return Content{[]byte(value.Text), plainText}
	case *pb.Content_Json:
		return Content{[]byte(value.Json), jsonText}
	}
	return Content{content.GetData(), content.GetContentType()}
}

// optionalContent returns nil for a nil message.
func optionalContent(message *pb.Content) *Content {
	if message == nil {
		return nil
	}
	content := contentOf(message)
	return &content
}

func inputOf(input *pb.Input) Input {
	return Input{Content: contentOf(input.Content), ID: input.Id, At: time.UnixMilli(input.AtMs), AnsweredBy: input.AnsweredBy, OnBehalfOf: input.OnBehalfOf}
}

// embedsContent is implemented by [Content], [Input] and [Question].
type embedsContent interface {
	content() Content
}

func (c Content) content() Content { return c }

// encodeContent converts text, bytes, a [Content] or a JSON-serializable value. The message shares no memory with the
// value, because it is sent after the caller has continued. Paths in errors begin with root.
func encodeContent(root string, value any) (*pb.Content, error) {
	switch value := value.(type) {
	case nil:
		return &pb.Content{Value: &pb.Content_Json{Json: "null"}}, nil
	case Content, *Content, Input, *Input, Question, *Question:
		if !isNilPointer(value) {
			return value.(embedsContent).content().message(root)
		}
	}
	payload, contentType, err := encode(root, value)
	if err != nil {
		return nil, err
	}
	return Content{payload, contentType}.message(root)
}

func (c Content) message(root string) (*pb.Content, error) {
	switch {
	case c.ContentType != plainText && c.ContentType != jsonText:
		data := &pb.Content_Data{Data: bytes.Clone(c.Payload)}
		return &pb.Content{Value: data, ContentType: c.ContentType}, checkText(root+".ContentType", c.ContentType)
	case !utf8.Valid(c.Payload):
		return nil, fmt.Errorf("agenthub: %s is not UTF-8: send it as []byte", root)
	case c.ContentType == plainText:
		return &pb.Content{Value: &pb.Content_Text{Text: c.Text()}}, nil
	case !json.Valid(c.Payload):
		return nil, fmt.Errorf("agenthub: %s has the type %s, but is not JSON", root, jsonText)
	}
	return &pb.Content{Value: &pb.Content_Json{Json: c.Text()}}, nil
}

// sendableContent is [encodeContent], but also refuses what the connected broker does not accept.
func (s *session) sendableContent(root string, value any) (*pb.Content, error) {
	content, err := encodeContent(root, value)
	if err != nil {
		return nil, err
	}
	return content, s.checkSendable(root, content)
}

// checkSendable refuses content that the connected broker does not accept.
func (s *session) checkSendable(root string, content *pb.Content) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size, limit := proto.Size(content), int(s.limits.GetChunkBytes()); size > limit {
		return &Error{
			Code:    codes.ResourceExhausted,
			Message: fmt.Sprintf("the %s has %d bytes: limits.chunkBytes is %d", root, size, limit),
			Limit:   "limits.chunkBytes",
		}
	}
	return nil
}

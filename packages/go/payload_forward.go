package agenthub

import (
	"context"
	"fmt"
)

// encodeResult encodes what a handler has returned. A received task, result or content passes its payload on. source is
// the [Upload] that the caller must store, or nil.
func encodeResult(ctx context.Context, answer any) (payload []byte, contentType string, source *UploadSource, err error) {
	if !isNilPointer(answer) {
		switch received := answer.(type) {
		case *Result:
			if received.Outcome != 0 && received.Outcome != OutcomeSucceeded && received.Outcome != OutcomeDelivered {
				return nil, "", nil, fmt.Errorf("agenthub: the handler has returned the result of task %s, which has not succeeded: %s",
					received.TaskID, received.Error)
			}
			return forward(ctx, Content{received.Payload, received.ContentType}, received.uploaded)
		case Result:
			return encodeResult(ctx, &received)
		case *Task:
			return forward(ctx, Content{received.Payload, received.ContentType}, received.uploaded)
		case Content, *Content, Input, *Input:
			return forward(ctx, received.(embedsContent).content(), nil)
		}
	}
	source, _ = answer.(*UploadSource)
	payload, contentType, err = encodePayload("result", sanitizedPayload(answer))
	return payload, contentType, source, err
}

func forward(ctx context.Context, content Content, stored *uploaded) ([]byte, string, *UploadSource, error) {
	if stored != nil {
		return nil, content.ContentType, Upload(stored.open(ctx, nil), content.ContentType), nil
	}
	return content.Payload, content.ContentType, nil, checkText("the content type", content.ContentType)
}

package agenthub

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const (
	// The largest chunk that payload.proto allows.
	uploadChunkBytes = 256 << 10
	// The least delay before a handler runs again because the broker had no room for its upload.
	minRequeueDelay = 5 * time.Second
	uploadHint      = "wrap a large payload in agenthub.Upload"
)

// Upload wraps a reader as the Payload of a [TaskInput], or as the result of a [Handler]. It is sent as a stream, and may
// be as large as the broker's limits.payloadBytes. contentType may be empty.
//
// An [io.Closer] is closed when its upload ends or its call fails, so a handler can return an open file. An interrupted
// upload starts again only if the source is an [io.Seeker].
func Upload(source io.Reader, contentType string) *UploadSource {
	return &UploadSource{reader: source, contentType: contentType}
}

// UploadSource is the return value of [Upload]. It can be sent once.
type UploadSource struct {
	reader      io.Reader
	contentType string
	used        atomic.Bool
}

// MarshalJSON always fails, because an upload can't be part of another value, output or a state.
func (*UploadSource) MarshalJSON() ([]byte, error) {
	return nil, errors.New("an Upload can only be the whole payload of a task or result")
}

// encodePayload is [encode] for the payload of a task or result. An upload has only a content type.
func encodePayload(root string, payload any) ([]byte, string, error) {
	switch payload.(type) {
	case *Result, Result, *Task, Content, *Content, Input, *Input:
		if !isNilPointer(payload) {
			return nil, "", fmt.Errorf("agenthub: the %s is a %T: send its Payload and ContentType, or an Upload of its Open", root, payload)
		}
	}
	source, ok := payload.(*UploadSource)
	if !ok {
		return encode(root, payload)
	}
	if source == nil || source.reader == nil || isNilPointer(source.reader) {
		return nil, "", fmt.Errorf("agenthub: the %s is an Upload without a reader", root)
	}
	return nil, source.contentType, checkText("the content type", source.contentType)
}

// closeUnsent closes the source of an upload that has not begun, so that the writer of a pipe does not block forever.
func closeUnsent(payload any) {
	source, _ := payload.(*UploadSource)
	if source == nil {
		return
	}
	if closer, ok := source.reader.(io.Closer); ok && !isNilPointer(closer) && !source.used.Swap(true) {
		_ = closer.Close()
	}
}

// uploadPayload stores the payload if it is an upload, and puts its reference into the task.
func (s *session) uploadPayload(ctx context.Context, payload any, task *pb.Task) (err error) {
	if source, ok := payload.(*UploadSource); ok {
		task.PayloadRef, err = s.upload(ctx, source, &pb.UploadPayloadRequest{Mailbox: task.To, ParentMailbox: task.Parent.GetMailbox()})
	}
	return err
}

// uploadResult stores the result unless source is nil. The error is permanent if the next attempt would fail alike.
func (s *session) uploadResult(ctx context.Context, source *UploadSource, mailbox string) (*pb.PayloadRef, error) {
	if source == nil {
		return nil, nil
	}
	ref, err := s.upload(ctx, source, &pb.UploadPayloadRequest{Mailbox: mailbox, IsResult: true})
	if refusal, ok := err.(*Error); ok && (refusal.Limit == "limits.payloadBytes" || refusal.Code == codes.FailedPrecondition) {
		err = Permanent(err)
	}
	return ref, err
}

func (s *session) upload(ctx context.Context, source *UploadSource, header *pb.UploadPayloadRequest) (*pb.PayloadRef, error) {
	if source.used.Swap(true) {
		return nil, errors.New("agenthub: the source of this Upload was read already: call Upload again with a new reader")
	}
	if closer, ok := source.reader.(io.Closer); ok {
		closeSource := sync.OnceFunc(func() { _ = closer.Close() })
		defer closeSource()
		// Closing interrupts a Read that blocks.
		defer context.AfterFunc(ctx, closeSource)()
	}
	seeker, start, size := extentOf(source.reader)
	// Devices and the files of /proc report 0.
	if size > 0 {
		header.Size = proto.Uint64(uint64(size))
	}
	for failures := 0; ; failures++ {
		if seeker != nil {
			if _, err := seeker.Seek(start, io.SeekStart); err != nil {
				return nil, sourceError(err)
			}
		}
		ref, err := s.uploadOnce(ctx, source.reader, header)
		if err == nil {
			return ref, nil
		}
		// Not errors.As: the error of a source may wrap an Error, too.
		if refusal, fromBroker := err.(*Error); !fromBroker || seeker == nil {
			if fromBroker && refusal.Code == codes.ResourceExhausted && refusal.temporary() && (header.IsResult || header.ParentMailbox != "") {
				// An accepted task can't end without this upload, so a lack of room must not use its attempts.
				err = RetryLater(max(refusal.RetryAfter, minRequeueDelay), err)
			}
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		if err := s.awaitRetry(ctx, err, failures); err != nil {
			return nil, err
		}
	}
}

// extentOf returns the position and the remaining size of a reader, which it leaves at its end. The seeker is nil if the
// reader can't seek.
func extentOf(reader io.Reader) (seeker io.Seeker, start, size int64) {
	seeker, ok := reader.(io.Seeker)
	if !ok {
		return nil, 0, 0
	}
	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, 0, 0
	}
	if end, err := seeker.Seek(0, io.SeekEnd); err == nil {
		size = end - start
	}
	return seeker, start, size
}

// acceptsUploads applies to the broker that the session was last connected to.
func (s *session) acceptsUploads() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limits.GetPayloadBytes() > 0
}

// uploadOnce makes one call. After an error it cancels the call, so that the broker stores no partial payload.
func (s *session) uploadOnce(ctx context.Context, reader io.Reader, header *pb.UploadPayloadRequest) (*pb.PayloadRef, error) {
	l, err := s.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer l.calls.Done()
	if !s.acceptsUploads() {
		return nil, &Error{Code: codes.FailedPrecondition, Message: "this broker accepts no uploads: raise limits.payloadBytes"}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := pb.NewPayloadsClient(l.conn).UploadPayload(l.outgoing(ctx))
	if err != nil {
		return nil, statusError(err, nil)
	}
	hash, size, buffer := sha256.New(), uint64(0), make([]byte, uploadChunkBytes)
	// If a send fails, CloseAndRecv returns the cause.
	for more := call.Send(header) == nil; more; {
		n, err := reader.Read(buffer)
		if err != nil && err != io.EOF {
			return nil, sourceError(err)
		}
		// gRPC may still use a message after Send has returned.
		chunk := bytes.Clone(buffer[:n])
		hash.Write(chunk)
		size += uint64(len(chunk))
		more = call.Send(&pb.UploadPayloadRequest{Chunk: chunk}) == nil && err == nil
	}
	response, err := call.CloseAndRecv()
	if err != nil {
		err = statusError(err, call.Trailer())
		s.renewIfExpired(l, err)
		return nil, err
	}
	return response.Ref, verifyPayload(response.Ref, size, hash)
}

func sourceError(err error) error {
	return fmt.Errorf("agenthub: the source of the Upload can't be read: %w", err)
}

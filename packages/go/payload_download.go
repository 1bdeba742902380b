package agenthub

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	pb "agenthub/agenthubv1"
)

// ErrLargePayload means that an uploaded payload was treated as if it were in memory: by Decode, or by a client without
// [Options.LargePayloads]. If a handler returns it, the task fails permanently.
var ErrLargePayload = errors.New("agenthub: the payload is an upload: set Options.LargePayloads, and read it with Open")

// Size returns the size of the payload in bytes, whether it is inline or uploaded.
func (t *Task) Size() int64 { return t.uploaded.size(t.Payload) }

// Open returns a reader of the payload, whether it is inline or uploaded. The caller must close it.
//
// A download resumes after a lost connection, until ctx is done or the client is closed. Its checksum is verified before
// the last bytes are returned. Read fails with the code NotFound if the broker has deleted the payload, and with DataLoss
// if it is damaged. If a handler returns the latter, the task fails permanently.
func (t *Task) Open(ctx context.Context) io.ReadCloser { return t.uploaded.open(ctx, t.Payload) }

// Size is like [Task.Size].
func (r *Result) Size() int64 { return r.uploaded.size(r.Payload) }

// Open is like [Task.Open].
func (r *Result) Open(ctx context.Context) io.ReadCloser { return r.uploaded.open(ctx, r.Payload) }

// uploaded is a payload at the broker. Nil stands for an inline payload.
type uploaded struct {
	session *session
	ref     *pb.PayloadRef
}

func (s *session) uploadedOf(ref *pb.PayloadRef) *uploaded {
	if ref == nil {
		return nil
	}
	return &uploaded{s, ref}
}

// acceptingUploads is Hello.reads_payload_refs for a unary call. Calls through a program's own stubs don't claim that.
func acceptingUploads(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "agenthub-reads-payload-refs", "1")
}

// checkExpected keeps an upload from a program that would take the nil Payload field for an empty payload.
func (s *session) checkExpected(ref *pb.PayloadRef) error {
	if ref != nil && !s.largePayloads {
		return ErrLargePayload
	}
	return nil
}

func (u *uploaded) size(inline []byte) int64 {
	if u == nil {
		return int64(len(inline))
	}
	return int64(u.ref.Size)
}

func (u *uploaded) open(ctx context.Context, inline []byte) io.ReadCloser {
	if u == nil {
		return io.NopCloser(bytes.NewReader(inline))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	return &download{uploaded: u, ctx: ctx, cancel: cancel, hash: sha256.New()}
}

// download reads a payload over any number of consecutive calls. They use the session's connection, whose heartbeats
// detect a dead broker.
type download struct {
	*uploaded
	ctx    context.Context
	cancel context.CancelCauseFunc
	// Nil between calls.
	call pb.Payloads_DownloadPayloadClient
	// The connection of the latest call.
	link *link
	// The count and the hash of the received bytes.
	offset uint64
	hash   hash.Hash
	unread []byte
	// What Read returns after the unread bytes.
	err error
}

func (d *download) Read(into []byte) (int, error) {
	for len(d.unread) == 0 {
		if d.err != nil {
			d.cancel(d.err)
			return 0, d.err
		}
		d.unread, d.err = d.nextChunk()
	}
	n := copy(into, d.unread)
	d.unread = d.unread[n:]
	return n, nil
}

func (d *download) Close() error {
	d.cancel(fs.ErrClosed)
	return nil
}

// nextChunk returns the last chunk together with io.EOF, and only if the checksum is right.
func (d *download) nextChunk() ([]byte, error) {
	chunk, err := d.receive()
	for failures := 0; err != nil && err != io.EOF; failures++ {
		d.call = nil
		if err := d.session.awaitRetry(d.ctx, err, failures); err != nil {
			return nil, err
		}
		chunk, err = d.receive()
	}
	d.hash.Write(chunk)
	d.offset += uint64(len(chunk))
	if err == nil && d.offset < d.ref.Size {
		return chunk, nil
	}
	if err := verifyPayload(d.ref, d.offset, d.hash); err != nil {
		return nil, err
	}
	return chunk, io.EOF
}

func (d *download) receive() ([]byte, error) {
	if d.call == nil {
		l, err := d.session.connected(d.ctx)
		if err != nil {
			return nil, err
		}
		d.link = l
		request := &pb.DownloadPayloadRequest{Ref: d.ref, Offset: d.offset}
		if d.call, err = pb.NewPayloadsClient(l.conn).DownloadPayload(l.outgoing(d.ctx), request); err != nil {
			return nil, statusError(err, nil)
		}
	}
	response, err := d.call.Recv()
	if err != nil && err != io.EOF {
		err = statusError(err, d.call.Trailer())
		d.session.renewIfExpired(d.link, err)
	}
	return response.GetChunk(), err
}

func verifyPayload(ref *pb.PayloadRef, size uint64, hash hash.Hash) error {
	if size != ref.GetSize() {
		return &Error{Code: codes.DataLoss, Message: fmt.Sprintf("the payload is damaged: %d bytes instead of %d", size, ref.GetSize())}
	}
	if !bytes.Equal(hash.Sum(nil), ref.GetSha256()) {
		return &Error{Code: codes.DataLoss, Message: "the payload is damaged: its SHA-256 checksum does not match"}
	}
	return nil
}

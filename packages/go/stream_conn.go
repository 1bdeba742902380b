package agenthub

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// Far above any valid request. One above the broker's message size would end the shared call for all readers.
const maxReadRequestBytes = 64 << 10

// readerConn is the connection on which the readers of one link share a call, so that their pages don't delay the session.
type readerConn struct {
	failover *failover
	outgoing func(context.Context) context.Context
	open     func() (*grpc.ClientConn, error)
	// The parent of all calls, which close cancels.
	ctx    context.Context
	cancel func()

	mu sync.Mutex
	// Nil until a reader needs it.
	conn *grpc.ClientConn
	// The brokers that have served calls on conn. Behind a load balancer, they may differ from the broker of the session.
	servedBy map[string]bool
	// The latest call, or nil.
	shared *sharedCall
}

func newReaderConn(failover *failover, outgoing func(context.Context) context.Context, open func() (*grpc.ClientConn, error)) *readerConn {
	ctx, cancel := context.WithCancel(context.Background())
	return &readerConn{failover: failover, outgoing: outgoing, open: open, ctx: ctx, cancel: cancel}
}

// read passes each page of one reader to handle. It returns nil if the broker has ended the reader with OK.
func (r *readerConn) read(ctx context.Context, request *pb.ReadEventsRequest, handle func(*pb.ReadEventsResponse) error) error {
	if size := proto.Size(request); size > maxReadRequestBytes {
		return &Error{Code: codes.ResourceExhausted, Message: fmt.Sprintf("the mailbox and ID have %d bytes: pass those of a task", size)}
	}
	reader, err := r.join(request)
	if err != nil {
		return err
	}
	defer reader.stop()
	// Also while handle blocks, because the reader counts against limits.readers.
	defer context.AfterFunc(ctx, reader.stop)()
	err = reader.read(ctx, handle)
	if context.Cause(ctx) == errSilence {
		r.retire(reader.call.conn)
	}
	return err
}

// join adds a reader to the shared call, which it starts if necessary.
func (r *readerConn) join(request *pb.ReadEventsRequest) (*sharedReader, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return nil, &Error{Code: codes.Unavailable, Message: "the connection to the broker has ended"}
	}
	if r.conn == nil {
		conn, err := r.open()
		if err != nil {
			return nil, err
		}
		r.replace(conn)
		go r.hedge(conn)
	}
	if r.shared != nil && r.shared.conn == r.conn {
		if reader := r.shared.add(request); reader != nil {
			return reader, nil
		}
	}
	call := newSharedCall(r.ctx, r.conn)
	r.shared = call
	reader := call.add(request)
	go func() { call.fail(call.run(r)) }()
	return reader, nil
}

// replace closes the connection, whose readers then resume on the next, which may be nil. The caller holds r.mu.
func (r *readerConn) replace(next *grpc.ClientConn) {
	if r.conn != nil {
		r.conn.Close()
	}
	r.conn, r.servedBy = next, map[string]bool{}
}

// hedge replaces a connection if a later one is established first.
func (r *readerConn) hedge(conn *grpc.ClientConn) {
	spare := r.failover.hedge(r.ctx, conn, r.open)
	r.mu.Lock()
	defer r.mu.Unlock()
	if spare != nil && r.conn == conn {
		r.replace(spare)
	} else if spare != nil {
		spare.Close()
	}
}

// served waits for the headers of a call, and records which broker has responded.
func (r *readerConn) served(conn *grpc.ClientConn, call grpc.ClientStream) {
	// Recv reports the error of a call without headers.
	headers, _ := call.Header()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == conn {
		for _, broker := range headers.Get(brokerHeader) {
			r.servedBy[broker] = true
		}
	}
}

// brokers returns the brokers of the connection, if it has readers.
func (r *readerConn) brokers() map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shared == nil || r.shared.ctx.Err() != nil {
		return nil
	}
	return maps.Clone(r.servedBy)
}

// abandon closes the connection if it leads to a dead broker.
func (r *readerConn) abandon(broker string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.servedBy[broker] {
		r.replace(nil)
	}
}

// retire keeps new readers off a connection on which one has timed out, and closes it after its last call.
func (r *readerConn) retire(conn *grpc.ClientConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == conn {
		context.AfterFunc(r.shared.ctx, func() { conn.Close() })
		r.conn, r.servedBy = nil, nil
	}
}

// close ends all calls. Their readers continue on the next link.
func (r *readerConn) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel()
	r.replace(nil)
}

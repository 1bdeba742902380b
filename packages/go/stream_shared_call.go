package agenthub

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// How many bytes of pages the broker sends to a new reader before it waits for more credit.
const readerCreditBytes = 64 << 10

// After this long without a request, an empty one keeps proxies from ending the call.
const keepAliveInterval = 10 * time.Second

// sharedCall is one ReadEventStreams call. It ends with its last reader.
type sharedCall struct {
	conn *grpc.ClientConn
	// Done when the call has ended.
	ctx    context.Context
	cancel func()
	// Signalled when there are requests, or the call is closing.
	wake chan struct{}

	mu         sync.Mutex
	readers    map[uint32]*sharedReader
	lastNumber uint32
	// A queue, because sending blocks while the broker is congested.
	requests []*pb.ReadEventStreamsRequest
	// Set when the last reader has ended, after which the call takes no more. It cancels a call that the broker does not end.
	closing *time.Timer
}

// sharedReader has the pages that the program has not taken yet. Its credit limits their size.
type sharedReader struct {
	call   *sharedCall
	number uint32
	// Signalled when there are pages, or the reader has ended.
	wake chan struct{}

	// The rest is guarded by the lock of the call.
	pages [][]byte
	// The credit that has not been returned yet.
	takenBytes int
	// What follows the pages: io.EOF for OK, or an error.
	end error
}

func newSharedCall(ctx context.Context, conn *grpc.ClientConn) *sharedCall {
	ctx, cancel := context.WithCancel(ctx)
	return &sharedCall{conn: conn, ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1), readers: map[uint32]*sharedReader{}}
}

// add starts a reader, which the caller must stop. It returns nil if the call takes no more readers.
func (c *sharedCall) add(request *pb.ReadEventsRequest) *sharedReader {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing != nil || c.lastNumber == math.MaxUint32 {
		return nil
	}
	c.lastNumber++
	r := &sharedReader{call: c, number: c.lastNumber, wake: make(chan struct{}, 1)}
	c.readers[r.number] = r
	c.queue(&pb.ReadEventStreamsRequest{Reader: r.number, Change: &pb.ReadEventStreamsRequest_Start{Start: request}})
	return r
}

// run makes the call, and returns the error for the readers that are left at its end.
func (c *sharedCall) run(r *readerConn) error {
	defer c.cancel()
	stream, err := pb.NewBrokerClient(c.conn).ReadEventStreams(r.outgoing(c.ctx))
	if err != nil {
		return statusError(err, nil)
	}
	go c.send(stream)
	r.served(c.conn, stream)
	for {
		response, err := stream.Recv()
		switch {
		case err == nil:
			c.receive(response)
		case errors.Is(err, io.EOF):
			return &Error{Code: codes.Unavailable, Message: "the broker has ended the call"}
		// A broker that is short of memory resets the call. That refuses no reader, so all resume.
		case status.Code(err) == codes.ResourceExhausted:
			return &Error{Code: codes.Unavailable, Message: status.Convert(err).Message()}
		default:
			return statusError(err, stream.Trailer())
		}
	}
}

// send sends the requests, and half-closes the call after its last reader.
func (c *sharedCall) send(stream pb.Broker_ReadEventStreamsClient) {
	for closed := false; !closed; {
		var requests []*pb.ReadEventStreamsRequest
		select {
		case <-c.ctx.Done():
			return
		case <-time.After(keepAliveInterval):
			requests = append(requests, &pb.ReadEventStreamsRequest{})
		case <-c.wake:
			c.mu.Lock()
			requests, c.requests, closed = c.requests, nil, c.closing != nil
			c.mu.Unlock()
		}
		for _, request := range requests {
			// Recv reports why the call has failed.
			_ = stream.Send(request)
		}
	}
	// Node.js closes a connection on which too many calls are cancelled.
	_ = stream.CloseSend()
}

func (c *sharedCall) receive(response *pb.ReadEventStreamsResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, each := range response.Pages {
		if r := c.readers[each.Reader]; r != nil {
			r.pages = append(r.pages, each.Page)
			wakeUp(r.wake)
		}
	}
	for _, each := range response.Ends {
		if each.Refusal != nil {
			c.remove(each.Reader, refused(each.Refusal))
		} else {
			c.remove(each.Reader, io.EOF)
		}
	}
}

// fail passes the error of a call that has ended to its readers, after their pages.
func (c *sharedCall) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for number := range c.readers {
		c.remove(number, err)
	}
	c.closing.Stop()
}

// remove ends a reader, unless it has ended. The caller holds c.mu.
func (c *sharedCall) remove(number uint32, end error) {
	if r := c.readers[number]; r != nil {
		delete(c.readers, number)
		r.end = end
		wakeUp(r.wake)
	}
	if len(c.readers) == 0 && c.closing == nil {
		c.closing = time.AfterFunc(keepAliveInterval, c.cancel)
		wakeUp(c.wake)
	}
}

// queue adds a request. The caller holds c.mu.
func (c *sharedCall) queue(request *pb.ReadEventStreamsRequest) {
	c.requests = append(c.requests, request)
	wakeUp(c.wake)
}

// read passes each page to handle. It returns nil if the broker has ended the reader with OK.
func (r *sharedReader) read(ctx context.Context, handle func(*pb.ReadEventsResponse) error) error {
	for ctx.Err() == nil {
		switch data, ok, end := r.take(); {
		case ok:
			page := &pb.ReadEventsResponse{}
			if err := proto.Unmarshal(data, page); err != nil {
				return &Error{Code: codes.Internal, Message: "a page of events can't be decoded: " + err.Error()}
			}
			if err := handle(page); err != nil {
				return err
			}
		case end == io.EOF:
			return nil
		case end != nil:
			return cmp.Or(context.Cause(ctx), end)
		default:
			select {
			case <-r.wake:
			case <-ctx.Done():
			}
		}
	}
	return context.Cause(ctx)
}

// take removes the next page, and returns its credit to the broker. If there is no page, it reports the reader's end.
func (r *sharedReader) take() (page []byte, ok bool, end error) {
	r.call.mu.Lock()
	defer r.call.mu.Unlock()
	if len(r.pages) == 0 {
		return nil, false, r.end
	}
	page, r.pages[0] = r.pages[0], nil
	r.pages = r.pages[1:]
	if r.takenBytes += len(page); r.takenBytes >= readerCreditBytes/2 && r.end == nil {
		r.call.queue(&pb.ReadEventStreamsRequest{Reader: r.number, Change: &pb.ReadEventStreamsRequest_Credit{Credit: uint32(r.takenBytes)}})
		r.takenBytes = 0
	}
	return page, true, nil
}

func (r *sharedReader) stop() {
	r.call.mu.Lock()
	defer r.call.mu.Unlock()
	if r.end == nil {
		r.call.queue(&pb.ReadEventStreamsRequest{Reader: r.number, Change: &pb.ReadEventStreamsRequest_Stop{Stop: true}})
		r.call.remove(r.number, context.Canceled)
	}
}

package agenthub

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// The number of concurrent calls that HTTP/2 recommends as the least that servers and proxies allow.
const callsPerConnection = 100

// readerPool has the connections on which streams are read, all to the address of one link. Calls beyond a server's limit
// wait, so readers on the session's connection could block the answer that their task is waiting for.
//
// The readers of events share one call. A reader of progress has its own, as have all for a while after the shared call has
// exceeded a limit.
type readerPool struct {
	failover *failover
	outgoing func(context.Context) context.Context
	open     func() (*grpc.ClientConn, error)

	mu sync.Mutex
	// Nil after close.
	conns map[*grpc.ClientConn]*connUsage
	// The latest shared call, or nil.
	shared *sharedCall
	// When a shared call has last exceeded a limit.
	exhaustedAt time.Time
}

type connUsage struct {
	calls int
	// A retired connection gets no new readers or calls, and is closed after its last call.
	retired bool
	// The brokers that have served its calls. Behind a load balancer, they may differ from the broker of the session.
	brokers map[string]bool
}

func newReaderPool(failover *failover, outgoing func(context.Context) context.Context, open func() (*grpc.ClientConn, error)) *readerPool {
	return &readerPool{failover: failover, outgoing: outgoing, open: open, conns: map[*grpc.ClientConn]*connUsage{}}
}

// read passes each page of one reader to handle. It returns nil if the broker has ended the reader with OK.
func (p *readerPool) read(ctx context.Context, request *pb.ReadEventsRequest, handle func(*pb.ReadEventsResponse) error) error {
	if err := p.readShared(ctx, request, handle); err != errNotShared {
		return err
	}
	return p.readAlone(ctx, request, handle)
}

func (p *readerPool) readShared(ctx context.Context, request *pb.ReadEventsRequest, handle func(*pb.ReadEventsResponse) error) error {
	reader, err := p.join(request)
	if err != nil {
		return err
	}
	defer reader.stop()
	// Also while handle blocks, because the reader counts against limits.readers.
	defer context.AfterFunc(ctx, reader.stop)()
	defer p.retireIfSilent(ctx, reader.call.conn)
	return reader.read(ctx, handle)
}

// join adds a reader to the shared call, which it starts if necessary.
func (p *readerPool) join(request *pb.ReadEventsRequest) (*sharedReader, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if request.ProgressOnly || time.Since(p.exhaustedAt) < exhaustedInterval {
		return nil, errNotShared
	}
	if call := p.shared; call != nil && p.conns[call.conn] != nil && !p.conns[call.conn].retired {
		if reader := call.add(request); reader != nil {
			return reader, nil
		}
	}
	conn, err := p.acquire()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.shared = newSharedCall(conn, cancel)
	reader := p.shared.add(request)
	go p.runShared(ctx, p.shared)
	return reader, nil
}

func (p *readerPool) runShared(ctx context.Context, call *sharedCall) {
	defer p.release(call.conn)
	err := call.run(ctx, p)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == errSharedExhausted {
		p.exhaustedAt = time.Now()
	}
	call.fail(err)
}

func (p *readerPool) readAlone(ctx context.Context, request *pb.ReadEventsRequest, handle func(*pb.ReadEventsResponse) error) error {
	p.mu.Lock()
	conn, err := p.acquire()
	p.mu.Unlock()
	if err != nil {
		return err
	}
	defer p.release(conn)
	defer p.retireIfSilent(ctx, conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := pb.NewBrokerClient(conn).ReadEvents(p.outgoing(ctx), request)
	if err != nil {
		return cmp.Or(context.Cause(ctx), error(statusError(err, nil)))
	}
	p.served(conn, call)
	for {
		page, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), error(statusError(err, call.Trailer())))
		}
		if err := handle(page); err != nil {
			return err
		}
	}
}

// acquire returns a connection with room for one more call. The caller holds p.mu, and must release the connection.
func (p *readerPool) acquire() (*grpc.ClientConn, error) {
	if p.conns == nil {
		return nil, &Error{Code: codes.Unavailable, Message: "the connection to the broker has ended"}
	}
	for conn, usage := range p.conns {
		if !usage.retired && usage.calls < callsPerConnection {
			usage.calls++
			return conn, nil
		}
	}
	conn, err := p.open()
	if err == nil {
		p.conns[conn] = &connUsage{calls: 1, brokers: map[string]bool{}}
		go p.hedge(conn)
	}
	return conn, err
}

// hedge replaces a connection if a later one is established first. The readers resume there.
func (p *readerPool) hedge(conn *grpc.ClientConn) {
	spare := p.failover.hedge(context.Background(), conn, p.open)
	if spare == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns[conn] == nil {
		spare.Close()
		return
	}
	p.conns[spare] = &connUsage{brokers: map[string]bool{}}
	delete(p.conns, conn)
	conn.Close()
}

// served waits for the headers of a call, and records which broker has responded.
func (p *readerPool) served(conn *grpc.ClientConn, call grpc.ClientStream) {
	// Recv reports the error of a call without headers.
	headers, _ := call.Header()
	p.mu.Lock()
	defer p.mu.Unlock()
	if usage := p.conns[conn]; usage != nil {
		for _, broker := range headers.Get(brokerHeader) {
			usage.brokers[broker] = true
		}
	}
}

// brokers returns the brokers of the connections that have readers.
func (p *readerPool) brokers() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	brokers := map[string]bool{}
	for _, usage := range p.conns {
		if usage.calls > 0 {
			maps.Copy(brokers, usage.brokers)
		}
	}
	return brokers
}

// abandon closes the connections to a dead broker. Their readers resume on others.
func (p *readerPool) abandon(broker string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn, usage := range p.conns {
		if usage.brokers[broker] {
			delete(p.conns, conn)
			conn.Close()
		}
	}
}

// retireIfSilent retires the connection of a reader that has timed out, because gRPC would keep using it.
func (p *readerPool) retireIfSilent(ctx context.Context, conn *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if usage := p.conns[conn]; usage != nil && context.Cause(ctx) == errSilence {
		usage.retired = true
	}
}

// release ends a call's use of a connection.
func (p *readerPool) release(conn *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	usage := p.conns[conn]
	if usage == nil {
		return
	}
	usage.calls--
	// The last connection stays open for the next reader.
	if usage.calls == 0 && (usage.retired || len(p.conns) > 1) {
		delete(p.conns, conn)
		conn.Close()
	}
}

// close ends all calls. Their readers continue on the next link.
func (p *readerPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.conns {
		conn.Close()
	}
	p.conns = nil
}

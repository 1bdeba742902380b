package agenthub

import (
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// The number of concurrent calls that HTTP/2 recommends as the least that servers and proxies allow.
const readersPerConnection = 100

// readerPool has the connections on which streams are read, all to the address of one link. Calls beyond a server's limit
// wait, so readers on the session's connection could block the answer that their task is waiting for.
type readerPool struct {
	open func() (*grpc.ClientConn, error)

	mu sync.Mutex
	// Nil after close.
	conns map[*grpc.ClientConn]*connUsage
}

type connUsage struct {
	readers int
	// A retired connection gets no new readers, and is closed after its last one.
	retired bool
}

func newReaderPool(open func() (*grpc.ClientConn, error)) *readerPool {
	return &readerPool{open: open, conns: map[*grpc.ClientConn]*connUsage{}}
}

// acquire returns a connection with room for one more reader. The caller must release it.
func (p *readerPool) acquire() (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, &Error{Code: codes.Unavailable, Message: "the connection to the broker has ended"}
	}
	for conn, usage := range p.conns {
		if !usage.retired && usage.readers < readersPerConnection {
			usage.readers++
			return conn, nil
		}
	}
	conn, err := p.open()
	if err == nil {
		p.conns[conn] = &connUsage{readers: 1}
	}
	return conn, err
}

// release ends a reader's use of a connection. A silent connection is retired, because gRPC would keep using it.
func (p *readerPool) release(conn *grpc.ClientConn, silent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	usage := p.conns[conn]
	if usage == nil {
		return
	}
	usage.readers--
	usage.retired = usage.retired || silent
	// The last connection stays open for the next reader.
	if usage.readers == 0 && (usage.retired || len(p.conns) > 1) {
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

package agenthub

import (
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"

	pb "agenthub/agenthubv1"
)

// redirect acts as if the broker had named another address to balance its sessions.
func redirect(t *testing.T, client *Client, address string) *link {
	s := client.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handleGoAway(t.Context(), s.link, &pb.GoAway{Address: address})
	return s.link
}

func untilConnectedTo(t *testing.T, client *Client, address string) {
	t.Helper()
	untilSession(t, client, "the session has moved", func(s *session) bool {
		return s.link != nil && s.link.welcomed && s.link.conn.Target() == address
	})
}

func TestCallsFinishAtTheOldBrokerAfterARedirect(t *testing.T) {
	old, client := startScripted(t)
	calls := old.shareReads()
	stream, err := pb.NewBrokerClient(client).ReadEventStreams(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	read := <-calls
	next, _ := startScripted(t)
	left := redirect(t, client, next.address)
	untilConnectedTo(t, client, next.address)
	read.end <- nil
	if _, err := stream.Recv(); err != io.EOF {
		t.Error(err)
	}
	until(t, "the old connection is closed", func() bool { return left.conn.GetState() == connectivity.Shutdown })
}

func TestUploadThatCannotStartAgainSurvivesARedirect(t *testing.T) {
	client, output := connectWithLog(t, address, "uploader")
	source, writer := io.Pipe()
	published := make(chan error, 1)
	go func() {
		_, err := client.Publish(t.Context(), TaskInput{To: "type:moving-upload", Payload: Upload(source, "")})
		published <- err
	}()
	writer.Write([]byte("before"))
	other := startProxy(t, address)
	redirect(t, client, other.address)
	untilConnectedTo(t, client, other.address)
	writer.Write([]byte("after"))
	writer.Close()
	if err := <-published; err != nil {
		t.Error(err)
	}
	if len(output) > 0 {
		t.Error(<-output)
	}
}

func TestSessionStaysConnectedWhileARedirectAddressDoesNotRespond(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	client, output := connectWithLog(t, address, "outside")
	startWorker(t, client, "outside", echo, nil)
	before := redirect(t, client, silent.Addr().String())
	conn, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	mustRequest(t, client, TaskInput{To: "outside"})
	conn.Close()
	untilSession(t, client, "the address is avoided", func(s *session) bool {
		return len(s.avoidedUntil) == 1 && s.link == before
	})
	if len(output) > 0 {
		t.Error(<-output)
	}
}

// hungResolver resolves nothing. Like gRPC's DNS resolver during a lookup, it can't be closed, until ended is closed.
type hungResolver struct{ ended <-chan struct{} }

func (r hungResolver) Build(resolver.Target, resolver.ClientConn, resolver.BuildOptions) (resolver.Resolver, error) {
	return r, nil
}
func (hungResolver) Scheme() string                        { return "hung" }
func (hungResolver) ResolveNow(resolver.ResolveNowOptions) {}
func (r hungResolver) Close()                              { <-r.ended }

func TestSessionReturnsWhileTheLookupOfARedirectAddressHangs(t *testing.T) {
	client, output := connectWithLog(t, address, "unresolved")
	s := client.session
	s.mu.Lock()
	s.dialer.options = append(s.dialer.options, grpc.WithResolvers(hungResolver{t.Context().Done()}))
	s.handleGoAway(t.Context(), s.link, &pb.GoAway{Address: "hung:///pod", Draining: true})
	s.mu.Unlock()
	untilSession(t, client, "the session has returned", func(s *session) bool {
		return len(s.avoidedUntil) == 1 && s.link != nil && s.link.welcomed
	})
	if len(output) > 0 {
		t.Error(<-output)
	}
}

func TestExtensionIsRepeatedAfterAReconnect(t *testing.T) {
	for _, by := range []time.Duration{0, time.Hour} {
		b, client := startScripted(t)
		s, held := client.session, &lease{id: leaseOf(1)}
		s.mu.Lock()
		s.held[string(held.id)] = held
		s.mu.Unlock()
		s.extend(held, by)
		redirect(t, client, "")
		b.next(func(frame *pb.ClientFrame) bool { return frame.Hello.GetIncarnation() == 2 })
		again := b.next(func(frame *pb.ClientFrame) bool { return frame.Extend != nil }).Extend[0]
		if (again.RunMs == 0) != (by == 0) {
			t.Errorf("%v was repeated as %d ms", by, again.RunMs)
		}
		s.mu.Lock()
		clear(s.held)
		s.mu.Unlock()
	}
}

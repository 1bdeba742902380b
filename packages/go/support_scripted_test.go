package agenthub

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// scriptedBroker lets a test read and write the frames of a session, in orders that a real broker produces only by chance.
// It accepts sessions and attachments by itself.
type scriptedBroker struct {
	pb.UnimplementedBrokerServer
	pb.UnimplementedRegistryServer
	t        *testing.T
	address  string
	received chan *pb.ClientFrame
	// A nil frame ends the connection.
	outgoing chan *pb.ServerFrame
	// The answers to GetTask. A call waits for the next one.
	views chan *pb.GetTaskResponse
	// The answers to SearchTasks.
	pages chan *pb.SearchTasksResponse
	// The broker's level and version in the next welcome, and the cluster's level in the same frame.
	greeting atomic.Pointer[greeting]
	// The readers of ReadEventStreams, while sharedReads is unset.
	reads chan scriptedRead
	// The calls of ReadEventStreams, for a test that handles their requests itself.
	sharedReads atomic.Pointer[chan scriptedSharedRead]
	// The answers to PutCard. A call waits for the next one.
	puts chan error
	// The answers to ListCards.
	cards chan *pb.ListCardsResponse
}

type greeting struct {
	level, clusterLevel uint32
	version             string
}

// scriptedRead is a reader in a call of ReadEventStreams, which lasts until the test sends its status to end, or the call ends.
type scriptedRead struct {
	pb.Broker_ReadEventStreamsServer
	number  uint32
	request *pb.ReadEventsRequest
	end     chan error
}

// scriptedSharedRead is a call of ReadEventStreams, which lasts until the test sends its status to end, or the client leaves.
type scriptedSharedRead struct {
	pb.Broker_ReadEventStreamsServer
	end chan error
}

func startScripted(t *testing.T) (*scriptedBroker, *Client) {
	t.Helper()
	b := serveScripted(t, greeting{level: minFeatureLevel})
	client := connectAgent(t, b.address, "scripted")
	// Close would wait for answers that the script does not give.
	t.Cleanup(client.abort)
	return b, client
}

func serveScripted(t *testing.T, first greeting) *scriptedBroker {
	t.Helper()
	b := &scriptedBroker{
		t:        t,
		received: make(chan *pb.ClientFrame, 1000),
		outgoing: make(chan *pb.ServerFrame),
		views:    make(chan *pb.GetTaskResponse),
		pages:    make(chan *pb.SearchTasksResponse, 10),
		reads:    make(chan scriptedRead, 10),
		puts:     make(chan error),
		cards:    make(chan *pb.ListCardsResponse, 10),
	}
	b.greeting.Store(&first)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b.address = listener.Addr().String()
	server := grpc.NewServer()
	pb.RegisterBrokerServer(server, b)
	pb.RegisterRegistryServer(server, b)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return b
}

func (b *scriptedBroker) Connect(stream pb.Broker_ConnectServer) error {
	ctx, replies := stream.Context(), make(chan *pb.ServerFrame, 1000)
	go func() {
		for frame, err := stream.Recv(); err == nil; frame, err = stream.Recv() {
			reply := &pb.ServerFrame{Heartbeat: frame.Heartbeat}
			if frame.Hello != nil {
				limits := &pb.Limits{TaskBytes: 1 << 20, BatchTasks: 100, FrameBytes: 1 << 20, ChunkBytes: 256 << 10}
				own := b.greeting.Load()
				reply.Welcome = &pb.Welcome{SessionId: "s", Resumed: frame.Hello.SessionId != "", Limits: limits, Level: own.level, Version: own.version}
				reply.ClusterLevel = own.clusterLevel
			}
			for _, each := range frame.Attach {
				reply.Attached = append(reply.Attached, &pb.Attached{Attachment: each.Attachment})
			}
			if proto.Size(reply) > 0 {
				replies <- reply
			}
			b.received <- frame
		}
	}()
	for {
		var frame *pb.ServerFrame
		select {
		case frame = <-replies:
		case frame = <-b.outgoing:
		case <-ctx.Done():
		}
		if frame == nil {
			return nil
		}
		if err := stream.Send(frame); err != nil {
			return err
		}
	}
}

func (b *scriptedBroker) GetTask(ctx context.Context, _ *pb.GetTaskRequest) (*pb.GetTaskResponse, error) {
	select {
	case view := <-b.views:
		return view, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *scriptedBroker) SearchTasks(_ context.Context, _ *pb.SearchTasksRequest) (*pb.SearchTasksResponse, error) {
	return <-b.pages, nil
}

func (r scriptedRead) send(page *pb.ReadEventsResponse) {
	data, _ := proto.Marshal(page)
	r.Send(&pb.ReadEventStreamsResponse{Pages: []*pb.ReaderPage{{Reader: r.number, Page: data}}})
}

func (r scriptedRead) awaitEnd() {
	select {
	case err := <-r.end:
		end := &pb.ReaderEnd{Reader: r.number}
		if err != nil {
			end.Refusal = &pb.Refusal{Code: uint32(status.Code(err)), Message: err.Error()}
		}
		r.Send(&pb.ReadEventStreamsResponse{Ends: []*pb.ReaderEnd{end}})
	case <-r.Context().Done():
	}
}

// shareReads returns the calls of ReadEventStreams, instead of their readers.
func (b *scriptedBroker) shareReads() <-chan scriptedSharedRead {
	calls := make(chan scriptedSharedRead, 10)
	b.sharedReads.Store(&calls)
	return calls
}

func (b *scriptedBroker) ReadEventStreams(stream pb.Broker_ReadEventStreamsServer) error {
	calls := b.sharedReads.Load()
	if calls == nil {
		for request, err := stream.Recv(); err == nil; request, err = stream.Recv() {
			if start := request.GetStart(); start != nil {
				read := scriptedRead{stream, request.Reader, start, make(chan error, 1)}
				b.reads <- read
				go read.awaitEnd()
			}
		}
		return nil
	}
	read := scriptedSharedRead{stream, make(chan error, 1)}
	*calls <- read
	select {
	case err := <-read.end:
		return err
	case <-stream.Context().Done():
		return nil
	}
}

func (b *scriptedBroker) PutCard(ctx context.Context, _ *pb.PutCardRequest) (*pb.PutCardResponse, error) {
	select {
	case err := <-b.puts:
		return &pb.PutCardResponse{}, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *scriptedBroker) ListCards(_ context.Context, _ *pb.ListCardsRequest) (*pb.ListCardsResponse, error) {
	return <-b.cards, nil
}

// next skips frames until one matches.
func (b *scriptedBroker) next(matches func(*pb.ClientFrame) bool) *pb.ClientFrame {
	b.t.Helper()
	for timeout := time.After(time.Minute); ; {
		select {
		case frame := <-b.received:
			if matches(frame) {
				return frame
			}
		case <-timeout:
			b.t.Fatal("the expected frame did not arrive")
		}
	}
}

func (b *scriptedBroker) nextAttach() *pb.Attach {
	b.t.Helper()
	return b.next(func(frame *pb.ClientFrame) bool { return frame.Attach != nil }).Attach[0]
}

func (b *scriptedBroker) nextPublish() *pb.Publish {
	b.t.Helper()
	return b.next(func(frame *pb.ClientFrame) bool { return frame.Publish != nil }).Publish[0]
}

func (b *scriptedBroker) acknowledge(ack *pb.PublishAck) {
	b.outgoing <- &pb.ServerFrame{PublishAck: []*pb.PublishAck{ack}}
}

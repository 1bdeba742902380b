package main

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
)

// The numbers of fields in session.proto and task.proto.
const (
	clientPublish, clientSettle, clientHeartbeat         = 4, 5, 10
	serverAttached, serverPublished, serverSettled       = 2, 3, 4
	serverDelivery, deliveryLease, deliveryTask, taskID  = 6, 2, 5, 1
	attachedRefusal, publishedRefusal, settledRefusal    = 2, 3, 2
	batchNumber, batchItem, settlementLease, isCompleted = 1, 2, 1, 2
)

// As in the SDK.
const windowBytes = 1 << 20

// stream is a stream of frames in both directions, with its own connection.
type stream struct {
	call    grpc.ClientStream
	sending sync.Mutex
	frame   []byte
}

func connect(address, method string, first []byte) *stream {
	connection := dial(address, grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes))
	call, err := connection.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	must(err)
	s := &stream{call: call}
	if len(first) > 0 {
		s.send(first)
	}
	return s
}

func (s *stream) send(frame []byte) {
	s.sending.Lock()
	defer s.sending.Unlock()
	must(s.call.SendMsg(&frame))
}

// receive returns the next frame, which is valid until the next call.
func (s *stream) receive() []byte {
	must(s.call.RecvMsg(&s.frame))
	return s.frame
}

// beat keeps a session alive.
func (s *stream) beat() {
	for range time.Tick(2 * time.Second) {
		s.send(withField(nil, clientHeartbeat, nil))
	}
}

// fields yields those fields of a message that are bytes or messages.
func fields(message []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for rest := message; len(rest) > 0; {
			number, kind, size := protowire.ConsumeTag(rest)
			must(protowire.ParseError(size))
			rest = rest[size:]
			size = protowire.ConsumeFieldValue(number, kind, rest)
			must(protowire.ParseError(size))
			if kind == protowire.BytesType {
				if value, _ := protowire.ConsumeBytes(rest); !yield(number, value) {
					return
				}
			}
			rest = rest[size:]
		}
	}
}

func field(message []byte, wanted protowire.Number) []byte {
	for number, value := range fields(message) {
		if number == wanted {
			return value
		}
	}
	return nil
}

func withField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

// batchFrame makes a frame with one Publish or Settle, whose items are serialized.
func batchFrame(kind protowire.Number, number int, items []byte) []byte {
	head := protowire.AppendVarint(protowire.AppendTag(nil, batchNumber, protowire.VarintType), uint64(number))
	frame := protowire.AppendTag(make([]byte, 0, len(items)+32), kind, protowire.BytesType)
	frame = protowire.AppendVarint(frame, uint64(len(head)+len(items)))
	return append(append(frame, head...), items...)
}

func expectNo(refusal protowire.Number, answer []byte) {
	if found := field(answer, refusal); found != nil {
		panic(fmt.Sprintf("refused: %q", found))
	}
}

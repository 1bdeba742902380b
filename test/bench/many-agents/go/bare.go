package main

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// A frame of ../bare-grpc has its kind in one byte, its receiver and its sender in four bytes each, and the payload.
const (
	heartbeatFrame = iota
	requestFrame
	answerFrame
)

const (
	senderAt  = 5
	payloadAt = 9
	// As in a session of AgentHub.
	heartbeatEvery = 3 * time.Second
	// A fixed window saves the pings with which grpc-go estimates one.
	windowBytes = 1 << 20
)

func connectBare(o options, agent int, handle handler) request {
	connection := must(grpc.NewClient(o.Addresses[0], grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes)))
	description := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	stream := must(connection.NewStream(context.Background(), description, "/bare.Relay/Open", grpc.ForceCodec(raw{})))
	var sending sync.Mutex
	send := func(kind byte, to int, payload []byte) {
		header := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{kind}, uint32(to)), uint32(agent))
		sending.Lock()
		defer sending.Unlock()
		check(stream.SendMsg(append(header, payload...)))
	}
	receive := func() (frame []byte) {
		check(stream.RecvMsg(&frame))
		return frame
	}
	// The relay knows the agent when the first heartbeat has returned.
	send(heartbeatFrame, agent, nil)
	receive()
	go func() {
		for range time.Tick(heartbeatEvery) {
			send(heartbeatFrame, agent, nil)
		}
	}()
	var requests pending
	go func() {
		for {
			switch frame := receive(); frame[0] {
			case requestFrame:
				go func() { send(answerFrame, int(binary.BigEndian.Uint32(frame[senderAt:])), handle(frame[payloadAt:])) }()
			case answerFrame:
				requests.resolve(frame[payloadAt:])
			}
		}
	}()
	return func(to int, payload []byte) []byte {
		answered := requests.expect(payload)
		send(requestFrame, to, payload)
		return <-answered
	}
}

// raw is a codec that passes bytes through unchanged.
type raw struct{}

func (raw) Name() string                     { return "proto" }
func (raw) Marshal(from any) ([]byte, error) { return from.([]byte), nil }
func (raw) Unmarshal(data []byte, to any) error {
	*to.(*[]byte) = slices.Clone(data)
	return nil
}

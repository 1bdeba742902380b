package agenthub

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	pb "agenthub/agenthubv1"
)

// link is a connection with its queue of outgoing frames. Frames for a nil link are dropped: senders that need an
// acknowledgement resend on the next connection.
type link struct {
	conn       *grpc.ClientConn
	readers    *readerConn
	outgoing   func(context.Context) context.Context
	disconnect func()
	wake       chan struct{}
	welcomed   bool
	// Whether the broker is draining, and running tasks are being finished.
	draining bool
	// Whether the session is leaving because the token was refused.
	expired bool
	frames  []*pb.ClientFrame
	batcher batcher
	// The calls on conn that may finish after a redirect.
	calls sync.WaitGroup
}

func (l *link) send(frame *pb.ClientFrame) {
	if l == nil {
		return
	}
	l.frames, l.batcher.open = append(l.frames, frame), nil
	l.signal()
}

func (l *link) take() []*pb.ClientFrame {
	frames := l.frames
	l.frames, l.batcher.open = nil, nil
	// A pending signal is for these frames.
	select {
	case <-l.wake:
	default:
	}
	return frames
}

func (l *link) signal() { wakeUp(l.wake) }

// wakeUp signals a channel with a capacity of one, unless a signal is pending.
func wakeUp(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

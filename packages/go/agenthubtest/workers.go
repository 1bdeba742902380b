package agenthubtest

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"agenthub"
	pb "agenthub/agenthubv1"
	"agenthub/internal/testhooks"
)

// How long aborted handlers get to return, so that they don't overlap with later ones.
const abortTimeout = 5 * time.Second

// A client does not reconnect after this code.
var errCrashed = status.Error(codes.PermissionDenied, "the worker has crashed")

// StartWorkers starts the workers of a program with [Workers.Work], and returns. It is called again after a crash.
type StartWorkers func(*Workers)

// Workers stands for one process of a program.
type Workers struct {
	// Client is the connection of the process, for handlers that need one. The harness closes it.
	Client *agenthub.Client

	setup      setup
	probe      *probe
	ctx        context.Context
	cancel     context.CancelFunc
	running    sync.WaitGroup
	hasCrashed atomic.Bool
	// Guarded by the lock of the probe.
	attached attachedWorkers
}

// Work runs [agenthub.Client.Work] in the background, without a grace period. An error fails the test. Workers of one mailbox
// share its tasks, so start a stub instead of the real handler; see [TaskRun.Warnings].
func (w *Workers) Work(mailbox string, handler agenthub.Handler, options *agenthub.WorkOptions) {
	own := *cmp.Or(options, &agenthub.WorkOptions{})
	own.Grace, own.Version = -1, cmp.Or(own.Version, w.setup.Version)
	if w.setup.rootVersion != nil && mailbox == w.probe.root.mailbox {
		own.Version = *w.setup.rootVersion
	}
	w.running.Go(func() {
		if err := w.Client.Work(w.ctx, mailbox, handler, &own); err != nil && w.ctx.Err() == nil && !w.hasCrashed.Load() {
			w.probe.fail(err)
		}
	})
}

func connectWorkers(s setup, namespace string, p *probe) (w *Workers, err error) {
	w = &Workers{setup: s, probe: p, attached: attachedWorkers{}}
	interceptors := []grpc.DialOption{grpc.WithChainStreamInterceptor(w.openStream), grpc.WithChainUnaryInterceptor(w.invoke)}
	hooks := testhooks.Hooks{SkipsRetryDelays: true, KeepsParents: true, DialOptions: interceptors, OnStepResult: p.stepReturned}
	if s.briefSleeps != nil {
		hooks.KeepsWorker = p.keepsWorker
	}
	if w.Client, err = s.connect(namespace, hooks); err != nil {
		return nil, err
	}
	w.ctx, w.cancel = context.WithCancel(s.ctx)
	return w, nil
}

func (w *Workers) stop() {
	w.cancel()
	w.Client.Close()
	ctx, returned := context.WithTimeout(context.Background(), abortTimeout)
	go func() {
		w.running.Wait()
		returned()
	}()
	<-ctx.Done()
}

func (w *Workers) invoke(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, conn, options...)
	if page, ok := reply.(*pb.ReadJournalResponse); ok {
		for _, event := range page.Events {
			w.probe.answerers.restore(event)
		}
	}
	return err
}

func (w *Workers) openStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil || method != pb.Broker_Connect_FullMethodName {
		return stream, err
	}
	return probedStream{stream, w}, nil
}

// probedStream is the session of the workers. After a crash, no frame passes in either direction.
type probedStream struct {
	grpc.ClientStream
	workers *Workers
}

func (s probedStream) SendMsg(message any) error {
	// A copy, because the client may send parts of the frame again.
	frame := proto.CloneOf(message.(*pb.ClientFrame))
	if !s.observe(func(p *probe) {
		p.list(s.workers.attached.update(frame)...)
		p.sending(frame)
	}) {
		return nil
	}
	return s.ClientStream.SendMsg(frame)
}

func (s probedStream) RecvMsg(message any) error {
	if err := s.ClientStream.RecvMsg(message); err != nil {
		return err
	}
	if !s.observe(func(p *probe) { s.workers.hasCrashed.Store(p.receiving(message.(*pb.ServerFrame))) }) {
		return errCrashed
	}
	return nil
}

// observe calls read with the lock of the probe, and reports whether the frame may pass.
func (s probedStream) observe(read func(*probe)) bool {
	w := s.workers
	w.probe.mu.Lock()
	defer w.probe.mu.Unlock()
	if !w.hasCrashed.Load() {
		read(w.probe)
	}
	return !w.hasCrashed.Load()
}

// Trailer is empty after a crash, because the real stream has not ended yet.
func (s probedStream) Trailer() metadata.MD {
	if s.workers.hasCrashed.Load() {
		return nil
	}
	return s.ClientStream.Trailer()
}

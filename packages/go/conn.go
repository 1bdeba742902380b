package agenthub

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"runtime"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const (
	// The timeout of the first connection attempt. It grows after failures: a broker that is slow because all its clients
	// reconnect at once would become slower still if they all timed out and started over.
	dialTimeout          = 5 * time.Second
	maxDialTimeoutFactor = 4
	// How long to wait between attempts to connect. The session is lost after ten seconds.
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 2 * time.Second
	// After the death of its broker, a session makes so many short attempts at the witness, which may be a proxy that sends it
	// back to that broker. Each may take quickDial longer than the last successful one. They don't count as failures.
	quickDials = 5
	quickDial  = 750 * time.Millisecond
)

var (
	errHeartbeatTimeout = errors.New("no heartbeat from the broker in time")
	errGoAway           = errors.New("the broker has asked to reconnect")
	errRedirectFailed   = errors.New("a redirect has failed")
)

// run reconnects until ctx is done, the session is closed, or the broker refuses it permanently.
func (s *session) run(ctx context.Context) {
	logged := map[string]bool{}
	for failures, quickLeft := 0, 0; ; {
		welcomed, err := s.runConnection(ctx, failures, quickLeft > 0)
		if welcomed {
			failures, quickLeft = 0, 0
			clear(logged)
		}
		s.mu.Lock()
		saidGoodbye := s.saidGoodbye || ctx.Err() != nil
		s.mu.Unlock()
		if saidGoodbye {
			s.end(ErrClosed)
			return
		}
		if tooOld, ok := err.(tooOldError); ok {
			s.end(tooOld.refusal)
			return
		}
		pause := retryPause(failures)
		switch {
		case err == errBrokerDead:
			quickLeft = quickDials
		case quickLeft > 0:
			quickLeft--
		default:
			failures++
		}
		if refusal := (*Error)(nil); errors.As(err, &refusal) {
			// If an established session is refused, its token has expired, and the next one may be valid.
			expired := welcomed && refusal.Code == codes.Unauthenticated
			switch {
			case refusal.Code == codes.Aborted || refusal.Field == "hello.session_id":
				// Another client has taken over the session id, so begin a new session.
				s.mu.Lock()
				s.id = ""
				s.mu.Unlock()
			case fatalCodes[refusal.Code] && !expired:
				s.end(err)
				return
			}
			pause = max(pause, refusal.RetryAfter)
		}
		if s.proxyCuts.disconnected(err) {
			// The next attempt shows whether the proxy or the broker is at fault.
			s.log.Debug("reconnecting to AgentHub", "error", err)
		} else if text := err.Error(); !logged[text] && err != errGoAway && err != errRedirectFailed {
			logged[text] = true
			s.log.Warn("reconnecting to AgentHub", "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

var fatalCodes = map[codes.Code]bool{
	codes.InvalidArgument:  true,
	codes.PermissionDenied: true,
	codes.Unauthenticated:  true,
	codes.Unimplemented:    true,
}

// runConnection connects, and handles incoming frames until the connection ends.
func (s *session) runConnection(running context.Context, failures int, isQuick bool) (welcomed bool, err error) {
	ctx, cancel := context.WithCancelCause(running)
	defer cancel(nil)
	s.mu.Lock()
	redirect := s.next
	// A redirect is tried once; after that the configured addresses apply again.
	s.next = ""
	s.mu.Unlock()
	l := &link{disconnect: func() { cancel(errGoAway) }, wake: make(chan struct{}, 1)}
	defer func() {
		s.mu.Lock()
		if redirect != "" && !welcomed && !errors.As(err, new(tooOldError)) {
			s.avoid(redirect, err)
			// A refusal at a redirect address may not come from a broker, so it is not fatal.
			err = errRedirectFailed
		}
		s.link, s.lastError = nil, err
		s.mu.Unlock()
		if isQuick && !welcomed && l.conn != nil {
			s.dialer.failover.brokerDied(l.conn.Target())
		}
		switch {
		case err == errGoAway:
			go s.closeAfterCalls(running, l)
		case welcomed:
			l.conn.Close()
		case l.conn != nil:
			// Close waits for a running DNS lookup, which may hang for longer than the grace period.
			go l.conn.Close()
		}
	}()
	if l.conn, l.outgoing, err = s.dialer.dial(ctx, redirect, failures); err != nil {
		return false, err
	}
	timeout := dialTimeout
	// A failed redirect must leave time to resume the session at a configured address.
	if redirect == "" {
		timeout *= time.Duration(min(failures+1, maxDialTimeoutFactor))
	}
	if isQuick {
		timeout = min(dialTimeout, s.lastDial+quickDial)
	}
	dialedAt := time.Now()
	watchdog := time.AfterFunc(timeout, func() { cancel(errHeartbeatTimeout) })
	defer watchdog.Stop()
	address := l.conn.Target()
	if redirect != "" {
		go s.findFallback(ctx, l, redirect, func() { cancel(errRedirectFailed) })
	} else if spare := s.dialer.failover.hedge(ctx, l.conn, func() (*grpc.ClientConn, error) { return s.dialer.openForSession(address) }); spare != nil {
		go l.conn.Close()
		l.conn = spare
	}
	stream, err := pb.NewBrokerClient(l.conn).Connect(l.outgoing(ctx))
	if err != nil {
		return false, cmp.Or(context.Cause(ctx), error(statusError(err, nil)))
	}
	l.batcher.inFlight = map[uint64][]*call{}
	l.readers = newReaderConn(s.dialer.failover, l.outgoing, func() (*grpc.ClientConn, error) { return s.dialer.open(address) })
	defer l.readers.close()
	s.sendHello(l)
	written := make(chan struct{})
	go func() {
		defer close(written)
		if err := s.write(ctx, l, stream); err != nil && !errors.Is(err, io.EOF) {
			cancel(err)
		}
	}()
	defer func() {
		cancel(nil)
		<-written
	}()
	silence := &silenceWatch{dialer: &s.dialer, link: l, onDead: func() { cancel(errBrokerDead) }}
	for {
		frame, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			err = status.Error(codes.Unavailable, "the broker has ended the connection")
		}
		if err != nil {
			return l.welcomed, cmp.Or(context.Cause(ctx), error(statusError(err, stream.Trailer())))
		}
		if refusal := checkBroker(frame); refusal != nil {
			return l.welcomed, tooOldError{refusal}
		}
		s.mu.Lock()
		s.handleFrame(ctx, l, frame)
		watchdog.Reset(3 * s.heartbeat)
		if frame.Welcome != nil && silence.heartbeat == 0 {
			silence.broker, silence.heartbeat = frame.Welcome.Broker, s.heartbeat
			s.lastDial = time.Since(dialedAt)
			go silence.run(ctx)
		}
		silence.heard(ctx, frame.CutOff)
		s.mu.Unlock()
	}
}

// sendHello sends the hello with the session's leases and attachments.
func (s *session) sendHello(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.incarnation++
	hello := &pb.Hello{
		SessionId:                s.id,
		Incarnation:              s.incarnation,
		Client:                   s.client,
		AttachmentsComplete:      true,
		ReadsPayloadRefs:         true,
		ReadsJournals:            true,
		ReplayVersion:            continuedReplayVersion,
		FailsOverQuickly:         true,
		SettleAcksMayWaitBriefly: !s.closing,
	}
	if s.id != "" {
		hello.InFlight = s.leases()
	}
	frame := &pb.ClientFrame{Hello: hello}
	for _, each := range s.attachments {
		frame.Attach = append(frame.Attach, each.spec)
	}
	s.link = l
	s.taskIDs.forgetSuggestions()
	l.send(frame)
}

// write sends the queued frames and the heartbeats.
func (s *session) write(ctx context.Context, l *link, stream pb.Broker_ConnectClient) error {
	// Before the welcome there are no heartbeats, and the welcome wakes us.
	var heartbeats <-chan time.Time
	due := true
	for {
		// Go runs a woken goroutine next, so the writer would find only the call that woke it. Goroutines that are ready
		// to run add theirs first. Without any, this returns at once. A heartbeat must not wait for busy handlers.
		if !due {
			runtime.Gosched()
		}
		s.mu.Lock()
		if l.welcomed && due {
			due, heartbeats = false, time.After(s.heartbeat)
			l.send(&pb.ClientFrame{Heartbeat: s.newHeartbeat()})
		}
		if l.welcomed {
			s.writer.flush(l)
		}
		frames := l.take()
		s.mu.Unlock()
		for _, frame := range frames {
			s.proxyCuts.sent(proto.Size(frame))
			if err := stream.Send(frame); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		case <-heartbeats:
			due = true
		}
	}
}

// handleFrame handles a frame from the broker.
func (s *session) handleFrame(ctx context.Context, l *link, frame *pb.ServerFrame) {
	if frame.Welcome != nil {
		s.welcomed(l, frame.Welcome)
	}
	s.clusterLevel = cmp.Or(frame.ClusterLevel, s.clusterLevel)
	for _, each := range frame.Suggestions {
		s.taskIDs.suggested(each)
	}
	for _, each := range frame.Attached {
		s.attached(each)
	}
	for _, ack := range frame.PublishAck {
		s.published(ack, l.batcher.acknowledged(ack.Batch))
	}
	for _, ack := range frame.SettleAck {
		s.settled(ack, l.batcher.acknowledged(ack.Batch))
	}
	for _, each := range frame.Abort {
		s.abortLease(each.Lease, errors.New(each.Reason))
	}
	for _, ack := range frame.WriteAck {
		s.writer.acknowledged(ack)
		s.costAcknowledged(ack)
	}
	// Progress comes first, because a result in the same frame ends its request.
	for _, each := range frame.Progress {
		s.progressed(each)
	}
	for _, each := range frame.Delivery {
		s.delivered(each)
	}
	for _, each := range frame.Cancel {
		if each.Refusal != nil && refused(each.Refusal).temporary() {
			s.retryAfter(each.Call, refused(each.Refusal).RetryAfter)
		} else {
			s.answered(each.Call, answer{})
		}
	}
	if frame.ListInFlight {
		l.send(&pb.ClientFrame{InFlight: &pb.InFlight{Leases: s.leases()}})
	}
	if frame.GoAway != nil {
		s.handleGoAway(ctx, l, frame.GoAway)
	}
	if l.draining && len(s.held) == 0 && !s.settling() {
		l.disconnect()
	}
}

func (s *session) welcomed(l *link, welcome *pb.Welcome) {
	l.welcomed = true
	s.proxyCuts.connected(welcome.Broker, welcome.Resumed)
	l.signal()
	s.id, s.limits, s.clusterLevel = welcome.SessionId, welcome.Limits, welcome.Level
	s.namespace, s.ownRequester = welcome.Namespace, welcome.OwnRequester
	s.heartbeat = time.Duration(cmp.Or(welcome.HeartbeatMs, 3000)) * time.Millisecond
	for _, each := range s.held {
		if !welcome.Resumed {
			s.drop(each, errors.New("the session has expired at the broker"))
		} else if left := max(time.Until(each.until), 0); left > 0 || each.restartsLimit {
			// The extension may have been lost with the connection.
			each.restartsLimit = false
			l.send(&pb.ClientFrame{Extend: []*pb.Extend{{Lease: each.id, RunMs: milliseconds(left)}}})
		}
	}
	for _, number := range slices.Sorted(maps.Keys(s.calls)) {
		s.send(number)
	}
	s.writer.resend()
	s.resendCosts()
	s.changed.Broadcast()
}

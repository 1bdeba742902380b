package agenthub

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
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
	// The size at which no more batches are added to a frame.
	frameBytes = 512 << 10
	// The retry delay after a temporary refusal that names none.
	defaultRetryDelay = 200 * time.Millisecond
	// How often to retry an attachment that a policy has denied.
	deniedRetryInterval = 5 * time.Second
	// The share of a draining broker's deadline that may be used to finish running tasks.
	drainShare = 0.8
)

var (
	errHeartbeatTimeout = errors.New("no heartbeat from the broker in time")
	errGoAway           = errors.New("the broker has asked to reconnect")
)

// session implements docs/protocol.md over any number of consecutive connections. It keeps its leases across
// reconnects, and resends everything that was not acknowledged.
type session struct {
	dialer    dialer
	client    string
	log       *slog.Logger
	proxyCuts proxyCutDetector
	// Closed when the session is over.
	terminated chan struct{}

	mu sync.Mutex
	// Signalled after each state change that a goroutine may be waiting for.
	changed     *sync.Cond
	id          string
	incarnation uint32
	// The current connection, or nil.
	link      *link
	limits    *pb.Limits
	level     uint32
	heartbeat time.Duration
	// Why there is no connection.
	lastError error
	// The redirect address from a draining broker.
	next string
	// closing: Close was called, so no worker may start. saidGoodbye: the goodbye was sent.
	closing, saidGoodbye bool
	// Why the session has ended.
	err         error
	last        uint64
	attachments map[uint32]*attachment
	// Unsettled deliveries, by lease.
	held map[string]*lease
	// Unacknowledged calls, by number.
	calls  map[uint64]*call
	writer writer
	// The size of the publishes in calls.
	unacknowledged int
	// How many requests were abandoned before the broker acknowledged their task.
	abandoned  int
	progressed func(*pb.Progress)
}

// attachment is a subscription to a mailbox.
type attachment struct {
	spec *pb.Attach
	// Called for each delivery, with the session locked. It must not block.
	deliver func(*pb.Delivery, *lease)
	// Closed when the broker has accepted it.
	ready chan struct{}
	// Whether a policy change has revoked the permission.
	denied bool
	// Closed when there will be no more deliveries, because of err.
	terminated chan struct{}
	err        error
}

func (a *attachment) accepted() bool {
	select {
	case <-a.ready:
		return true
	default:
		return false
	}
}

// lease is the right to work on a task.
type lease struct {
	id         []byte
	attachment *attachment
	// Cancels the handler's context with a cause. Set by the receiver of the delivery.
	cancel context.CancelCauseFunc
	// The end of the last time limit extension.
	until time.Time
	// Whether the broker has aborted the lease, and waits for the work to stop before it frees the throttle slot.
	aborted bool
}

// call is a frame that needs an acknowledgement.
type call struct {
	frame *pb.ClientFrame
	size  int
	// Buffered, so that sending the answer never blocks.
	answer chan answer
	// How often the call has been sent.
	sends int
	// Whether the call releases an aborted lease, which must not be listed as in flight.
	aborted bool
}

type answer struct {
	// Set for a publish.
	ack *pb.PublishAck
	// Whether the call was sent more than once, so that an earlier copy may have taken effect.
	resent bool
	err    error
}

func newSession(dialer dialer, client string, log *slog.Logger) *session {
	s := &session{
		dialer:      dialer,
		client:      client,
		log:         log,
		proxyCuts:   proxyCutDetector{log: log},
		terminated:  make(chan struct{}),
		heartbeat:   3 * time.Second,
		attachments: map[uint32]*attachment{},
		held:        map[string]*lease{},
		calls:       map[uint64]*call{},
	}
	s.changed = sync.NewCond(&s.mu)
	s.writer = writer{session: s, inFlight: map[uint64][]*output{}}
	return s
}

// run reconnects until ctx is done, the session is closed, or the broker refuses it permanently.
func (s *session) run(ctx context.Context) {
	logged := map[string]bool{}
	for failures := 0; ; {
		welcomed, err := s.runConnection(ctx, failures)
		if welcomed {
			failures = 0
			clear(logged)
		}
		s.mu.Lock()
		saidGoodbye := s.saidGoodbye || ctx.Err() != nil
		s.mu.Unlock()
		if saidGoodbye {
			s.end(ErrClosed)
			return
		}
		pause := retryPause(failures)
		failures++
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
		} else if text := err.Error(); !logged[text] && !errors.Is(err, errGoAway) {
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
func (s *session) runConnection(ctx context.Context, failures int) (welcomed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.mu.Lock()
	address := s.next
	// A redirect is tried once; after that the configured addresses apply again.
	s.next = ""
	s.mu.Unlock()
	defer func() {
		if address != "" && !welcomed {
			// Hide the error's type: a refusal at a redirect address may not come from a broker, so it is not fatal.
			err = fmt.Errorf("%s: %s", address, err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.link, s.lastError = nil, err
	}()
	conn, outgoing, err := s.dialer.dial(ctx, address, failures)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	watchdog := time.AfterFunc(time.Duration(min(failures+1, maxDialTimeoutFactor))*dialTimeout, func() { cancel(errHeartbeatTimeout) })
	defer watchdog.Stop()
	stream, err := pb.NewBrokerClient(conn).Connect(outgoing(ctx))
	if err != nil {
		return false, cmp.Or(context.Cause(ctx), error(statusError(err, nil)))
	}
	l := &link{conn: conn, outgoing: outgoing, disconnect: func() { cancel(errGoAway) }, wake: make(chan struct{}, 1)}
	l.readers = newReaderPool(func() (*grpc.ClientConn, error) { return s.dialer.open(conn.Target()) })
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
	for {
		frame, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			err = status.Error(codes.Unavailable, "the broker has ended the connection")
		}
		if err != nil {
			return l.welcomed, cmp.Or(context.Cause(ctx), error(statusError(err, stream.Trailer())))
		}
		s.mu.Lock()
		s.handleFrame(l, frame)
		watchdog.Reset(3 * s.heartbeat)
		s.mu.Unlock()
	}
}

// sendHello sends the hello with the session's leases and attachments.
func (s *session) sendHello(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.incarnation++
	hello := &pb.Hello{SessionId: s.id, Incarnation: s.incarnation, Client: s.client, AttachmentsComplete: true}
	if s.id != "" {
		hello.InFlight = s.leases()
	}
	frame := &pb.ClientFrame{Hello: hello}
	for _, each := range s.attachments {
		frame.Attach = append(frame.Attach, each.spec)
	}
	s.link = l
	l.send(frame)
}

// write sends the queued frames and the heartbeats.
func (s *session) write(ctx context.Context, l *link, stream pb.Broker_ConnectClient) error {
	var nextHeartbeat time.Time
	for {
		s.mu.Lock()
		if l.welcomed && !time.Now().Before(nextHeartbeat) {
			nextHeartbeat = time.Now().Add(s.heartbeat)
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
		if len(frames) > 0 {
			continue
		}
		// Before the welcome there are no heartbeats, and the welcome wakes us.
		var due <-chan time.Time
		if !nextHeartbeat.IsZero() {
			due = time.After(time.Until(nextHeartbeat))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		case <-due:
		}
	}
}

// newHeartbeat returns a heartbeat, which renews all leases and carries their count and hash.
func (s *session) newHeartbeat() *pb.Heartbeat {
	var hash uint32
	for id := range s.held {
		for word := range 4 {
			hash ^= binary.LittleEndian.Uint32([]byte(id[4*word : 4*word+4]))
		}
	}
	return &pb.Heartbeat{InFlight: uint32(len(s.held)), Hash: hash}
}

// leases returns the held leases, and those whose settlement is not yet acknowledged.
func (s *session) leases() [][]byte {
	var ids [][]byte
	for _, each := range s.held {
		ids = append(ids, each.id)
	}
	for _, each := range s.calls {
		for _, settle := range each.frame.Settle {
			if !each.aborted {
				ids = append(ids, settle.Settlements[0].Lease)
			}
		}
	}
	return ids
}

// handleFrame handles a frame from the broker.
func (s *session) handleFrame(l *link, frame *pb.ServerFrame) {
	if frame.Welcome != nil {
		s.welcomed(l, frame.Welcome)
	}
	for _, each := range frame.Attached {
		s.attached(each)
	}
	for _, ack := range frame.PublishAck {
		s.answered(ack.Batch, answer{ack: ack})
	}
	for _, ack := range frame.SettleAck {
		s.settled(ack)
	}
	for _, each := range frame.Abort {
		s.abortLease(each.Lease, errors.New(each.Reason))
	}
	for _, ack := range frame.WriteAck {
		s.writer.acknowledged(ack)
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
		s.handleGoAway(l, frame.GoAway)
	}
	if l.draining && len(s.held) == 0 && !s.settling() {
		l.disconnect()
	}
}

func (s *session) welcomed(l *link, welcome *pb.Welcome) {
	l.welcomed = true
	s.proxyCuts.connected(welcome.Broker, welcome.Resumed)
	l.signal()
	s.id, s.limits, s.level = welcome.SessionId, welcome.Limits, welcome.Level
	s.heartbeat = time.Duration(cmp.Or(welcome.HeartbeatMs, 3000)) * time.Millisecond
	for _, each := range s.held {
		if !welcome.Resumed {
			s.drop(each, errors.New("the session has expired at the broker"))
		} else if left := time.Until(each.until); left > 0 {
			// The extension may have been lost with the connection.
			l.send(&pb.ClientFrame{Extend: []*pb.Extend{{Lease: each.id, RunMs: milliseconds(left)}}})
		}
	}
	for _, number := range slices.Sorted(maps.Keys(s.calls)) {
		s.send(number)
	}
	s.writer.resend()
	s.changed.Broadcast()
}

func (s *session) handleGoAway(l *link, away *pb.GoAway) {
	if !away.Draining {
		// A redirect for rebalancing is ignored, because its address may be unreachable from here.
		if away.Address == "" {
			l.disconnect()
		}
		return
	}
	s.next = away.Address
	if away.Address != "" {
		l.disconnect()
		return
	}
	// There may be no other broker, so finish running tasks first.
	l.draining = true
	time.AfterFunc(time.Duration(float64(away.DeadlineMs)*drainShare)*time.Millisecond, l.disconnect)
}

// await blocks until ready returns true. It fails if ctx is done or the session ends first. The caller holds s.mu.
func (s *session) await(ctx context.Context, ready func() bool) error {
	stop := context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})
	defer stop()
	for !ready() {
		if s.err != nil {
			return s.err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		s.changed.Wait()
	}
	return nil
}

// connected waits for a connection.
func (s *session) connected(ctx context.Context) (*link, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.await(ctx, func() bool { return s.link != nil && s.link.welcomed })
	if err != nil && s.err == nil && s.lastError != nil {
		err = fmt.Errorf("%w (%w)", s.lastError, err)
	}
	return s.link, err
}

// isClosing reports whether the session has ended, or is about to.
func (s *session) isClosing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing || s.err != nil
}

// end ends the session, and fails its leases, calls and attachments with err.
func (s *session) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	for _, each := range s.held {
		s.drop(each, err)
	}
	for number := range s.calls {
		s.answered(number, answer{err: err})
	}
	for _, each := range s.attachments {
		s.detach(each, err)
	}
	close(s.terminated)
	s.changed.Broadcast()
}

// ── Attachments ──────────────────────────────────────────────────────────────────────────────────

// attach subscribes to a mailbox. The attachment's channels report the outcome.
func (s *session) attach(spec *pb.Attach, deliver func(*pb.Delivery, *lease)) (*attachment, error) {
	if s.err != nil {
		return nil, s.err
	}
	for _, each := range s.attachments {
		if each.spec.Mailbox == spec.Mailbox && strings.HasPrefix(spec.Mailbox, "reply:") {
			// Two readers would each get only some of the results.
			return nil, fmt.Errorf("agenthub: %s already has a reader, perhaps for requests: use another agent for one of them", spec.Mailbox)
		}
	}
	s.last++
	spec.Attachment = uint32(s.last)
	a := &attachment{spec: spec, deliver: deliver, ready: make(chan struct{}), terminated: make(chan struct{})}
	s.attachments[spec.Attachment] = a
	s.link.send(&pb.ClientFrame{Attach: []*pb.Attach{spec}})
	return a, nil
}

// detach unsubscribes. Leases that are held stay held.
func (s *session) detach(a *attachment, why error) {
	if s.attachments[a.spec.Attachment] != a {
		return
	}
	delete(s.attachments, a.spec.Attachment)
	a.err = why
	close(a.terminated)
	s.changed.Broadcast()
	s.link.send(&pb.ClientFrame{Detach: []*pb.Detach{{Attachment: a.spec.Attachment}}})
}

func (s *session) attached(attached *pb.Attached) {
	a := s.attachments[attached.Attachment]
	if a == nil {
		return
	}
	if attached.Refusal == nil {
		if !a.accepted() {
			close(a.ready)
		}
		a.denied = false
		return
	}
	refusal := refused(attached.Refusal)
	pause := max(refusal.RetryAfter, defaultRetryDelay)
	switch {
	case refusal.temporary():
	// A denied reply mailbox is not retried, so that requests fail instead of waiting forever.
	case refusal.Code == codes.PermissionDenied && a.accepted() && !strings.HasPrefix(a.spec.Mailbox, "reply:"):
		if !a.denied {
			s.log.Error("detached until the policy allows it again", "mailbox", a.spec.Mailbox, "error", refusal)
		}
		a.denied = true
		pause = deniedRetryInterval
	default:
		s.detach(a, refusal)
		return
	}
	// Retry only on this link. The next connection sends the attachment in its hello.
	l := s.link
	time.AfterFunc(pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.attachments[a.spec.Attachment] == a {
			l.send(&pb.ClientFrame{Attach: []*pb.Attach{a.spec}})
		}
	})
}

// ── Leases ───────────────────────────────────────────────────────────────────────────────────────

func (s *session) delivered(delivery *pb.Delivery) {
	a := s.attachments[delivery.Attachment]
	if len(delivery.Lease) == 0 {
		// A copy for a listener.
		if a != nil {
			a.deliver(delivery, nil)
		}
		return
	}
	held := &lease{id: delivery.Lease, attachment: a, cancel: func(error) {}}
	s.held[string(held.id)] = held
	if a == nil {
		// The delivery raced with the detach.
		s.settle(held, release(0))
		return
	}
	a.deliver(delivery, held)
}

// abortLease stops the work on a lease that the broker has ended.
func (s *session) abortLease(id []byte, why error) {
	if held := s.held[string(id)]; held != nil {
		held.aborted = true
		s.drop(held, why)
	}
}

// drop forgets a lease, and cancels its handler.
func (s *session) drop(held *lease, why error) {
	delete(s.held, string(held.id))
	held.cancel(why)
	s.changed.Broadcast()
}

// settle ends a lease, if it is still ours. An aborted lease is released instead, which frees its throttle slot.
func (s *session) settle(held *lease, settlement *pb.Settlement) {
	if held.aborted {
		held.aborted = false
		s.finish(held.id, release(0)).aborted = true
		return
	}
	if s.held[string(held.id)] != held {
		return
	}
	s.finish(held.id, settlement)
	s.drop(held, context.Canceled)
}

func (s *session) finish(lease []byte, settlement *pb.Settlement) *call {
	settlement.Lease = lease
	return s.startCall(&pb.ClientFrame{Settle: []*pb.Settle{{Settlements: []*pb.Settlement{settlement}}}})
}

// release returns the settlement that requeues a task without using an attempt.
func release(after time.Duration) *pb.Settlement {
	return &pb.Settlement{Verdict: &pb.Settlement_Released{Released: &pb.Released{AfterMs: milliseconds(after)}}}
}

// releaseAll requeues the tasks that an attachment still holds, without using an attempt.
func (s *session) releaseAll(a *attachment) {
	for _, each := range s.held {
		if each.attachment == a {
			s.settle(each, release(0))
		}
	}
}

func (s *session) settling() bool {
	for _, each := range s.calls {
		if each.frame.Settle != nil {
			return true
		}
	}
	return false
}

func (s *session) settled(ack *pb.SettleAck) {
	c := s.calls[ack.Batch]
	if c == nil {
		return
	}
	for _, each := range ack.Refused {
		if c.aborted {
			// The broker refuses every settlement of an aborted lease.
			break
		}
		refusal := refused(each)
		settlement := c.frame.Settle[0].Settlements[0]
		if refusal.temporary() {
			s.retryAfter(ack.Batch, refusal.RetryAfter)
			return
		}
		if refusal.Code == codes.ResourceExhausted && settlement.GetFailed() == nil {
			// The result is too large, and the lease is still held, so fail the task.
			s.answered(ack.Batch, answer{})
			s.finish(settlement.Lease, failure(refusal.Message, false))
			return
		}
		s.log.Debug("a settlement came too late", "reason", refusal.Message)
	}
	s.answered(ack.Batch, answer{})
}

// extend extends the time limit of an attempt.
func (s *session) extend(held *lease, by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[string(held.id)] == held {
		held.until = time.Now().Add(by)
		s.link.send(&pb.ClientFrame{Extend: []*pb.Extend{{Lease: held.id, RunMs: milliseconds(by)}}})
	}
}

// ── Calls ────────────────────────────────────────────────────────────────────────────────────────

// startCall sends a frame, and resends it on each new connection until it is acknowledged.
func (s *session) startCall(frame *pb.ClientFrame) *call {
	s.last++
	for _, each := range frame.Publish {
		each.Batch = s.last
	}
	for _, each := range frame.Settle {
		each.Batch = s.last
	}
	for _, each := range frame.Cancel {
		each.Call = s.last
	}
	c := &call{frame: frame, size: proto.Size(frame), answer: make(chan answer, 1)}
	if s.err != nil {
		c.answer <- answer{err: s.err}
		return c
	}
	s.calls[s.last] = c
	if frame.Publish != nil {
		s.unacknowledged += c.size
	}
	s.send(s.last)
	return c
}

func (s *session) send(number uint64) {
	c := s.calls[number]
	// The broker's limits are unknown until the welcome.
	if c == nil || s.link == nil || !s.link.welcomed {
		return
	}
	if refusal := s.checkFrameSize(c.size); refusal != nil {
		s.answered(number, answer{err: refusal})
		return
	}
	if c.sends++; c.sends > 1 {
		// The broker may have stored the first copy, and would report the tasks as duplicates of themselves.
		for _, each := range c.frame.Publish {
			each.CheckDuplicates = nil
		}
	}
	s.link.batch(c, s.limits)
}

// checkFrameSize refuses a frame for which the broker would end this connection, and the next one as well.
func (s *session) checkFrameSize(size int) *Error {
	limit := int(s.limits.GetFrameBytes())
	if limit == 0 || size <= limit {
		return nil
	}
	return &Error{
		Code:    codes.ResourceExhausted,
		Message: fmt.Sprintf("%d bytes exceed the message size limit (grpc.maxMessageBytes is %d)", size, limit),
		Limit:   "grpc.maxMessageBytes",
	}
}

// maxBatchBytes returns the size up to which tasks or writes are combined in one batch.
func (s *session) maxBatchBytes() int { return min(batchBytes, int(s.limits.GetFrameBytes())/2) }

// taskBytes returns the maximum payload size.
func (s *session) taskBytes() int { return int(cmp.Or(s.limits.GetTaskBytes(), math.MaxInt32)) }

// retryAfter resends a call after a temporary refusal.
func (s *session) retryAfter(number uint64, after time.Duration) {
	time.AfterFunc(max(after, defaultRetryDelay), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.send(number)
	})
}

func (s *session) answered(number uint64, a answer) {
	c := s.calls[number]
	if c == nil {
		return
	}
	delete(s.calls, number)
	if c.frame.Publish != nil {
		s.unacknowledged -= c.size
	}
	a.resent = c.sends > 1
	c.answer <- a
	s.changed.Broadcast()
}

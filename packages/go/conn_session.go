package agenthub

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	pb "agenthub/agenthubv1"
)

// session implements docs/reference/protocol.md over any number of consecutive connections. It keeps its leases across
// reconnects, and resends everything that was not acknowledged.
type session struct {
	// See [Options.LargePayloads].
	largePayloads bool

	dialer dialer
	client string
	log    *slog.Logger
	// The goroutines that log a final failure.
	logging   sync.WaitGroup
	proxyCuts proxyCutDetector
	taskIDs   taskIDs
	// Closed when the session is over.
	terminated chan struct{}

	mu sync.Mutex
	// Signalled after each state change that a goroutine may be waiting for.
	changed     *sync.Cond
	id          string
	incarnation uint32
	// The current connection, or nil.
	link   *link
	limits *pb.Limits
	// The namespace that the broker has named. Empty for the default one.
	namespace string
	// The requester that the policy gives this caller, or empty.
	ownRequester string
	// Whether client is a generated name.
	hasGeneratedName bool
	// The feature level that all brokers of the cluster support.
	clusterLevel uint32
	heartbeat    time.Duration
	// Why there is no connection.
	lastError error
	// The redirect address for the next connection.
	next string
	// Redirect addresses that were unreachable or have refused the session, and until when to avoid them.
	avoidedUntil map[string]time.Time
	// When a refused call has last made the session reconnect.
	renewedAt time.Time
	// closing: Close was called, so no worker may start. saidGoodbye: the goodbye was sent.
	closing, saidGoodbye bool
	// The latest end of a stopped worker's grace period.
	graceEnd time.Time
	// The mailboxes whose workers have begun to shut down.
	stoppedMailboxes map[string]bool
	// Why the session has ended.
	err error
	// The last number of a call or a batch.
	last uint64
	// Attachments have their own numbers, which must stay below 2^31.
	lastAttachment uint32
	attachments    map[uint32]*attachment
	// Unsettled deliveries, by lease.
	held map[string]*lease
	// Unacknowledged calls, by number.
	calls  map[uint64]*call
	writer writer
	// The leases of unacknowledged writes that have only a cost, by batch.
	costWrites map[uint64]*lease
	// The size of the publishes in calls.
	unacknowledged int
	// How many requests were abandoned before the broker acknowledged their task.
	abandoned  int
	progressed func(*pb.Progress)

	// How long the last successful attempt to connect took. Only run uses it.
	lastDial time.Duration
}

func newSession(dialer dialer, client string, log *slog.Logger) *session {
	s := &session{
		dialer:       dialer,
		client:       client,
		log:          log,
		proxyCuts:    proxyCutDetector{log: log},
		terminated:   make(chan struct{}),
		heartbeat:    3 * time.Second,
		attachments:  map[uint32]*attachment{},
		held:         map[string]*lease{},
		calls:        map[uint64]*call{},
		costWrites:   map[uint64]*lease{},
		avoidedUntil: map[string]time.Time{},
	}
	s.changed = sync.NewCond(&s.mu)
	s.writer = writer{session: s, inFlight: map[uint64][]*output{}}
	return s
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
	return s.awaitLink(ctx)
}

// beginCall waits for a connection, which a redirect does not close before the caller has called l.calls.Done.
func (s *session) beginCall(ctx context.Context) (l *link, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, err = s.awaitLink(ctx); err == nil {
		l.calls.Add(1)
	}
	return l, err
}

// awaitLink is connected for a caller that holds s.mu.
func (s *session) awaitLink(ctx context.Context) (*link, error) {
	err := s.await(ctx, func() bool { return s.link != nil && s.link.welcomed && !s.link.expired })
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

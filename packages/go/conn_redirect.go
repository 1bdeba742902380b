package agenthub

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "agenthub/agenthubv1"
)

const (
	// The share of a draining broker's deadline that may be used to finish running tasks.
	drainShare = 0.8
	// How long a redirect address is avoided after it was unreachable or has refused the session.
	avoidDuration = 10 * time.Minute
	// How long a server may take to answer a health check.
	probeTimeout = 10 * time.Second
	// The pause between the health checks of a broker that the session has left.
	probePause = time.Second
	// The pause before each check of a configured address, while a redirect address is silent.
	fallbackPause = 1500 * time.Millisecond
)

// handleGoAway leaves the broker as it asks. ctx is that of the connection. The caller holds s.mu.
func (s *session) handleGoAway(ctx context.Context, l *link, away *pb.GoAway) {
	isAvoided := time.Now().Before(s.avoidedUntil[away.Address])
	switch {
	case away.Address == "" && away.Draining:
		// There may be no other broker, so finish running tasks first.
		l.draining = true
		time.AfterFunc(time.Duration(float64(away.DeadlineMs)*drainShare)*time.Millisecond, l.disconnect)
	case away.Address == "" || away.Draining:
		if !isAvoided {
			s.next = away.Address
		}
		l.disconnect()
	case !isAvoided:
		go s.moveIfReachable(ctx, l, away.Address)
	}
}

// moveIfReachable keeps the connection until address has responded. A client behind a proxy may reach no broker directly.
func (s *session) moveIfReachable(ctx context.Context, l *link, address string) {
	conn, err := s.dialer.open(address)
	if err == nil {
		err = probe(ctx, conn)
		conn.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case ctx.Err() != nil || s.closing:
		// The redirect is outdated.
	case err != nil:
		s.avoid(address, err)
	default:
		s.next = address
		l.disconnect()
	}
}

// findFallback checks the configured addresses in turn until l is welcomed at redirect, because the grace period is running.
// If one serves, it calls giveUp. A mere timeout would strand a client whose only configured broker is the draining one.
func (s *session) findFallback(ctx context.Context, l *link, redirect string, giveUp func()) {
	addresses := slices.DeleteFunc(slices.Clone(s.dialer.addresses), func(address string) bool { return address == redirect })
	check := func(address string) {
		conn, err := s.dialer.open(address)
		if err != nil {
			return
		}
		defer conn.Close()
		isDown, answered := checkHealth(ctx, conn, "")
		s.mu.Lock()
		defer s.mu.Unlock()
		if answered && !isDown && !l.welcomed && ctx.Err() == nil {
			s.dialer.failover.prefer(address)
			giveUp()
		}
	}
	for next := s.dialer.first; len(addresses) > 0; next++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(fallbackPause):
		}
		s.mu.Lock()
		welcomed := l.welcomed
		s.mu.Unlock()
		if welcomed {
			return
		}
		go check(addresses[next%len(addresses)])
	}
}

// avoid records that a redirect has failed. The caller holds s.mu.
func (s *session) avoid(address string, cause error) {
	s.avoidedUntil[address] = time.Now().Add(avoidDuration)
	s.log.Debug("a redirect can't be followed", "address", address, "error", cause)
}

// closeAfterCalls closes the connection to a broker that the session has left. It waits until the calls have ended, the
// broker no longer responds, or the session has ended.
func (s *session) closeAfterCalls(ctx context.Context, l *link) {
	defer l.conn.Close()
	finished := make(chan struct{})
	go func() {
		l.calls.Wait()
		close(finished)
	}()
	for {
		select {
		case <-finished:
			return
		case <-s.terminated:
			return
		case <-time.After(probePause):
			if probe(ctx, l.conn) != nil {
				return
			}
		}
	}
}

// probe fails unless a server answers. A refusal is an answer too, because a proxy may have no route for health checks.
func probe(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{})
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return err
	}
	return nil
}

package agenthub

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const (
	silenceTick = 500 * time.Millisecond
	// The pause after an answer that does not confirm a suspicion, and between the checks of the readers' brokers.
	pauseTicks = 4
	// How long a question about a broker stays open.
	livenessTimeout = 2 * time.Second
	// The response header in which a call for events names its broker.
	brokerHeader = "agenthub-broker"
)

var errBrokerDead = errors.New("the cluster has lost the broker")

// silenceWatch asks other brokers about a broker whose heartbeat is overdue. Silence alone proves little, because the
// network or this process may be slow. But the cluster knows within two seconds whether one of its brokers has stopped.
type silenceWatch struct {
	dialer    *dialer
	link      *link
	broker    string
	heartbeat time.Duration
	onDead    func()

	// Ticks are counted, so that the time in which this process is suspended is not.
	silentTicks, pausedTicks atomic.Int64
	asked                    atomic.Int64
}

// heard records a frame of the broker. ctx is that of the connection.
func (w *silenceWatch) heard(ctx context.Context, isCutOff bool) {
	w.silentTicks.Store(0)
	if isCutOff {
		go w.suspect(ctx)
	}
}

// run returns when the connection has ended.
func (w *silenceWatch) run(ctx context.Context) {
	for ticks := 1; ; ticks++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(silenceTick):
		}
		isOverdue := time.Duration(w.silentTicks.Add(1)-1)*silenceTick > w.heartbeat
		if w.pausedTicks.Add(-1) < 0 && isOverdue {
			// Earlier questions stay open, because they may have reached the silent broker.
			go w.suspect(ctx)
		}
		if ticks%pauseTicks == 0 {
			go w.checkReaders(ctx)
		}
	}
}

// suspect asks the next address over a new connection.
func (w *silenceWatch) suspect(ctx context.Context) {
	isOwn := func(address string) bool { return address == w.link.conn.Target() }
	witnesses := slices.DeleteFunc(slices.Clone(w.dialer.addresses), isOwn)
	if len(witnesses) == 0 {
		witnesses = w.dialer.addresses
	}
	witness := witnesses[(w.dialer.first+int(w.asked.Add(1)))%len(witnesses)]
	conn, err := w.dialer.open(witness)
	if err != nil {
		return
	}
	defer conn.Close()
	if isDead, answered := askAbout(ctx, conn, w.broker); isDead {
		w.dialer.failover.brokerDied(witness)
		w.onDead()
	} else if answered {
		w.pausedTicks.Store(pauseTicks)
	}
}

// checkReaders asks the session's broker about the others, to which a load balancer has sent readers.
func (w *silenceWatch) checkReaders(ctx context.Context) {
	for broker := range w.link.readers.brokers() {
		if broker == w.broker {
			continue
		}
		if isDead, _ := askAbout(ctx, w.link.conn, broker); isDead {
			w.dialer.failover.brokerDied("")
			w.link.readers.abandon(broker)
		}
	}
}

// askAbout asks a server whether its cluster counts a broker as dead.
func askAbout(ctx context.Context, conn *grpc.ClientConn, broker string) (isDead, answered bool) {
	return checkHealth(ctx, conn, "agenthub.broker/"+broker)
}

// checkHealth asks a server whether a service is down. The empty name stands for the server, which is down while it drains.
func checkHealth(ctx context.Context, conn *grpc.ClientConn, service string) (isDown, answered bool) {
	ctx, cancel := context.WithTimeout(ctx, livenessTimeout)
	defer cancel()
	response, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{Service: service})
	code := status.Code(err)
	return response.GetStatus() == health.HealthCheckResponse_NOT_SERVING, code != codes.Unavailable && code != codes.DeadlineExceeded
}

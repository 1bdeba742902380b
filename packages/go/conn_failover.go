package agenthub

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

const (
	// The pause before each further connection: usually, and for afterDeath after a broker has died.
	hedgePause      = 1500 * time.Millisecond
	quickHedgePause = 300 * time.Millisecond
	afterDeath      = time.Minute
	maxSpares       = 5
)

// failover keeps new connections away from a silent broker.
type failover struct {
	mu     sync.Mutex
	diedAt time.Time
	// The address that has reported the death of the session's broker, or has responded while a redirect address was silent.
	witness string
}

func (f *failover) brokerDied(witness string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.diedAt, f.witness = time.Now(), witness
}

// prefer chooses the address for the next connection.
func (f *failover) prefer(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.witness = address
}

// takeWitness returns the address for the next connection, once. It is empty if there is none.
func (f *failover) takeWitness() (witness string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	witness, f.witness = f.witness, ""
	return witness
}

func (f *failover) pause() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.diedAt) < afterDeath {
		return quickHedgePause
	}
	return hedgePause
}

// hedge opens further connections while first is not established, because a load balancer may have sent first to a silent
// broker. It returns one that has connected before first, or nil.
func (f *failover) hedge(ctx context.Context, first *grpc.ClientConn, open func() (*grpc.ClientConn, error)) *grpc.ClientConn {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		connects(ctx, first)
		cancel()
	}()
	connected := make(chan *grpc.ClientConn)
	for spares := 0; ; spares++ {
		select {
		case <-ctx.Done():
			return nil
		case spare := <-connected:
			return spare
		case <-time.After(f.pause()):
			if spares < maxSpares {
				go offerSpare(ctx, open, connected)
			}
		}
	}
}

func offerSpare(ctx context.Context, open func() (*grpc.ClientConn, error), connected chan<- *grpc.ClientConn) {
	spare, err := open()
	if err != nil {
		return
	}
	if connects(ctx, spare) {
		select {
		case connected <- spare:
			return
		case <-ctx.Done():
		}
	}
	spare.Close()
}

// connects waits for the outcome of one attempt to connect.
func connects(ctx context.Context, conn *grpc.ClientConn) bool {
	if conn.GetState() == connectivity.Idle {
		conn.Connect()
	}
	conn.WaitForStateChange(ctx, connectivity.Connecting)
	return conn.GetState() == connectivity.Ready
}

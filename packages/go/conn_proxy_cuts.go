package agenthub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	// Consecutive resets that count as cuts even if a load balancer picks another broker each time.
	resetsInARow = 3
	// Slightly below nginx's default client_max_body_size.
	proxySizeLimit = 1_000_000
	// Below the default stream timeouts of common proxies.
	proxyTimeout         = 10 * time.Second
	proxyWarningInterval = 10 * time.Minute
	// The length prefix of a gRPC message, which a proxy counts as part of the request body.
	messagePrefixBytes = 5
)

// proxyCutDetector detects that a proxy cuts the session's stream, and logs the likely cause.
//
// A broker ends a stream with a gRPC status, and a proxy resets it. But a proxy also resets the stream when the broker
// behind it crashes. So a reset counts as a cut only if the next connection attempt succeeds, and either the same broker
// resumes the session or the resets keep recurring.
type proxyCutDetector struct {
	log *slog.Logger

	mu     sync.Mutex
	broker string
	// Zero while there is no connection.
	openedAt  time.Time
	sentBytes int
	// How many connections in a row have ended with a stream reset.
	resets               int
	resetCause, cutCause string
	cutAt, warnedAt      time.Time
}

// connected is called when a broker has accepted a connection.
func (d *proxyCutDetector) connected(broker string, resumed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	isCut := d.resets >= resetsInARow || d.resets > 0 && resumed && broker == d.broker
	d.broker, d.openedAt, d.sentBytes = broker, now, 0
	if !isCut {
		return
	}
	d.cutCause, d.cutAt = d.resetCause, now
	if now.Sub(d.warnedAt) >= proxyWarningInterval {
		d.warnedAt = now
		d.log.Warn(d.cutCause, "broker", broker)
	}
}

// sent counts a frame that is handed to gRPC.
func (d *proxyCutDetector) sent(frameBytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sentBytes += messagePrefixBytes + frameBytes
}

// disconnected is called when a connection has ended or an attempt has failed. It reports whether an open stream was
// reset.
func (d *proxyCutDetector) disconnected(err error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	openedAt := d.openedAt
	d.openedAt = time.Time{}
	if openedAt.IsZero() || !strings.Contains(err.Error(), "RST_STREAM") {
		d.resets = 0
		return false
	}
	d.resets++
	d.resetCause = describeCut(d.sentBytes, time.Since(openedAt))
	return true
}

// explain adds the cause of the last cut to the timeout of an operation, if the cut happened after its start. It
// returns other errors unchanged.
func (d *proxyCutDetector) explain(err error, start time.Time) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cutAt.Before(start) {
		return err
	}
	return fmt.Errorf("%w (%s)", err, d.cutCause)
}

func describeCut(sentBytes int, age time.Duration) string {
	var causes []string
	if sentBytes >= proxySizeLimit {
		causes = append(causes, "a request size limit (nginx: client_max_body_size)")
	}
	if sentBytes < proxySizeLimit || age >= proxyTimeout {
		causes = append(causes, "a stream timeout (nginx: grpc_read_timeout, client_body_timeout)")
	}
	return fmt.Sprintf("a proxy cut the session after %.1f s and %d bytes sent, probably because of %s; see docs/operating/proxies.md",
		age.Seconds(), sentBytes, strings.Join(causes, " or "))
}

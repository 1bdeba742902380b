package agenthub

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// The shared scenarios cover a single broker behind nginx.
func TestResetsBehindLoadBalancerCountAsCutsFromTheThirdInARow(t *testing.T) {
	detector := proxyCutDetector{log: slog.New(slog.DiscardHandler)}
	detector.connected("a", false)
	start := time.Now()
	isExplained := func(start time.Time) bool {
		err := detector.explain(context.DeadlineExceeded, start)
		return errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "a proxy cut the session")
	}
	for _, broker := range []string{"b", "c", "d"} {
		if isExplained(start) {
			t.Fatalf("a cut was reported before the reconnect to %s", broker)
		}
		detector.disconnected(errors.New("stream terminated by RST_STREAM with error code: INTERNAL_ERROR"))
		detector.connected(broker, true)
	}
	if !isExplained(start) {
		t.Error("the third reset was not reported as a cut")
	}
	if isExplained(time.Now().Add(time.Second)) {
		t.Error("a cut explains the timeout of an operation that started later")
	}
}

package agenthub

import (
	"bytes"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"time"
)

// branch identifies a goroutine that a handler or a body has started.
//
// Goroutines start in any order, so their calls are concurrent even if they have not overlapped in this run.
type branch uint64

// mainBranch is the goroutine in which the SDK has called the handler or the body.
const mainBranch branch = 0

// inMainBranch calls a handler or a body, and leaves a frame on the stack for [currentBranch].
//
//go:noinline
func inMainBranch(run func()) { run() }

var mainBranchFrame = func() uintptr {
	var frames [1]uintptr
	inMainBranch(func() { runtime.Callers(2, frames[:]) })
	return frames[0]
}()

func currentBranch() branch {
	// Much cheaper than the ID of the goroutine, which only a formatted stack trace has.
	var frames [16]uintptr
	for skip, count := 2, len(frames); count == len(frames); skip += count {
		if count = runtime.Callers(skip, frames[:]); slices.Contains(frames[:count], mainBranchFrame) {
			return mainBranch
		}
	}
	header := make([]byte, 32)
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(header[:runtime.Stack(header, false)], []byte("goroutine ")), []byte(" "))
	id, _ := strconv.ParseUint(string(digits), 10, 64)
	return branch(max(id, 1))
}

const (
	// Timers are too coarse for shorter pauses, so these poll.
	maxPollingPause = 200 * time.Microsecond
	// The counts of the scheduler are approximate, so they must stay the same for this time.
	minPause = 20 * time.Microsecond
)

// scheduler reads how many goroutines of the process are not blocked.
type scheduler [3]metrics.Sample

func readScheduler() *scheduler {
	s := &scheduler{
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/runnable:goroutines"},
		{Name: "/sched/goroutines/not-in-go:goroutines"},
	}
	metrics.Read(s[:])
	return s
}

// letRun returns when all other goroutines of the process have blocked, or at the deadline. A goroutine that has entered a
// system call since s was read, as for a log message, has not blocked. Go 1.25 lacks the counts, so the deadline decides.
func (s *scheduler) letRun(deadline time.Time) {
	hasCounts := s[0].Value.Kind() == metrics.KindUint64
	now, start := *s, time.Now()
	for lastBusy := start; time.Now().Before(deadline); {
		metrics.Read(now[:])
		isRunnable := !hasCounts || now[1].Value.Uint64() > 0
		switch {
		case !isRunnable && now[0].Value.Uint64() <= 1 && now[2].Value.Uint64() <= s[2].Value.Uint64():
			if time.Since(lastBusy) >= minPause {
				return
			}
			continue
		case time.Since(start) > maxPollingPause:
			time.Sleep(min(time.Until(deadline), time.Millisecond))
			start = time.Now().Add(2*minPause - maxPollingPause)
		case isRunnable:
			runtime.Gosched()
		}
		lastBusy = time.Now()
	}
}

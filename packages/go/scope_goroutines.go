package agenthub

import (
	"bytes"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync/atomic"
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
		count = runtime.Callers(skip, frames[:])
		if slices.Contains(frames[:count], mainBranchFrame) {
			return mainBranch
		}
	}
	header := make([]byte, 32)
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(header[:runtime.Stack(header, false)], []byte("goroutine ")), []byte(" "))
	id, _ := strconv.ParseUint(string(digits), 10, 64)
	return branch(max(id, 1))
}

// lastingSyscalls estimates how many goroutines stay in a system call, such as a read of standard input. They count as blocked,
// unlike one that writes a log message. It is nil before the first reading.
var lastingSyscalls atomic.Pointer[uint64]

// scheduler reads how many goroutines of the process are not blocked.
type scheduler struct {
	counts [3]metrics.Sample
	// Go 1.25 lacks the counts.
	hasCounts bool
	// The values of lastingSyscalls and processCPU at the first reading.
	syscalls uint64
	cpu      time.Duration
}

func readScheduler() *scheduler {
	s := &scheduler{cpu: processCPU(), counts: [...]metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/runnable:goroutines"},
		{Name: "/sched/goroutines/not-in-go:goroutines"},
	}}
	metrics.Read(s.counts[:])
	s.hasCounts = s.counts[0].Value.Kind() == metrics.KindUint64
	if s.hasCounts {
		s.syscalls = s.counts[2].Value.Uint64()
		if lasting := lastingSyscalls.Load(); lasting != nil && *lasting <= s.syscalls {
			s.syscalls = *lasting
		} else {
			lastingSyscalls.Store(&s.syscalls)
		}
	}
	return s
}

// letRun returns when all other goroutines of the process have blocked, or at the deadline. The deadline is extended while
// the process has used less than cpu since s was read. Without the counts, only the deadline decides.
func (s *scheduler) letRun(deadline time.Time, cpu time.Duration) {
	end := deadline
	if s.hasCounts {
		end = end.Add(maxTurnExtension)
	}
	now, begin := s.counts, time.Now()
	for start, lastBusy := begin, begin; time.Now().Before(deadline) || (time.Now().Before(end) && processCPU()-s.cpu < cpu); {
		metrics.Read(now[:])
		isRunnable := !s.hasCounts || now[1].Value.Uint64() > 0
		switch {
		case !isRunnable && now[0].Value.Uint64() <= 1 && now[2].Value.Uint64() <= s.syscalls:
			if time.Since(lastBusy) >= minTurnPause {
				return
			}
			continue
		case time.Since(start) > maxPollingPause:
			time.Sleep(min(time.Until(end), pollingSleep))
			start = time.Now().Add(2*minTurnPause - maxPollingPause)
		case isRunnable:
			runtime.Gosched()
		}
		lastBusy = time.Now()
	}
	if s.hasCounts && time.Since(begin) > turnPause {
		lasting := now[2].Value.Uint64()
		lastingSyscalls.Store(&lasting)
	}
}

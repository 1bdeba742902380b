package agenthub

import "time"

// How much longer than its predecessors a step may take that starts in the second half of a grace period.
const graceMargin = 1.5

// gracePeriod decides which steps a stopping worker still starts. It is zero until the worker stops.
type gracePeriod struct {
	start  time.Time
	length time.Duration
}

// admits reports whether a step may start. expected is how long the task's previous steps took. outerStart is when the step
// around the new one has started, or zero.
func (g gracePeriod) admits(now time.Time, expected time.Duration, outerStart time.Time) bool {
	remaining := g.length - now.Sub(g.start)
	if remaining > g.length/2 {
		return expected <= remaining
	}
	// A step that is shorter than half of the period needs its inner steps to finish.
	return now.Sub(outerStart) < g.length/2 && expected.Seconds()*graceMargin < remaining.Seconds()
}

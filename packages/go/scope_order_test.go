package agenthub

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// traceOrder applies actions to the order of a journal, and lists them with the moves that follow. An action is a call in a
// goroutine (go:a) or in the handler (call:a), an outcome (end:a), or the passing of time. A new entry follows its hand-over.
func traceOrder(j *journal, actions string) string {
	o := newOrder(j.scopeAround("a").entries)
	var trace []string
	for action := range strings.FieldsSeq(actions) {
		trace = append(trace, action)
		switch verb, id, _ := strings.Cut(action, ":"); verb {
		case "go", "call":
			o.add(&orderedCall{
				id: id, isConcurrent: verb == "go", maybeSequential: verb == "call", isRecorded: j.has(id), isReady: j.has(id), number: j.numbers[id],
			})
		case "end":
			o.pending[id].isReady = true
			o.arrive(o.pending[id], j.extend().count)
		case "time":
			switch move, _ := o.next(); move {
			case moveGather:
				o.gathered = o.calls
			case moveSkip:
				o.skipOptional()
			case moveStall:
				trace = append(trace, "[stalled]")
				o.giveUp()
			}
		}
		for move, c := o.next(); c != nil; move, c = o.next() {
			if move == moveStart {
				c.isStarted, trace = true, append(trace, "[start:"+c.id+"]")
			} else if entry := o.handOver(c, false); entry != nil {
				trace = append(trace, fmt.Sprintf("[%s:%d:%d]", c.id, entry.Position, entry.Calls))
			} else {
				trace = append(trace, "["+c.id+"]")
			}
		}
	}
	return strings.Join(trace, " ")
}

func TestOrderOfHandOvers(t *testing.T) {
	for name, each := range map[string]struct{ events, trace string }{
		"sequential calls have no entries":  {"step:a", "call:a [a] call:b end:b [b]"},
		"overlapping calls have entries":    {"", "call:a go:b end:b [b:0:2] end:a [a:1:2]"},
		"a lone goroutine has an entry":     {"", "go:a end:a [a:0:1]"},
		"entries decide":                    {"step:a step:b handed:b:0:2 handed:a:1:2", "go:a go:b [b] [a]"},
		"an entry waits for its count":      {"step:a step:b handed:a:0:2 handed:b:1:3", "go:a go:b [a] call:c [b] [start:c]"},
		"an entry waits for its position":   {"step:a step:b handed:b:1:2", "go:b call:a [a] [b]"},
		"records without entries follow":    {"step:b step:a", "go:a go:b time [b:0:2] [a:1:2]"},
		"a new step runs before the replay": {"step:a handed:a:0:1", "call:new time [start:new] end:new [new] go:a [a]"},
		"a removed call ends the replay":    {"step:a step:b handed:gone:0:3 handed:b:1:3 handed:a:2:3", "go:a go:b time [stalled] time [b] [a]"},
		"a call after a discarded error may be missing": {
			"failed:x handed:x:0:2 step:alert handed:alert:1:3 step:b handed:b:2:3 discarded:x",
			"go:x go:b time [b] [start:x] end:x [x:1:2] go:alert time [alert:2:3]",
		},
	} {
		var actions []string
		for word := range strings.FieldsSeq(each.trace) {
			if word[0] != '[' {
				actions = append(actions, word)
			}
		}
		if got := traceOrder(mustFold(t, each.events, false), strings.Join(actions, " ")); got != each.trace {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestOnlyTheGoroutineOfTheHandlerIsTheMainBranch(t *testing.T) {
	var below func(depth int) branch
	below = func(depth int) branch {
		if depth == 0 {
			return currentBranch()
		}
		return below(depth - 1)
	}
	inMainBranch(func() {
		for depth := range 100 {
			if got := below(depth); got != mainBranch {
				t.Errorf("depth %d: %d", depth, got)
			}
		}
		others := make(chan branch)
		for range 2 {
			go func() { others <- below(40) }()
		}
		if first, second := <-others, <-others; first == mainBranch || second == mainBranch || first == second {
			t.Error(first, second)
		}
	})
}

func TestDelayBetweenTriesDoublesUpToItsLimit(t *testing.T) {
	for _, each := range []struct {
		policy RetryPolicy
		try    int
		jitter float64
		want   time.Duration
	}{
		{RetryPolicy{}, 1, 0, time.Second},
		{RetryPolicy{}, 3, 0, 4 * time.Second},
		{RetryPolicy{}, 3, 1, 3 * time.Second},
		{RetryPolicy{}, 4, 1, 6 * time.Second},
		{RetryPolicy{Backoff: 6 * time.Second}, 1, 1, 5001 * time.Millisecond},
		{RetryPolicy{}, 5000, 0, time.Minute},
		{RetryPolicy{Backoff: time.Hour}, 2, 0, time.Hour},
		{RetryPolicy{MaxBackoff: time.Millisecond}, 1, 0, time.Millisecond},
	} {
		if got := each.policy.delayAfter(each.try, each.jitter); got != each.want {
			t.Errorf("%+v: got %s", each, got)
		}
	}
}

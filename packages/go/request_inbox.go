package agenthub

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	pb "agenthub/agenthubv1"
)

const (
	// How many results may be in flight to this client.
	resultWindow = 1000
	// How many ended requests are remembered, to recognize results that come late.
	maxEndedRequests = 10_000
	// How many progress reports are buffered for a slow reader. The oldest are dropped.
	maxBufferedProgress = 16
	// The longest redelivery delay of a result that this client did not request, and another program of the agent may
	// have. It must be shorter than resultGrace, in case this client requests the result later.
	maxForeignResultDelay = 15 * time.Second
)

// inbox gives results and progress to the requests that wait for them.
type inbox struct {
	session *session
	agent   string
	log     *slog.Logger
	// A semaphore that limits concurrent task lookups.
	lookups chan struct{}
	// Held for followSpacing by the follower whose turn it is to poll.
	followTurn chan struct{}
	// When a broker has last refused a reader of progress, or nil.
	progressRefusedAt atomic.Pointer[time.Time]
	// The rest is guarded by the lock of the session.
	replies *attachment
	waiting map[taskKey][]*waiter
	// Results that wait for the answer to the publish of a tentative request.
	undecided map[taskKey][]heldResult
	// The most recently ended requests, each with the end time of its task, if known.
	ended map[taskKey]int64
	order []taskKey
	// The waits that were logged.
	warned map[waitWarning]bool
}

type taskKey struct{ mailbox, id string }

type heldResult struct {
	delivery *pb.Delivery
	lease    *lease
}

// waiter is a pending request.
type waiter struct {
	key      taskKey
	replies  *attachment
	result   chan *Result
	progress chan *pb.Progress
	// Closed when the caller's ctx is done, and the request is about to cancel its task.
	done <-chan struct{}
	// Until the broker has accepted the task, a result with its ID may be that of another task.
	tentative bool
	// The task was refused with a conflict, so a result with its ID is that of another task.
	conflicts bool
}

// drainProgress reports the progress that has been pushed so far.
func (w *waiter) drainProgress(report func(progress *pb.Progress, polled bool)) {
	for range len(w.progress) {
		select {
		case progress := <-w.progress:
			report(progress, false)
		default:
		}
	}
}

func newInbox(session *session, agent string, log *slog.Logger) *inbox {
	return &inbox{
		session:    session,
		agent:      agent,
		log:        log,
		lookups:    make(chan struct{}, maxLookups),
		followTurn: make(chan struct{}, 1),
		waiting:    map[taskKey][]*waiter{},
		undecided:  map[taskKey][]heldResult{},
		ended:      map[taskKey]int64{},
		warned:     map[waitWarning]bool{},
	}
}

// expect registers a request for the result of a task. It may come before the task is published, if it was published
// before.
func (b *inbox) expect(ctx context.Context, key taskKey, tentative bool) (*waiter, error) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	if b.replies == nil || b.replies.err != nil {
		replies, err := b.session.attach(
			&pb.Attach{Mailbox: "reply:" + b.agent, Window: resultWindow, Agent: b.agent}, b.deliver)
		if err != nil {
			return nil, err
		}
		b.replies = replies
	}
	w := &waiter{
		key:       key,
		replies:   b.replies,
		result:    make(chan *Result, 1),
		progress:  make(chan *pb.Progress, maxBufferedProgress),
		done:      ctx.Done(),
		tentative: tentative,
	}
	b.waiting[key] = append(b.waiting[key], w)
	return w, nil
}

// confirm notes that the broker has accepted the task of a request.
func (b *inbox) confirm(w *waiter) {
	if !w.tentative {
		return
	}
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	w.tentative = false
	b.decide(w.key)
}

// decide passes on the results that have waited for a tentative request.
func (b *inbox) decide(key taskKey) {
	results := b.undecided[key]
	delete(b.undecided, key)
	for _, each := range results {
		b.deliver(each.delivery, each.lease)
	}
}

// expectAgain registers a request that has read and ignored a result.
func (b *inbox) expectAgain(w *waiter) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	b.waiting[w.key] = append(b.waiting[w.key], w)
	// If a poll ends the request, the next delivered result is a late one.
	b.remember(w.key, 0)
	b.ended[w.key] = 0
}

func (b *inbox) forget(w *waiter) {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	others := slices.DeleteFunc(b.waiting[w.key], func(each *waiter) bool { return each == w })
	if b.waiting[w.key] = others; len(others) == 0 {
		delete(b.waiting, w.key)
		if !w.conflicts {
			b.remember(w.key, 0)
		}
	}
	b.decide(w.key)
	if b.session.closing {
		b.session.changed.Broadcast()
	}
}

// cancelling reports whether an abandoned request has yet to cancel its task.
func (b *inbox) cancelling() bool {
	for _, waiters := range b.waiting {
		for _, each := range waiters {
			select {
			case <-each.done:
				return true
			default:
			}
		}
	}
	return false
}

// remember notes that a request has ended. The time is 0 if no result was delivered.
func (b *inbox) remember(key taskKey, finishedAt int64) {
	if before, known := b.ended[key]; !known {
		b.order = append(b.order, key)
	} else if finishedAt == 0 {
		finishedAt = before
	}
	b.ended[key] = finishedAt
	if len(b.order) > maxEndedRequests {
		delete(b.ended, b.order[0])
		b.order = b.order[1:]
	}
}

func (b *inbox) deliver(delivery *pb.Delivery, held *lease) {
	result := delivery.Result
	key := taskKey{result.GetTo(), result.GetTaskId()}
	waiters := b.waiting[key]
	before, known := b.ended[key]
	switch {
	case result.GetOutcome() == pb.Outcome_OUTCOME_UNSPECIFIED && (len(waiters) > 0 || known):
		// An interim status from an event bus agent.
	case slices.ContainsFunc(waiters, func(each *waiter) bool { return each.tentative }):
		b.undecided[key] = append(b.undecided[key], heldResult{delivery, held})
		return
	case len(waiters) > 0:
		for _, each := range waiters {
			each.result <- b.session.resultOf(result)
		}
		delete(b.waiting, key)
		b.remember(key, result.FinishedAtMs)
	case known && (before == 0 || before == result.GetFinishedAtMs()):
		// A late or repeated result.
	default:
		// Another program of this agent may wait for the result, or this one may request it again.
		failed := failure("this session has not requested the result", true)
		pause := time.Second << min(delivery.Attempt, 10)
		failed.GetFailed().RetryAfterMs = milliseconds(min(pause, maxForeignResultDelay))
		b.session.settle(held, failed)
		return
	}
	b.session.settle(held, &pb.Settlement{})
}

func (b *inbox) progressed(progress *pb.Progress) {
	for _, each := range b.waiting[taskKey{progress.To, progress.TaskId}] {
		if len(each.progress) == cap(each.progress) {
			select {
			case <-each.progress:
			default:
			}
		}
		each.progress <- progress
	}
}

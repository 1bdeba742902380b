package agenthub

import (
	"slices"
	"sync"
	"time"
)

// slotPool limits the running handlers of a worker. Its lock may be taken while that of the session is held.
type slotPool struct {
	size int

	mu    sync.Mutex
	taken int
	// The handlers that wait for a slot, oldest first. Those that resume go before those that start.
	resuming, starting []*slot
	// The number of taken slots whose handlers wait in [Client.Request].
	blocked int
	// Calls onBlocked when all slots have been blocked for blockedDelay.
	blockedTimer *time.Timer
	blockedDelay time.Duration
	onBlocked    func()
}

// slotKey is the context key of a handler's slot.
type slotKey struct{}

// slot is the claim of one handler on its pool. It is guarded by the lock of the pool.
type slot struct {
	pool *slotPool
	held bool
	// Closed when the handler gets a slot. Nil unless it is queued.
	granted chan struct{}
	// The handler's pending calls of [Client.Request].
	requests int
}

// take takes a free slot and returns nil, or joins a queue of the pool and returns a channel that is closed when the
// slot is granted.
func (s *slot) take(queue *[]*slot) <-chan struct{} {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.taken < p.size {
		p.taken++
		s.update(true, s.requests)
		return nil
	}
	s.granted = make(chan struct{})
	*queue = append(*queue, s)
	return s.granted
}

// release frees the slot, or leaves the queue. It is idempotent.
func (s *slot) release() {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.granted != nil {
		s.granted = nil
		isThis := func(each *slot) bool { return each == s }
		p.resuming, p.starting = slices.DeleteFunc(p.resuming, isThis), slices.DeleteFunc(p.starting, isThis)
	}
	if !s.held {
		return
	}
	s.update(false, s.requests)
	queue := &p.resuming
	if len(*queue) == 0 {
		queue = &p.starting
	}
	if len(*queue) == 0 {
		p.taken--
		return
	}
	next := (*queue)[0]
	*queue = slices.Delete(*queue, 0, 1)
	next.update(true, next.requests)
	close(next.granted)
	next.granted = nil
}

// countRequests adds to the handler's pending calls of [Client.Request].
func (s *slot) countRequests(change int) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.update(s.held, s.requests+change)
}

// update changes the state of the slot, and runs the stall timer while all slots are blocked.
func (s *slot) update(held bool, requests int) {
	p, before, after := s.pool, s.held && s.requests > 0, held && requests > 0
	s.held, s.requests = held, requests
	switch {
	case after && !before:
		if p.blocked++; p.blocked == p.size {
			p.blockedTimer = time.AfterFunc(p.blockedDelay, p.onBlocked)
		}
	case before && !after:
		if p.blocked == p.size {
			p.blockedTimer.Stop()
		}
		p.blocked--
	}
}

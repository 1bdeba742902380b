package agenthub

import (
	"cmp"
	"slices"

	pb "agenthub/agenthubv1"
)

// order decides when the calls of one scope start, and when they get their outcomes. It has no I/O and no clock. The zero
// value is that of a scope without recorded entries.
type order struct {
	// The recorded hand-overs that have not been passed, and the valid entry of each call that lacks its outcome.
	entries []entry
	entryOf map[string]*entry

	pending map[string]*orderedCall
	// The pending calls that may not start before the entries have been passed, because they may have lost a race.
	held []*orderedCall
	// The pending calls that have an outcome or an entry, in the order for handing them over.
	queue []*orderedCall
	// The pending calls that may have run alone in an earlier run, and so may take a position between two entries.
	sequential []*orderedCall
	// The only pending call, if it has overlapped no other.
	alone *orderedCall

	calls, handed int
	// The value of calls at the start of the last completed moveGather. Calls up to this index need no further pause.
	gathered int
}

// orderedCall is what an [order] knows of a call.
type orderedCall struct {
	id string
	// From 1.
	index int
	// Nil unless an earlier run has recorded the hand-over.
	entry *entry
	// The hand-over needs an entry.
	isConcurrent bool
	// An earlier run may have got the outcome without an entry.
	maybeSequential bool
	// The event number of the outcome, or 0 while that is unknown.
	number int
	// The outcome was recorded before the call.
	isRecorded bool
	// Ready means that the outcome is there, and is decoded.
	isStarted, isReady, isQueued bool
}

// move is what a scope must do next.
type move int

const (
	// Wait for a call or an outcome.
	moveNone move = iota
	moveStart
	moveHandOver
	// Let goroutines make their calls, and then set order.gathered.
	moveGather
	// Call skipOptional, unless there is progress soon.
	moveSkip
	// Call giveUp, unless there is progress soon.
	moveStall
)

func newOrder(entries []entry) order {
	o := order{entries: slices.Clone(entries)}
	for i := range o.entries {
		put(&o.entryOf, o.entries[i].Id, &o.entries[i])
	}
	return o
}

// head returns the next recorded hand-over, or nil.
func (o *order) head() *entry {
	for ; len(o.entries) > 0; o.entries = o.entries[1:] {
		if head := &o.entries[0]; o.entryOf[head.Id] == head {
			return head
		}
	}
	return nil
}

func (o *order) add(c *orderedCall) {
	o.calls++
	c.index, c.entry = o.calls, o.entryOf[c.id]
	if o.alone != nil {
		o.alone.isConcurrent = true
	}
	o.alone = c
	if len(o.pending) > 0 || c.entry != nil {
		o.alone, c.isConcurrent = nil, true
	}
	put(&o.pending, c.id, c)
	if c.isRecorded || c.entry != nil {
		c.isStarted = true
		o.enqueue(c)
	}
	if o.head() == nil {
		c.isStarted = true
		return
	}
	if !c.isStarted {
		o.held = append(o.held, c)
	}
	if c.entry == nil && c.maybeSequential {
		o.sequential = append(o.sequential, c)
	}
}

// arrive notes that the outcome of a call is known, with the number of its event.
func (o *order) arrive(c *orderedCall, number int) {
	if !c.isQueued && o.pending[c.id] == c {
		c.number = number
		o.enqueue(c)
	}
}

// reset forgets the outcome and the entry of a call.
func (o *order) reset(c *orderedCall) {
	o.dequeue(c)
	delete(o.entryOf, c.id)
	c.entry, c.number, c.isRecorded, c.isReady = nil, 0, false, false
}

func (o *order) next() (move, *orderedCall) {
	if head := o.head(); head != nil {
		return o.replay(head)
	}
	for ; len(o.held) > 0; o.held = o.held[1:] {
		if c := o.held[0]; !c.isStarted && o.pending[c.id] == c {
			return moveStart, c
		}
	}
	if len(o.queue) == 0 {
		return moveNone, nil
	}
	// Example: two goroutines each call a recorded step, and the one with the later record starts first. The other
	// goroutine gets time for its call, so that the earlier record is handed over first.
	if c := o.queue[0]; c.isRecorded && c.isConcurrent && c.index > o.gathered {
		return moveGather, nil
	}
	return proceedWith(o.queue[0])
}

func (o *order) replay(head *entry) (move, *orderedCall) {
	between := o.firstSequential()
	if between != nil && o.fillsGapBefore(head, between) {
		return proceedWith(between)
	}
	if c := o.pending[head.Id]; c != nil && (head.isOptional || (o.handed >= head.position && o.calls >= int(head.Calls))) {
		return proceedWith(c)
	}
	switch {
	case len(o.pending) == 0:
		return moveNone, nil
	case len(o.pending) == 1 && between != nil:
		// Example: a deployment adds a step before a recorded race. The handler reaches the race only after that step, so a
		// call that is pending alone must proceed. The same applies to a step whose error was discarded.
		if between.index > o.gathered {
			return moveGather, nil
		}
		return proceedWith(between)
	case head.isOptional:
		return moveSkip, nil
	}
	return moveStall, nil
}

// fillsGapBefore reports whether a call without an entry must proceed before the entry. Example: a handler awaits step A alone,
// and then races B and C. A has no entry, so the first entry has position 1, and A fills that gap.
func (o *order) fillsGapBefore(head *entry, c *orderedCall) bool {
	hasGap := o.handed < head.position
	followsOptional := head.isOptional && c.isRecorded && c.number > head.number
	return hasGap && c.isStarted && !followsOptional
}

// firstSequential prefers a recorded outcome to an earlier call.
func (o *order) firstSequential() (first *orderedCall) {
	o.sequential = slices.DeleteFunc(o.sequential, func(c *orderedCall) bool { return o.pending[c.id] != c })
	for _, c := range o.sequential {
		if first == nil || (c.isRecorded && (!first.isRecorded || c.number < first.number)) {
			first = c
		}
	}
	return first
}

func proceedWith(c *orderedCall) (move, *orderedCall) {
	switch {
	case c.isReady:
		return moveHandOver, c
	case !c.isStarted:
		return moveStart, c
	}
	return moveNone, nil
}

// handOver ends a call, and returns the entry to record, or nil.
func (o *order) handOver(c *orderedCall, isCancelled bool) (record *pb.HandOver) {
	head := o.head()
	isNew := c.entry == nil && (isCancelled || (c.isConcurrent && head == nil))
	// A skipped entry is recorded again, at the position that it has now.
	if isNew || (c.entry != nil && c.entry.isOptional && head == nil) {
		record = &pb.HandOver{Id: c.id, Position: uint32(o.handed), Calls: uint32(o.calls)}
	}
	o.handed++
	o.remove(c)
	return record
}

// remove ends a call without giving it a position.
func (o *order) remove(c *orderedCall) {
	o.dequeue(c)
	delete(o.pending, c.id)
	delete(o.entryOf, c.id)
	if o.alone == c {
		o.alone = nil
	}
}

// skipOptional stops waiting for the next optional entries whose calls are missing.
func (o *order) skipOptional() {
	for head := o.head(); head != nil && head.isOptional && o.pending[head.Id] == nil; head = o.head() {
		o.entries = o.entries[1:]
	}
}

// giveUp stops waiting for any call. Pending calls with entries still get their outcomes first, in the recorded order.
func (o *order) giveUp() { o.entries = nil }

func (o *order) enqueue(c *orderedCall) {
	at, _ := slices.BinarySearchFunc(o.queue, c, compareOutcomes)
	o.queue, c.isQueued = slices.Insert(o.queue, at, c), true
}

func (o *order) dequeue(c *orderedCall) {
	if !c.isQueued {
		return
	}
	c.isQueued = false
	if o.queue[0] == c {
		o.queue[0], o.queue = nil, o.queue[1:]
		return
	}
	at, _ := slices.BinarySearchFunc(o.queue, c, compareOutcomes)
	o.queue = slices.Delete(o.queue, at, at+1)
}

func compareOutcomes(a, b *orderedCall) int {
	switch {
	case a.entry != nil && b.entry != nil:
		return cmp.Compare(a.entry.number, b.entry.number)
	case a.entry != nil:
		return -1
	case b.entry != nil:
		return 1
	}
	return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.index, b.index))
}

package agenthub

import (
	"cmp"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// idleWatch decides when a run ends because it only waits. It is guarded by the lock of the session, which the caller of a
// function in this file holds.
type idleWatch struct {
	activeAt time.Time
	// Nil unless watchIdle runs.
	touched           chan struct{}
	hasConcurrentWait bool
	// The input of an ended wait is being read.
	isLoading bool
	// The run ends as soon as no body runs, so that readers discard the output of a failed try.
	isRestarting bool
	parent       idleParent
	suspension   parentSuspension
}

// touch notes that the handler is not quiet.
func (j *job) touch() {
	j.touchParent()
	if len(j.open.calls) == 0 && !j.idle.isRestarting {
		return
	}
	j.idle.activeAt = time.Now()
	if j.idle.touched == nil {
		j.idle.touched = make(chan struct{}, 1)
		go j.watchIdle(j.idle.touched)
	}
	select {
	case j.idle.touched <- struct{}{}:
	default:
	}
	if !j.open.isPolling && j.needsEnds() {
		j.open.isPolling = true
		go j.pollEnds()
	}
}

// update makes a change that shows that the handler is not quiet. It takes the lock.
func (j *job) update(change func()) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	change()
	j.touch()
}

// watchIdle suspends the task when the handler has been quiet. It takes the lock.
func (j *job) watchIdle(touched <-chan struct{}) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	defer func() { j.idle.touched = nil }()
	var confirmed time.Time
	for (len(j.open.calls) > 0 || j.idle.isRestarting) && !j.suspended && !j.isHeld() && !j.handler.closed && j.output.ctx.Err() == nil {
		var found idleness
		pause := idleCheckInterval
		if j.publishes+j.uploads > 0 || j.idle.isLoading || j.output.hasPendingRecords() {
			pause = minQuiet
		} else if found.survey(&j.handler) {
			found.quiet = found.neededQuiet(j)
			pause = min(pause, found.quiet-time.Since(j.idle.activeAt))
		}
		switch {
		case pause > 0:
			j.unlocked(func() {
				time.Sleep(min(pause, minQuiet))
				select {
				case <-touched:
				case <-time.After(pause - minQuiet):
				}
			})
		case !confirmed.Equal(j.idle.activeAt):
			// On a busy machine, the handler may have been quiet only because it had no CPU. So it gets one more pause.
			confirmed = j.idle.activeAt
			j.unlocked(letGoroutinesRun)
		case j.client.hooks.KeepsWorker != nil && !j.idle.isRestarting && j.client.hooks.KeepsWorker(j.lease.taskID, found.message(j).Waits):
			j.touch()
		default:
			j.suspend(&found)
		}
	}
}

// idleness describes a run in which nothing but waits and requests are pending.
type idleness struct {
	// The handler, and the steps that a suspension cuts off.
	scopes          []*scope
	waits, requests []*scopeCall
	quiet           time.Duration
}

// survey reports whether a scope only waits.
func (d *idleness) survey(s *scope) bool {
	j := s.job
	if move, _ := s.order.next(); move != moveNone || s.closed || s.replay.waiting > 0 {
		return false
	}
	d.scopes = append(d.scopes, s)
	isWaiting := false
	for _, c := range s.calls {
		wait := j.journal.opened[c.waitID]
		switch {
		case c.hasEnded || c.isQueued:
			return false
		case c.body != nil && c.ctx.Err() != nil && !(j.idle.isRestarting && new(idleness).survey(c.body)):
			// Nothing waits for a body that ignores its cancellation, unless a step inside it waits for the restart.
		case c.body != nil && d.survey(c.body), c.isDelayed && c.waitID == "":
			isWaiting = true
		case c.kind == callRequest && c.isPublished && !c.hasResult && (j.idle.isRestarting || !c.needsWorker()):
			d.requests = append(d.requests, c)
		case wait != nil && wait.end == nil && wait.Kind != pb.WaitKind_WAIT_KIND_TAKE && c.ctx.Err() == nil:
			d.waits, isWaiting = append(d.waits, c), true
		default:
			return false
		}
	}
	return isWaiting
}

func (d *idleness) neededQuiet(j *job) time.Duration {
	if j.idle.isRestarting {
		return 0
	}
	quiet, learned := minQuiet, j.learnedQuiet()
	for _, s := range d.scopes {
		hasNewWait, isBlocked := false, false
		for _, c := range s.calls {
			hasNewWait = hasNewWait || c.callback != nil || (c.kind != callRequest && c.index > s.callsAtOutcome)
			isBlocked = isBlocked || c.branch == mainBranch
		}
		if !hasNewWait {
			quiet = max(quiet, loserQuiet, learned)
		} else if !isBlocked {
			quiet = max(quiet, asideQuiet)
		}
	}
	if d.earlierMistakes(j) > 0 {
		quiet = max(quiet, learned)
	}
	for _, c := range d.waits {
		if name := j.journal.opened[c.waitID].InputName; name != "" && len(j.journal.received.untaken[name]) > 0 {
			quiet = max(quiet, inputQuiet)
		}
	}
	switch count := time.Duration(len(d.requests)); {
	case count == 0:
		return quiet
	case j.open.hasAsked || j.isStopping():
		return max(quiet, questionQuiet)
	default:
		return max(quiet, min(max(count*quietPerRequest, minRequestQuiet), maxRequestQuiet))
	}
}

// learnedQuiet is the longest period that a premature suspension has asked for.
func (j *job) learnedQuiet() (learned time.Duration) {
	for _, each := range j.journal.premature {
		learned = max(learned, time.Duration(each.QuietMs)*time.Millisecond)
	}
	return learned
}

// earlierMistakes counts the premature suspensions at the current positions.
func (d *idleness) earlierMistakes(j *job) (count int) {
	for _, event := range j.journal.premature {
		if !slices.ContainsFunc(event.Scopes, func(at *pb.ScopePosition) bool {
			return !slices.ContainsFunc(d.scopes, func(s *scope) bool { return s.id == at.Scope && s.order.handed == int(at.Position) })
		}) {
			count++
		}
	}
	return count
}

func (d *idleness) message(j *job) *pb.Idle {
	idle := &pb.Idle{Event: &pb.Suspended{}}
	for _, s := range d.scopes {
		idle.Event.Scopes = append(idle.Event.Scopes, &pb.ScopePosition{Scope: s.id, Position: uint32(s.order.handed)})
	}
	for _, c := range d.waits {
		idle.Waits = append(idle.Waits, c.waitID)
	}
	slices.SortFunc(idle.Waits, func(a, b string) int { return cmp.Compare(j.journal.numbers[a], j.journal.numbers[b]) })
	for _, c := range d.requests {
		idle.Subtasks = append(idle.Subtasks, c.name.parts[1])
	}
	return idle
}

package agenthub

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

var (
	// The delay before a request first looks up its task.
	firstLookupDelay = 5 * time.Second
	// How long the result of an ended task may take to arrive.
	resultGrace = 30 * time.Second
)

const (
	maxLookupInterval = time.Minute
	callTimeout       = 10 * time.Second
	// Maximum concurrent task lookups by requests. Thousands would overload the broker.
	maxLookups = 8
	// The interval of a follower while the progress changes, and the interval that it backs off to otherwise.
	minFollowInterval = 100 * time.Millisecond
	maxFollowInterval = time.Second
	// The time between the calls of all followers of a client: 200 calls a second.
	followSpacing = 5 * time.Millisecond
)

// missingResult is why a result will not arrive, or empty, and since when the lookups have said so.
type missingResult struct {
	why   string
	since time.Time
}

// isLost applies a lookup. Each reason has its own grace period: an import may bring back a missing task, which then ends.
func (m *missingResult) isLost(why string, now time.Time) bool {
	if why != m.why {
		m.why, m.since = why, now
	}
	return why != "" && now.Sub(m.since) >= resultGrace
}

// poller calls GetTask for a request whose task was accepted.
//
// The broker pushes progress and result only to the session that published a task first. A request that may not be the
// first is a follower: it polls for both, and waits at the broker between two calls if it can. Other requests only check now and then that their task still exists, because a
// result is delivered once, and a broker in memory forgets its tasks.
type poller struct {
	client *Client
	task   *pb.Task
	// Whether the caller chose the ID, and whether the ID was in use.
	chosen    bool
	duplicate Duplicate
	// When the broker accepted the task.
	accepted time.Time
	// Whether the request has an OnQuestion, so that a question is no reason to warn.
	answersQuestions bool
}

// observation is what a poller has found out. One field is set.
type observation struct {
	progress *pb.Progress
	result   *Result
	// Why no result will come.
	err error
}

// firstPause returns the time from the acceptance of the task to the first call. A follower's first call is immediate and
// outside the budget, so that a restarted program gets its kept results fast.
func (p poller) firstPause() time.Duration {
	if p.duplicate != DuplicateNo {
		return 0
	}
	return firstLookupDelay
}

// run sends observations until ctx is done, or one of them ends the request. The caller waits for the first pause, within
// which most requests end.
func (p poller) run(ctx context.Context, observations chan<- observation) {
	send := func(seen observation) {
		select {
		case observations <- seen:
		case <-ctx.Done():
		}
	}
	following := p.duplicate != DuplicateNo
	awaitsPush := !following
	var latest *pb.Progress
	var missing missingResult
	for pause, due := p.firstPause(), true; due; due = sleep(ctx, pause) {
		if following && pause > 0 && !p.client.inbox.awaitFollowTurn(ctx) {
			return
		}
		found, err := p.getTask(ctx)
		// A dead letter's stored result lacks the payload of the pushed one, so wait for the push until the next call.
		if awaitsPush && found.GetTask().GetState() == pb.TaskState_TASK_STATE_DEAD {
			awaitsPush, pause = false, firstLookupDelay
			continue
		}
		if result := found.GetResult(); result != nil {
			send(observation{result: p.client.session.resultOf(result)})
			return
		}
		view := found.GetTask()
		if why := p.whyMissing(view, err); missing.isLost(why, time.Now()) {
			send(observation{err: fmt.Errorf("agenthub: task %s for %s %s", p.task.Id, p.task.To, why)})
			return
		}
		p.warnIfStuck(view)
		following = following && status.Code(err) != codes.PermissionDenied
		switch {
		case following:
			pause = min(max(2*pause, minFollowInterval), maxFollowInterval)
			report := func(progress *pb.Progress) {
				if progress != nil && !sameReport(progress, latest) {
					latest, pause = progress, minFollowInterval
					send(observation{progress: progress})
				}
			}
			report(view.GetProgress())
			if view != nil && !finalStates[view.State] {
				p.waitAtBroker(ctx, report)
			}
		case missing.why == "":
			pause = min(max(2*pause, firstLookupDelay), maxLookupInterval)
		default:
			pause = resultGrace
		}
	}
}

// waitAtBroker reports the progress of the task until the task ends, if the broker can send it.
func (p poller) waitAtBroker(ctx context.Context, report func(*pb.Progress)) {
	checked := time.Now()
	p.client.readProgress(ctx, taskKey{p.task.To, p.task.Id}, func(progress *pb.Progress) {
		if progress != nil {
			report(progress)
		} else if time.Since(checked) >= firstLookupDelay {
			checked = time.Now()
			found, _ := p.getTask(ctx)
			p.warnIfStuck(found.GetTask())
		}
	})
}

func (p poller) warnIfStuck(view *pb.TaskView) {
	// The question of a sub-task appears at its root.
	asksRoot := p.task.Parent.GetPrivateId() && !p.task.Parent.GetDetached()
	cause := view.GetWaitsFor()
	if len(view.GetSubtaskQuestions()) > 0 {
		cause = pb.WaitCause_WAIT_CAUSE_INPUT
	}
	isBeingAnswered := (p.answersQuestions || asksRoot) && cause == pb.WaitCause_WAIT_CAUSE_INPUT
	if !isBeingAnswered && time.Since(p.accepted) >= firstLookupDelay {
		p.client.inbox.warnIfStuck("request", taskKey{p.task.To, p.task.Id}, cause)
	}
}

func (p poller) getTask(ctx context.Context) (*pb.GetTaskResponse, error) {
	return p.client.lookUp(ctx, &pb.GetTaskRequest{
		TaskId:  p.task.Id,
		Mailbox: p.task.To,
		// The first publisher of a duplicate may have asked to keep the result.
		IncludeResult: p.task.KeepResult || p.duplicate == DuplicateYes,
	})
}

// lookUp calls GetTask for a request or a stream that waits, within the limit of concurrent lookups.
func (c *Client) lookUp(ctx context.Context, request *pb.GetTaskRequest) (*pb.GetTaskResponse, error) {
	select {
	case c.inbox.lookups <- struct{}{}:
		defer func() { <-c.inbox.lookups }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return pb.NewBrokerClient(c).GetTask(acceptingUploads(ctx), request)
}

// isOutdated reports whether a failure has waited in the reply mailbox while its dead letter was replayed.
func (c *Client) isOutdated(ctx context.Context, task *pb.Task, result *Result) bool {
	isFailure := result.Outcome == OutcomeFailed || result.Outcome == OutcomeExpired
	if !isFailure || !task.KeepResult || task.Parent != nil {
		return false
	}
	found, err := c.lookUp(ctx, &pb.GetTaskRequest{TaskId: task.Id, Mailbox: task.To})
	state := found.GetTask().GetState()
	return err == nil && (state == pb.TaskState_TASK_STATE_SUCCEEDED || !finalStates[state])
}

// finalStates are the states after which a task has no other result.
var finalStates = map[pb.TaskState]bool{
	pb.TaskState_TASK_STATE_SUCCEEDED: true,
	pb.TaskState_TASK_STATE_FAILED:    true,
	pb.TaskState_TASK_STATE_CANCELLED: true,
	pb.TaskState_TASK_STATE_EXPIRED:   true,
	pb.TaskState_TASK_STATE_DEAD:      true,
	pb.TaskState_TASK_STATE_FINISHED:  true,
}

// whyMissing says why no result will come unless it is already on its way. It is empty while a result is to be expected.
func (p poller) whyMissing(view *pb.TaskView, err error) string {
	switch {
	case status.Code(err) == codes.NotFound:
		return "is lost: request it again"
	// Only this request knows a generated ID, so no other can have consumed the result.
	case p.chosen && finalStates[view.GetState()]:
		advice := "set KeepResult on requests that you may repeat, because a new ID runs the task again"
		if p.task.KeepResult {
			advice = "use a new ID only if the task may run again"
		}
		return "has ended, and its result is not kept: " + advice
	}
	return ""
}

// awaitFollowTurn waits for the next call in the budget of the followers, and returns false if ctx is done first.
// Goroutines that wait on a channel are served in order, so each follower gets the same share.
func (b *inbox) awaitFollowTurn(ctx context.Context) bool {
	select {
	case b.followTurn <- struct{}{}:
		time.AfterFunc(followSpacing, func() { <-b.followTurn })
		return true
	case <-ctx.Done():
		return false
	}
}

// sleep returns false if ctx is done before the time is over.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// progressMerger merges pushed and polled progress, so that no report is repeated or follows a newer one.
type progressMerger struct {
	latest *pb.Progress
	// Whether the latest report has been seen only by polling.
	polled bool
}

// accepts reports whether to pass a report on. Each source is in order, so timestamps only matter between the two.
func (m *progressMerger) accepts(report *pb.Progress, polled bool) bool {
	if m.latest != nil && polled != m.polled && report.UpdatedAtMs <= m.latest.UpdatedAtMs {
		if sameReport(report, m.latest) {
			// Later pushes are newer, even within the same millisecond.
			m.polled = false
		}
		return false
	}
	m.latest, m.polled = report, polled
	return true
}

func sameReport(a, b *pb.Progress) bool {
	return b != nil && a.UpdatedAtMs == b.UpdatedAtMs && a.Percent == b.Percent && a.Message == b.Message &&
		bytes.Equal(a.Payload, b.Payload)
}

package agenthubtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	pb "agenthub/agenthubv1"
)

type taskKey struct{ mailbox, id string }

// probe reads the frames of the workers of one run, shortens the delays in them, and decides when a worker crashes.
type probe struct {
	root      taskKey
	answerers scriptedAnswerers
	// The first error of the script or of a worker, or the first hold.
	mistake chan error

	// Guards the following fields while workers run.
	mu sync.Mutex
	*timeline
	script         *script
	waits          map[taskKey]*scriptedWaits
	subtaskResults []string
	tasksByLease   map[string]taskKey
	stepsByBatch   map[uint64][][]*pb.Step
	// The root's last suspension. Its next delivery shows that the suspension is stored.
	suspensionID, suspensionName string
	// See resultComparison.changes.
	resultChanges map[string]bool
}

func newProbe(root taskKey, s *script, t *timeline) *probe {
	return &probe{
		root: root, script: s, timeline: t, mistake: make(chan error, 1), resultChanges: map[string]bool{},
		waits: map[taskKey]*scriptedWaits{}, tasksByLease: map[string]taskKey{}, stepsByBatch: map[uint64][][]*pb.Step{},
	}
}

func (p *probe) fail(err error) {
	if err != nil {
		select {
		case p.mistake <- err:
		default:
		}
	}
}

// withWaits calls use with the lock, and returns its result. It returns false if no worker has got the task.
func (p *probe) withWaits(mailbox, id string, use func(*scriptedWaits) bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	waits := p.waits[taskKey{mailbox, id}]
	return waits != nil && use(waits)
}

func (p *probe) keepsWorker(taskID string, waitIDs []string) bool {
	return taskID == p.root.id && p.withWaits(p.root.mailbox, taskID, func(waits *scriptedWaits) bool { return waits.keepsWorker(waitIDs) })
}

func (p *probe) stepReturned(taskID, step string, returned, stored any) {
	if taskID == p.root.id {
		changes := resultChanges("step '"+step+"': result", returned, stored)
		p.mu.Lock()
		defer p.mu.Unlock()
		maps.Copy(p.resultChanges, changes)
	}
}

// changedResults returns the changes of all results, and those that lose content.
func (p *probe) changedResults() (all, losses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all = slices.Sorted(maps.Keys(p.resultChanges))
	return all, filter(all, func(text string) bool { return p.resultChanges[text] })
}

func (p *probe) checkScriptUsed() error {
	for _, waits := range p.waits {
		for _, each := range waits.unsent {
			p.script.giveBack(each)
		}
	}
	return p.script.checkUsed()
}

// receiving reports whether the worker must crash instead of getting the frame.
func (p *probe) receiving(frame *pb.ServerFrame) bool {
	hadCrashed := p.hasCrashed
	for _, delivery := range frame.Delivery {
		if delivery.Task != nil {
			p.delivered(delivery.Lease, delivery.Task)
		} else if subtask, ok := findCall(p.calls, delivery.Result.GetTaskId()); ok {
			p.reached(kindSubtask, subtask.id, subtask.name)
		}
	}
	for _, ack := range frame.WriteAck {
		writes := p.stepsByBatch[ack.Batch]
		for _, refusal := range ack.Refused {
			writes[refusal.Index] = nil
		}
		for _, step := range slices.Concat(writes...) {
			p.reached(kindStep, step.Id, describeStep(step))
		}
	}
	return p.hasCrashed && !hadCrashed
}

// sending may change the frame.
func (p *probe) sending(frame *pb.ClientFrame) {
	for _, batch := range frame.Publish {
		for _, task := range batch.Tasks {
			if p.root == (taskKey{task.Parent.GetMailbox(), task.Parent.GetId()}) {
				p.called(kindSubtask, task.Id, task.To, "sub-task for "+task.To)
			}
		}
	}
	for _, batch := range frame.Write {
		p.stepsByBatch[batch.Batch] = make([][]*pb.Step, len(batch.Writes))
		for i, write := range batch.Writes {
			if task, ok := p.tasksByLease[string(write.Lease)]; ok {
				p.writing(task, write)
				if task == p.root {
					p.stepsByBatch[batch.Batch][i] = p.addToTimeline(write)
				}
			}
		}
	}
	for _, batch := range frame.Settle {
		for _, settlement := range batch.Settlements {
			if task, ok := p.tasksByLease[string(settlement.Lease)]; ok {
				p.settling(task, settlement)
			}
		}
	}
}

func (p *probe) delivered(lease []byte, task *pb.Task) {
	key, parent := taskKey{task.To, task.Id}, task.Parent
	p.tasksByLease[string(lease)] = key
	p.answerers.restoreSerialized(task.Continuation.GetJournal().GetEvents())
	if key == p.root && p.suspensionID != "" {
		p.reached(kindWait, p.suspensionID, p.suspensionName)
	}
	if p.waits[key] == nil {
		p.waits[key] = newScriptedWaits(task.To)
		isInTree := p.root == taskKey{parent.GetRootMailbox(), parent.GetRootId()}
		if key == p.root || (isInTree && !parent.Detached && !parent.AnswersQuestions) {
			p.waits[key].script = p.script
		}
	}
}

func (p *probe) writing(task taskKey, write *pb.Write) {
	for _, entry := range write.Entries {
		switch entry := entry.Entry.(type) {
		case *pb.JournalEntry_OpenWait:
			p.fail(p.waits[task].opening(entry.OpenWait))
			if task == p.root && p.briefSleeps[entry.OpenWait.Id] {
				p.waits[task].shortenSleep(entry.OpenWait)
			}
			entry.OpenWait.Answerers = p.answerers.replace(entry.OpenWait.Answerers)
		case *pb.JournalEntry_WithdrawWait:
			if unsent, ok := p.waits[task].take(entry.WithdrawWait); ok {
				p.script.giveBack(unsent)
			}
		case *pb.JournalEntry_Warning:
			kind := entry.Warning.Kind
			warning := Finding{Kind: kind, Message: fmt.Sprintf("%s: %s: %s", task.mailbox, kind, entry.Warning.Message)}
			// A refused answer is no fault of the handler, and the settlement reports a hold.
			if kind != "input" && kind != "held" && !slices.Contains(p.warnings, warning) {
				p.warnings = append(p.warnings, warning)
			}
		}
	}
}

// addToTimeline returns the steps that a write of the root ends.
func (p *probe) addToTimeline(write *pb.Write) (ended []*pb.Step) {
	for _, entry := range write.Entries {
		switch wait := entry.GetOpenWait(); {
		case entry.GetHeader() != nil:
			p.version = int(entry.GetHeader().HandlerVersion)
		case wait.GetKind() == pb.WaitKind_WAIT_KIND_ASK:
			p.called(kindQuestion, wait.Id, "", "question "+quoted(contentOf(wait.Question)))
		case wait.GetKind() == pb.WaitKind_WAIT_KIND_RECEIVE:
			p.called(kindInput, wait.Id, wait.InputName, "input '"+wait.InputName+"'")
		}
	}
	for _, step := range write.Steps {
		if step.State != pb.StepState_STEP_STATE_DISCARDED && step.RetryAfterMs == nil && !step.Subtask {
			p.called(kindStep, step.Id, step.Name, "step "+describeStep(step))
			ended = append(ended, step)
		}
	}
	return ended
}

func (p *probe) settling(task taskKey, settlement *pb.Settlement) {
	switch failed, released := settlement.GetFailed(), settlement.GetReleased(); {
	case settlement.GetCompleted() != nil && task != p.root:
		p.subtaskResults = append(p.subtaskResults, string(settlement.GetCompleted().Payload))
	case failed != nil:
		failed.RetryAfterMs = min(failed.RetryAfterMs, 1)
		if task == p.root {
			p.stack = failed.Stack
		}
	case released.GetHeld() != "":
		p.isHeld = true
		p.fail(fmt.Errorf("a task of %s is held: %s", task.mailbox, released.Held))
	case released.GetSuspension() != nil:
		p.fail(p.waits[task].suspending(released.Suspension))
		if task == p.root {
			p.suspensionID, p.suspensionName = string(settlement.Lease), p.describeWaits(released.Suspension.Idle)
			if idle := released.Suspension.Idle; len(idle.GetWaits()) == 1 && len(idle.Subtasks) == 0 {
				p.loneWaits[idle.Waits[0]] = true
			}
		}
	case released != nil:
		released.AfterMs = min(released.AfterMs, 1)
	}
}

func (p *probe) describeWaits(idle *pb.Idle) string {
	var names []string
	for _, id := range idle.GetWaits() {
		wait, _ := findCall(p.calls, id)
		names = append(names, cmp.Or(wait.text, "sleep"))
	}
	return cmp.Or(strings.Join(names, ", "), "suspend")
}

func describeStep(step *pb.Step) string {
	if step.Key == "" {
		return "'" + step.Name + "'"
	}
	return fmt.Sprintf("'%s' with the key '%s'", step.Name, step.Key)
}

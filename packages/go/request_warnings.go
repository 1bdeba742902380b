package agenthub

import (
	"context"

	pb "agenthub/agenthubv1"
)

// waitCauses are the reasons for a wait that does not end until someone acts.
var waitCauses = map[pb.WaitCause]string{
	pb.WaitCause_WAIT_CAUSE_NO_WORKER:   "its mailbox has no worker",
	pb.WaitCause_WAIT_CAUSE_TYPE:        "no worker of its mailbox accepts its type",
	pb.WaitCause_WAIT_CAUSE_OLD_WORKERS: "its task has steps, and the workers of its mailbox have an SDK that is too old for its journal",
	pb.WaitCause_WAIT_CAUSE_PAUSED:      "its mailbox is paused",
	pb.WaitCause_WAIT_CAUSE_INPUT:       "its task or a sub-task has asked a question, which needs Client.Answer or the request option OnQuestion",
}

// waitWarning identifies a warning that is logged only once.
type waitWarning struct {
	mailbox string
	cause   pb.WaitCause
}

// warnIfStuck logs that a request or a stream waits for a task that can't continue by itself, once for each mailbox and
// cause.
func (b *inbox) warnIfStuck(caller string, task taskKey, cause pb.WaitCause) {
	why, isStuck := waitCauses[cause]
	if !isStuck {
		return
	}
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	if warning := (waitWarning{task.mailbox, cause}); !b.warned[warning] {
		b.warned[warning] = true
		b.log.Warn("a "+caller+" is waiting, because "+why, "mailbox", task.mailbox, "task", task.id)
	}
}

// checkIdle looks up the task of a stream that gets no events. The stream itself reports a lost connection or a refusal.
func (c *Client) checkIdle(ctx context.Context, task taskKey) {
	if found, err := c.lookUp(ctx, &pb.GetTaskRequest{Mailbox: task.mailbox, TaskId: task.id}); err == nil {
		c.inbox.warnIfStuck("stream", task, found.GetTask().GetWaitsFor())
	}
}

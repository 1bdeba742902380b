package agenthub

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	pb "agenthub/agenthubv1"
)

// StepInfo is one execution of a step, or one wait.
type StepInfo struct {
	// Number is the number of its first event.
	Number int
	// ID is the same in every run. The ID of a step inside another one is the outer ID, a slash, and its own part.
	ID string
	// Depth is the number of enclosing steps.
	Depth int
	Kind  StepKind
	// Name is the name of the step or of the input, or empty.
	Name  string
	Key   string
	State StepState
	// Discarded is true if it has succeeded, but its result was discarded later, as by a replay from a step.
	Discarded bool
	// EndedAt of a wait that has not ended is its planned end, or zero.
	StartedAt, EndedAt time.Time
	// Cost is what the step and the steps inside it have reported, or else its estimate. HasCost is false if it has neither.
	Cost    int64
	HasCost bool
	// Error is set if the step has failed.
	Error *StepError
	// Question is what [Ask] or [Receive] has asked, or nil.
	Question *Content
	// Result is the result or the answer. It is nil if there is none, and in an [Event].
	Result *Content
	// ResultBytes is the stored size of a step's result.
	ResultBytes int
	// AnsweredBy and OnBehalfOf name the sender of an input; see [Answered].
	AnsweredBy, OnBehalfOf string
	// AnsweredAt is when the input has arrived, which may be before the wait has begun.
	AnsweredAt time.Time

	// Separated by line breaks, so that a StepInfo stays comparable.
	answerers string
}

// Answerers returns who may answer a wait, or nothing if the wait does not restrict that.
func (s StepInfo) Answerers() []string {
	return strings.FieldsFunc(s.answerers, func(each rune) bool { return each == '\n' })
}

func (s *StepInfo) setAnswer(input *pb.Input) {
	s.Result, s.AnsweredBy, s.OnBehalfOf = optionalContent(input.GetContent()), input.GetAnsweredBy(), input.GetOnBehalfOf()
	s.AnsweredAt = optionalTime(input.GetAtMs())
}

// StepKind is the call that a [StepInfo] describes.
type StepKind int

const (
	StepKindStep StepKind = iota + 1
	StepKindAsk
	StepKindReceive
	StepKindSleep
)

var stepKindNames = map[StepKind]string{StepKindStep: "step", StepKindAsk: "ask", StepKindReceive: "receive", StepKindSleep: "sleep"}

func (k StepKind) String() string {
	return cmp.Or(stepKindNames[k], fmt.Sprintf("StepKind(%d)", int(k)))
}

// StepState is the state of a step or a wait.
type StepState int

const (
	StepSucceeded StepState = iota + 1
	StepFailed
	// StepDiscarded means that the error of a step has ended an attempt, so the step runs again. Without a name, it means
	// that the timeout of a question has failed the task, so a replay asks again. Only an [Event] has it.
	StepDiscarded
	// StepWaiting is the state of a question without an answer, and of a sleep that has not ended.
	StepWaiting
	// StepTimedOut is the state of a question whose timeout has passed.
	StepTimedOut
	// StepAbandoned is the state of a wait that was withdrawn, or whose task has ended first.
	StepAbandoned
)

var stepStateNames = map[StepState]string{
	StepSucceeded: "succeeded", StepFailed: "failed", StepDiscarded: "discarded", StepWaiting: "waiting", StepTimedOut: "timed-out",
	StepAbandoned: "abandoned",
}

func (s StepState) String() string {
	return cmp.Or(stepStateNames[s], fmt.Sprintf("StepState(%d)", int(s)))
}

// Steps lists the steps and the waits of a task with their results, in the order of their events. A step that has failed
// and run again is listed twice. For an unknown task, the error is an [*Error] with the code NotFound.
func (c *Client) Steps(ctx context.Context, mailbox, id string) ([]StepInfo, error) {
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("id", id)); err != nil {
		return nil, err
	}
	var list stepList
	for after := uint32(0); ; {
		page, err := retry(ctx, c, func(ctx context.Context) (*pb.ReadJournalResponse, error) {
			return pb.NewBrokerClient(c).ReadJournal(acceptingUploads(ctx), &pb.ReadJournalRequest{Mailbox: mailbox, TaskId: id, After: after})
		})
		if err != nil {
			return nil, err
		}
		for i, event := range page.Events {
			after = page.FirstNumber + uint32(i)
			list.add(event, int(after))
		}
		if len(page.Events) == 0 || page.Events[len(page.Events)-1].GetEnd() != nil {
			return list.at(time.Now()), nil
		}
	}
}

// Wake ends the sleep of a task; see [Task.Sleep]. If the task does not sleep, the error is an [*Error] with the code
// FailedPrecondition. Wake is not retried, because a second call could end the next sleep.
func (c *Client) Wake(ctx context.Context, mailbox, id string) error {
	if err := cmp.Or(checkText("mailbox", mailbox), checkText("id", id)); err != nil {
		return err
	}
	_, err := pb.NewBrokerClient(c).WakeTask(ctx, &pb.WakeTaskRequest{Mailbox: mailbox, TaskId: id})
	return err
}

// stepList lists the steps of a task from its events. The zero value is empty.
type stepList struct {
	steps []StepInfo
	parts resultParts
	// By event number.
	inputs map[int]*pb.Input
	// The opened waits, by ID. After the first one, the events of questions and waits only show them.
	opened map[string]listedWait
	// The position, from 1, of the question that an input would answer. 0 if that question is no step.
	question int
	// Nil unless the task has ended.
	end *pb.Ended
}

func (l *stepList) add(message *pb.StreamEvent, number int) {
	switch event := message.Event.(type) {
	case *pb.StreamEvent_StepPart:
		l.parts.add(event.StepPart)
	case *pb.StreamEvent_Step:
		l.addStep(event.Step, number)
	case *pb.StreamEvent_Question:
		l.addQuestion(event.Question, number)
	case *pb.StreamEvent_Input:
		put(&l.inputs, number, event.Input)
		l.addAnswer(event.Input)
	case *pb.StreamEvent_EarlyInput:
		put(&l.inputs, number, event.EarlyInput)
	case *pb.StreamEvent_Wait:
		if l.opened == nil {
			l.addWait(event.Wait, number)
		}
	case *pb.StreamEvent_WaitOpened:
		l.openWait(event.WaitOpened, number)
	case *pb.StreamEvent_WaitEnded:
		l.endWait(event.WaitEnded)
	case *pb.StreamEvent_End:
		l.end = event.End
	}
}

func (l *stepList) addStep(step *pb.Step, number int) {
	info := stepInfoOf(step, number)
	if info.State == StepDiscarded {
		l.discard(step.Id)
		return
	}
	if step.Subtask {
		return
	}
	if result, isComplete := l.parts.take(step); isComplete {
		// The broker does not validate results.
		if content, err := parseResult(result); err == nil {
			info.Result = optionalContent(content)
		}
	}
	l.steps = append(l.steps, info)
}

func (l *stepList) discard(id string) {
	for i := len(l.steps) - 1; i >= 0; i-- {
		if step := &l.steps[i]; step.ID == id {
			step.Discarded = step.State == StepSucceeded
			return
		}
	}
}

func (l *stepList) addQuestion(question *pb.Question, number int) {
	l.question = 0
	if question.Step == "" || l.opened != nil {
		return
	}
	info := StepInfo{
		Number:    number,
		ID:        question.Step,
		Kind:      StepKindAsk,
		Name:      question.InputName,
		State:     StepWaiting,
		StartedAt: optionalTime(question.AtMs),
		EndedAt:   optionalTime(question.TimeoutAtMs),
		Question:  optionalContent(question.Content),
		answerers: strings.Join(question.Answerers, "\n"),
	}
	if question.InputName != "" {
		info.Kind = StepKindReceive
	}
	l.steps = append(l.steps, info)
	l.question = len(l.steps)
}

func (l *stepList) addAnswer(input *pb.Input) {
	if l.question == 0 {
		return
	}
	question := &l.steps[l.question-1]
	question.State, question.EndedAt = StepTimedOut, optionalTime(input.AtMs)
	if !input.TimedOut {
		question.State = StepSucceeded
		question.setAnswer(input)
	}
}

func (l *stepList) addWait(wait *pb.Wait, number int) {
	info := waitInfoOf(wait, number)
	if last := len(l.steps) - 1; wait.Woken && last >= 0 {
		l.steps[last].State, l.steps[last].EndedAt = info.State, info.EndedAt
		return
	}
	info.setAnswer(l.inputs[int(wait.InputNumber)])
	l.steps = append(l.steps, info)
}

// at returns the steps. A sleep of replay version 1 is not opened, and has ended if its time has passed, or another step follows it.
func (l *stepList) at(now time.Time) []StepInfo {
	if l.end != nil {
		now = cmp.Or(optionalTime(l.end.GetResult().GetFinishedAtMs()), now)
	}
	for i := range l.steps {
		step, isLast := &l.steps[i], i == len(l.steps)-1
		isOpened := l.opened[step.ID].info.Number == step.Number
		switch {
		case step.State != StepWaiting, isOpened && l.end == nil:
		case !isOpened && step.Kind == StepKindSleep && (!isLast || !step.EndedAt.After(now)):
			step.State = StepSucceeded
		case !isLast || l.end != nil:
			step.State, step.EndedAt = StepAbandoned, time.Time{}
		}
	}
	return l.steps
}

func stepInfoOf(step *pb.Step, number int) StepInfo {
	info := StepInfo{
		Number:      number,
		ID:          step.Id,
		Depth:       strings.Count(step.Id, "/"),
		Kind:        StepKindStep,
		Name:        step.Name,
		Key:         step.Key,
		State:       StepSucceeded,
		StartedAt:   optionalTime(step.AtMs - int64(step.DurationMs)),
		EndedAt:     optionalTime(step.AtMs),
		Cost:        int64(step.GetCost()),
		HasCost:     step.Cost != nil,
		ResultBytes: int(step.ResultBytes),
	}
	if step.State == pb.StepState_STEP_STATE_DISCARDED {
		info.State = StepDiscarded
	} else if step.Error != nil {
		info.State, info.Error = StepFailed, stepErrorOf(step.Name, step.Error)
	}
	return info
}

func waitInfoOf(wait *pb.Wait, number int) StepInfo {
	info := StepInfo{
		Number:    number,
		ID:        wait.Step,
		Kind:      StepKindSleep,
		Name:      wait.InputName,
		State:     StepSucceeded,
		StartedAt: optionalTime(wait.AtMs),
		EndedAt:   optionalTime(wait.UntilMs),
	}
	if wait.InputNumber > 0 {
		info.Kind = StepKindReceive
	} else if !wait.Woken {
		info.State = StepWaiting
	}
	return info
}

package agenthub

import (
	"encoding/json"
	"fmt"
	"time"

	pb "agenthub/agenthubv1"
)

// Event is one event in the [Stream] of a task.
type Event struct {
	Kind EventKind
	// Number is the position in the stream, from 1. It is the same for every reader.
	Number int
	// Content is the chunk, the question or the input.
	Content Content
	// At is the time of every kind of event except output.
	At time.Time
	// Attempt and Executor are set for [EventAttempt]: the number of the attempt, from 1, and its agent.
	Attempt  int
	Executor string
	// InputID and InputName are set for [EventInput] and [EventEarlyInput]; see [AnswerOptions].
	InputID, InputName string
	// AnsweredBy and OnBehalfOf name the sender of an input; see [Answered].
	AnsweredBy, OnBehalfOf string
	// TimedOut is true for an [EventInput] that the broker has written, because the timeout of the question has passed.
	TimedOut bool
	// StepID is set for an [EventOutput] inside a [Step]: the ID of the innermost one.
	StepID string
	// Repeated is true for such an output if an earlier attempt has emitted it, and has finished the step. For a
	// question, it is that of the [Question].
	Repeated bool
	// Step is set for [EventStep] and [EventWait]. It has no Result.
	Step *StepInfo
	// Question is set for [EventQuestion] and [EventSubtaskQuestion].
	Question *Question
	// ClosedQuestion is set for [EventSubtaskQuestionClosed]: the number of the [EventSubtaskQuestion].
	ClosedQuestion int
	// Progress is set for [EventProgress].
	Progress *Progress
	// Result is set for [EventEnd], whatever the outcome.
	Result *Result
	// Incomplete is true for an [EventEnd] if the broker does not have the payload of the result, or some earlier events.
	Incomplete bool
}

// EventKind is the kind of an [Event].
type EventKind int

const (
	// EventOutput is a chunk from [Task.Emit].
	EventOutput EventKind = iota + 1
	// EventAttempt precedes the first output or question of an attempt. It supersedes the output since the last question
	// or, if there was no question, all output.
	EventAttempt
	// EventQuestion means that the task is suspended until [Client.Answer] is called.
	EventQuestion
	// EventInput is the answer to the question before it.
	EventInput
	// EventEnd is the last event.
	EventEnd
	// EventStep means that a [Step] has ended.
	EventStep
	// EventWait means that the task sleeps, was woken, or has taken an early input.
	EventWait
	// EventEarlyInput is an input with a name, for which the task does not wait yet.
	EventEarlyInput
	// EventSubtaskQuestion means that a descendant of this root is suspended. To answer, call [Client.Answer] for the root,
	// with the number of this event.
	EventSubtaskQuestion
	// EventSubtaskQuestionClosed means that such a question was answered or has timed out, or that its task has ended.
	EventSubtaskQuestionClosed
	// EventProgress is the latest report of [Task.Progress], if [Stream.Progress] is set. A report is not stored, and has
	// no number of its own: Number is that of the event before it, or 0.
	EventProgress
)

var eventKindNames = map[EventKind]string{
	EventOutput:                "output",
	EventAttempt:               "attempt",
	EventQuestion:              "question",
	EventInput:                 "input",
	EventEnd:                   "end",
	EventStep:                  "step",
	EventWait:                  "wait",
	EventEarlyInput:            "early-input",
	EventSubtaskQuestion:       "subtask-question",
	EventSubtaskQuestionClosed: "subtask-question-closed",
	EventProgress:              "progress",
}

func (k EventKind) String() string {
	if name, known := eventKindNames[k]; known {
		return name
	}
	return fmt.Sprintf("EventKind(%d)", int(k))
}

// Question is what a suspended task has asked.
type Question struct {
	// Content is empty if the caller may not read the events of the task.
	Content
	// Number is the number of its event.
	Number int
	At     time.Time
	// Schema is the JSON Schema of the answer, or nil.
	Schema json.RawMessage
	// Answerers are those who may answer, or nil; see [AskOptions].
	Answerers []string
	// TimeoutAt is when the question times out, or zero.
	TimeoutAt time.Time
	// InputName is set if the task waits in [Receive].
	InputName string
	// SubtaskMailbox and SubtaskID name the descendant that has asked. They are empty if the task itself has.
	SubtaskMailbox, SubtaskID string
	// Repeated is true if an earlier event has shown this question, which is still open after another run of the handler.
	Repeated bool
}

func questionOf(message *pb.Question, number int) *Question {
	question := &Question{
		Content:   contentOf(message.GetContent()),
		Number:    number,
		At:        optionalTime(message.GetAtMs()),
		TimeoutAt: optionalTime(message.GetTimeoutAtMs()),
		InputName: message.GetInputName(),
		Repeated:  message.GetRepeated(),
		Answerers: message.GetAnswerers(),
	}
	if schema := message.GetSchema(); schema != "" {
		question.Schema = json.RawMessage(schema)
	}
	return question
}

// subtaskQuestionOf converts the question of a descendant. number is that of the event in the root.
func subtaskQuestionOf(message *pb.SubtaskQuestion, number int) *Question {
	question := questionOf(message.GetQuestion(), number)
	question.SubtaskMailbox, question.SubtaskID = message.GetMailbox(), message.GetTaskId()
	return question
}

func (e *Event) setQuestion(kind EventKind, question *Question) {
	e.Kind, e.At, e.Content, e.Question = kind, question.At, question.Content, question
	e.Repeated = question.Repeated
}

func (e *Event) setInput(kind EventKind, input *pb.Input) {
	e.Kind, e.At, e.Content = kind, optionalTime(input.AtMs), contentOf(input.Content)
	e.InputID, e.InputName, e.TimedOut = input.Id, input.Name, input.TimedOut
	e.AnsweredBy, e.OnBehalfOf = input.AnsweredBy, input.OnBehalfOf
}

// streamEventOf converts an event. It returns false for what only a replay needs, and for a kind that only newer brokers
// know.
func (s *session) streamEventOf(message *pb.StreamEvent, number int) (Event, bool) {
	event := Event{Number: number}
	switch kind := message.Event.(type) {
	case *pb.StreamEvent_Output:
		event.Kind, event.Content = EventOutput, contentOf(kind.Output)
		event.StepID, event.Repeated = kind.Output.Step, kind.Output.Repeated
	case *pb.StreamEvent_Attempt:
		event.Kind, event.At = EventAttempt, optionalTime(kind.Attempt.AtMs)
		event.Attempt, event.Executor = int(kind.Attempt.Attempt), kind.Attempt.Executor
	case *pb.StreamEvent_Question:
		event.setQuestion(EventQuestion, questionOf(kind.Question, number))
	case *pb.StreamEvent_Input:
		event.setInput(EventInput, kind.Input)
	case *pb.StreamEvent_EarlyInput:
		event.setInput(EventEarlyInput, kind.EarlyInput)
	case *pb.StreamEvent_Step:
		if kind.Step.Subtask {
			return Event{}, false
		}
		step := stepInfoOf(kind.Step, number)
		event.Kind, event.At, event.Step = EventStep, step.EndedAt, &step
	case *pb.StreamEvent_Wait:
		wait := waitInfoOf(kind.Wait, number)
		event.Kind, event.At, event.Step = EventWait, wait.StartedAt, &wait
	case *pb.StreamEvent_SubtaskQuestion:
		event.setQuestion(EventSubtaskQuestion, subtaskQuestionOf(kind.SubtaskQuestion, number))
	case *pb.StreamEvent_SubtaskQuestionClosed:
		event.Kind, event.At = EventSubtaskQuestionClosed, optionalTime(kind.SubtaskQuestionClosed.AtMs)
		event.ClosedQuestion = int(kind.SubtaskQuestionClosed.Number)
	case *pb.StreamEvent_End:
		event.Kind, event.At = EventEnd, optionalTime(kind.End.Result.GetFinishedAtMs())
		event.Result, event.Incomplete = s.resultOf(kind.End.Result), kind.End.Incomplete
	default:
		return Event{}, false
	}
	return event, true
}

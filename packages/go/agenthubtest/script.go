package agenthubtest

import (
	"fmt"
	"maps"
	"time"

	"agenthub"
	pb "agenthub/agenthubv1"
)

// OnBehalfOf is a scripted answer or input that names its user.
type OnBehalfOf struct {
	User  string
	Value any
}

// reply is a scripted value for one wait. The wait of [agenthub.Suspend] has no ID.
type reply struct {
	wait  *pb.WaitOpened
	value any
	since time.Time
}

// script has the answers and inputs that are left.
type script struct {
	answer    func(agenthub.Content) any
	answers   []any
	inputs    map[string][]any
	questions []agenthub.Content
	answerers [][]string
}

func newScript(options Options) *script {
	return &script{answer: options.Answer, answers: options.Answers, inputs: maps.Clone(options.Inputs)}
}

// next takes the value for a wait. A missing input is no error, because a handler may send it.
func (s *script) next(mailbox string, wait *pb.WaitOpened) (value any, ok bool, err error) {
	if name := wait.InputName; name != "" {
		if ok = len(s.inputs[name]) > 0; ok {
			value, s.inputs[name] = s.inputs[name][0], s.inputs[name][1:]
		}
		return value, ok, nil
	}
	question := contentOf(wait.Question)
	s.questions, s.answerers = append(s.questions, question), append(s.answerers, wait.Answerers)
	if s.answer != nil {
		return s.answer(question), true, nil
	}
	if len(s.answers) == 0 {
		return nil, false, fmt.Errorf("%s asks %s, but question %d has no answer: add a value or ErrAnswerTimeout to Answers",
			mailbox, quoted(question), len(s.questions))
	}
	value, s.answers = s.answers[0], s.answers[1:]
	return value, true, nil
}

// giveBack keeps an input that was not sent for the next wait.
func (s *script) giveBack(unsent reply) {
	if name := unsent.wait.InputName; name != "" {
		s.inputs[name] = append([]any{unsent.value}, s.inputs[name]...)
	}
}

func (s *script) checkUsed() error {
	if len(s.answers) > 0 {
		return fmt.Errorf("the answers %v were not asked for; the number of questions is %d", s.answers, len(s.questions))
	}
	maps.DeleteFunc(s.inputs, func(_ string, values []any) bool { return len(values) == 0 })
	if len(s.inputs) > 0 {
		return fmt.Errorf("the inputs %v were not received", s.inputs)
	}
	return nil
}

func contentOf(content *pb.Content) agenthub.Content {
	switch value := content.GetValue().(type) {
	case *pb.Content_Text:
		return agenthub.Content{Payload: []byte(value.Text), ContentType: "text/plain"}
	case *pb.Content_Json:
		return agenthub.Content{Payload: []byte(value.Json), ContentType: "application/json"}
	}
	return agenthub.Content{Payload: content.GetData(), ContentType: content.GetContentType()}
}

func quoted(question agenthub.Content) string { return "'" + question.Text() + "'" }

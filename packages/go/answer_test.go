package agenthub

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// interview asks two questions, and returns the answers.
func interview(_ context.Context, task *Task) (any, error) {
	if questions := []string{"City?", "Day?"}; len(task.Inputs) < len(questions) {
		return nil, Suspend(questions[len(task.Inputs)], nil)
	}
	return task.Inputs[0].Text() + " " + task.Inputs[1].Text(), nil
}

func TestRepeatedRequestIsAskedOnlyTheOpenQuestions(t *testing.T) {
	client := connectAgent(t, address, "traveller")
	startWorker(t, client, "travel-agent", interview, nil)
	task, left := TaskInput{To: "travel-agent", ID: "trip", KeepResult: true}, errors.New("the user has left")
	var asked []string
	request := func(answers map[string]string) (*Result, error) {
		return client.RequestWithOptions(t.Context(), task, RequestOptions{OnQuestion: func(_ context.Context, question Question) (any, error) {
			asked = append(asked, question.Text())
			if answer, ok := answers[question.Text()]; ok {
				return answer, nil
			}
			return nil, left
		}})
	}
	if _, err := request(map[string]string{"City?": "Oslo"}); !errors.Is(err, left) {
		t.Fatal(err)
	}
	info, err := client.GetTask(t.Context(), task.To, task.ID, nil)
	if err != nil || info.State != StateSuspended || info.WaitsFor != "input" || info.Question.Text() != "Day?" {
		t.Fatalf("%+v, %v", info, err)
	}
	result, err := request(map[string]string{"Day?": "Monday"})
	if err != nil || string(result.Payload) != "Oslo Monday" || !slices.Equal(asked, []string{"City?", "Day?", "Day?"}) {
		t.Errorf("%+v, %v after %q", result, err, asked)
	}
}

func TestErrorOfTheQuestionHandlerCancelsTheTask(t *testing.T) {
	client := connectAgent(t, address, "quitter")
	startWorker(t, client, "quitter", interview, nil)
	left := errors.New("the user has left")
	options := RequestOptions{OnQuestion: func(context.Context, Question) (any, error) { return nil, left }}
	if _, err := client.RequestWithOptions(t.Context(), TaskInput{To: "quitter", ID: "1"}, options); !errors.Is(err, left) {
		t.Fatal(err)
	}
	until(t, "the task is cancelled", func() bool {
		info, err := client.GetTask(t.Context(), "quitter", "1", nil)
		return err == nil && info.State == StateCancelled
	})
}

func TestPanicOrGoexitOfTheQuestionHandlerEndsOnlyItsRequest(t *testing.T) {
	client := connectAgent(t, address, "panicky")
	startWorker(t, client, "panicky", interview, nil)
	for want, end := range map[string]func(){"no idea": func() { panic("no idea") }, "Goexit": runtime.Goexit} {
		options := RequestOptions{OnQuestion: func(context.Context, Question) (any, error) { end(); return nil, nil }}
		if _, err := client.RequestWithOptions(t.Context(), TaskInput{To: "panicky"}, options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

func TestRequestContinuesIfItsQuestionIsAnsweredElsewhere(t *testing.T) {
	client := connectAgent(t, address, "overtaken")
	startWorker(t, client, "overtaken", interview, nil)
	result, err := client.RequestWithOptions(t.Context(), TaskInput{To: "overtaken", ID: "1"}, RequestOptions{
		OnQuestion: func(ctx context.Context, question Question) (any, error) {
			if _, err := client.Answer(t.Context(), "overtaken", "1", "first", &AnswerOptions{Question: question.Number}); err != nil {
				t.Error(err)
			}
			return "second", nil
		},
	})
	if err != nil || string(result.Payload) != "first first" {
		t.Errorf("%+v, %v", result, err)
	}
}

package agenthub

import (
	"context"
	"regexp"
	"strings"
	"testing"

	pb "agenthub/agenthubv1"
)

func TestReasonQuotesAChangedQuestionAndTheWarningDoesNot(t *testing.T) {
	for _, place := range []string{"alone", "in a step", "after an equal one"} {
		t.Run(place, func(t *testing.T) {
			handler := func(question string) Handler {
				return func(ctx context.Context, task *Task) (any, error) {
					ask := func(ctx context.Context) (any, error) { return Ask[string](ctx, task, question, nil) }
					switch place {
					case "in a step":
						return Step(ctx, task, "tool", ask, nil)
					case "after an equal one":
						if _, err := Ask[string](ctx, task, "Refund 40 euros?", nil); err != nil {
							return nil, err
						}
					}
					return ask(ctx)
				}
			}
			d := newDeployment(t)
			d.deploy(WorkOptions{}, handler("Refund 40 euros?"))
			info := func() *TaskInfo {
				info, err := d.client.GetTask(t.Context(), d.name, "task", nil)
				if err != nil {
					t.Fatal(err)
				}
				return info
			}
			if d.until(EventQuestion); place == "after an equal one" {
				first := info().Question.Number
				d.send("", "yes")
				until(t, "the second question is open", func() bool {
					current := info()
					return current.State == StateSuspended && current.Question != nil && current.Question.Number != first
				})
			}
			d.deploy(WorkOptions{}, handler("Refund €40?"))
			d.send("", "no")
			d.expectHold(`the task has asked "Refund 40 euros?", but the handler now asks "Refund €40?"; nothing is lost; ` +
				`to continue, start a worker that asks the recorded question (see "Held tasks")`)
			until(t, "the broker has the hold", func() bool { return info().Hold != nil })
			if warnings := info().ReplayWarnings(); len(warnings) != 1 || strings.Contains(warnings[0].Message, "Refund") {
				t.Fatalf("got the warnings %v", warnings)
			}
		})
	}
}

func TestChangedQuestionIsClippedAroundTheFirstDifference(t *testing.T) {
	text := func(value string) stepName { return nameOfAsk(&pb.Content{Value: &pb.Content_Text{Text: value}}) }
	json := func(value string) stepName { return nameOfAsk(&pb.Content{Value: &pb.Content_Json{Json: value}}) }
	long := func(middle string) stepName {
		return text(strings.Repeat("😀\n", 300) + middle + strings.Repeat(`"é`, 300))
	}
	for pattern, reason := range map[string]string{
		`asked "….*Pay 40\?.*…", but .* "….*Pay 41\?.*…"; `: changedQuestion(long("Pay 40?"), long("Pay 41?")),
		`asked \{"a":1\}, but .* \{"a":2\}; `:               changedQuestion(json(`{"a":1}`), json(`{"a":2}`)),
		`^$`:                                                changedQuestion(nameOfAsk(&pb.Content{}), text("Go?")),
	} {
		if len(reason) > 512 || !regexp.MustCompile(pattern).MatchString(reason) {
			t.Errorf("got %s, want %s within 512 bytes", reason, pattern)
		}
	}
}

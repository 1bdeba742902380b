package agenthub

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestFailureTableMatchesTheSharedVectors(t *testing.T) {
	text, err := os.ReadFile("../../test/conformance/sdk/failure-table.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors struct {
		Cases []struct {
			Name                               string
			IsPermanent, CanPlan, IsOverBudget bool
			Failures                           []struct {
				Kind     failureKind
				Facts    []string
				Decision string
			}
		}
	}
	if err := json.Unmarshal(text, &vectors); err != nil || len(vectors.Cases) == 0 {
		t.Fatal("no vectors:", err)
	}
	for _, each := range vectors.Cases {
		var facts []failureFacts
		var want []failureDecision
		for _, failure := range each.Failures {
			words := append(strings.Fields(failure.Decision), failure.Facts...)
			has := func(word string) bool { return slices.Contains(words, word) }
			facts = append(facts, failureFacts{failure.Kind, has("isThrown"), has("isHandled"), has("hasLaterWait"), has("mayBeCompensated")})
			want = append(want, failureDecision{runsAgain(words[0]), has("confirm")})
		}
		if got := decideFailures(facts, scopeEnd{each.IsPermanent, each.CanPlan, each.IsOverBudget}); !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", each.Name, got, want)
		}
	}
}

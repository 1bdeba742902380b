package agenthub

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	pb "agenthub/agenthubv1"
)

const (
	maxAnswerers     = 32
	maxAnswererBytes = 512
)

var answererPattern = regexp.MustCompile(`^requester$|^!?(\*|loopback|anonymous|(group|token|jwt|serviceaccount|cert|task-token):\P{Cc}+)$`)

// Answered is an answer with its sender and its time, which are the same in every run.
type Answered[T any] struct {
	Value T
	// AnsweredBy is the principal that has sent the answer, such as jwt:alice@example.org. Empty if the journal lacks it.
	AnsweredBy string
	// OnBehalfOf is the user whom that principal has named, or empty. The broker does not verify the name.
	OnBehalfOf string
	At         time.Time
}

func answeredOf[T any](value T, input *pb.Input) Answered[T] {
	return Answered[T]{value, input.GetAnsweredBy(), input.GetOnBehalfOf(), optionalTime(input.GetAtMs())}
}

func checkAnswerers(patterns []string) error {
	if len(patterns) > maxAnswerers {
		return fmt.Errorf("agenthub: answerers must have at most %d patterns; name a group", maxAnswerers)
	}
	for _, pattern := range patterns {
		if len(pattern) > maxAnswererBytes {
			return fmt.Errorf("agenthub: answerers must have patterns of at most %d bytes", maxAnswererBytes)
		}
		if !utf8.ValidString(pattern) || !answererPattern.MatchString(pattern) {
			return fmt.Errorf("agenthub: answerers must have patterns such as requester, group:clerks, token:payments or jwt:*@example.org, not %q", pattern)
		}
	}
	if patterns != nil && !slices.ContainsFunc(patterns, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") }) {
		return errors.New("agenthub: answerers must name someone who may answer, such as group:clerks or *")
	}
	return nil
}

// answerersHaveChanged reports whether the broker has enforced other answerers than the handler now requires.
func answerersHaveChanged(recorded, required []string) bool {
	setOf := func(patterns []string) []string { return slices.Compact(slices.Sorted(slices.Values(patterns))) }
	return len(required) > 0 && !slices.Equal(setOf(recorded), setOf(required))
}

// withdrawIfOutdated withdraws a recorded wait that has other answerers, unless an earlier run has acted on its outcome.
func (c *scopeCall) withdrawIfOutdated(wait *pb.WaitOpened) {
	journal := c.scope.job.journal
	recorded := journal.opened[c.id]
	if recorded == nil || !answerersHaveChanged(recorded.Answerers, wait.Answerers) {
		return
	}
	if recorded.end == nil || (len(recorded.end.InputNumbers) > 0 && recorded.endNumber >= journal.lastAction) {
		c.withdraw()
		c.isFixed = false
		c.scope.order.reset(&c.orderedCall)
		c.scope.advance()
	}
}

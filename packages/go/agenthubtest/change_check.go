package agenthubtest

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"agenthub"
)

// Finding is a problem of a task that has begun with the old code, and has continued with the new code.
type Finding struct {
	// Point says where the code was switched, such as "after step 1 ('charge')".
	Point string
	// Kind is held, failed, repeated, dropped, swapped, differs, or the kind of a replay warning, such as changed.
	Kind    string
	Message string
}

// change is one call of [Harness.CheckChange].
type change struct {
	setup
	oldWorkers, newWorkers StartWorkers
	// The undisturbed runs.
	old, new *trial
}

// findings runs a new task for each point of the old run, with a switch at that point.
func (c *change) findings() (findings []Finding, err error) {
	if c.old, err = c.runChecked(c.oldWorkers, point{}); err != nil {
		return nil, fmt.Errorf("with the old code: %w", err)
	}
	if c.new, err = c.runNew(); err != nil {
		return nil, err
	}
	if c.old.unused != nil && c.new.unused != nil {
		return nil, c.new.unused
	}
	if len(c.old.points) == 0 {
		return nil, errors.New("the old code has no step, wait or request at which the code could be switched")
	}
	for _, at := range c.old.points {
		switched, failure := c.withSpareAttempt().run(c.oldWorkers, c.newWorkers, at.point)
		problems, err := c.problemsOf(switched, failure)
		if err != nil {
			return nil, err
		}
		for _, each := range slices.Concat(problems, switched.warnings) {
			if !slices.Contains(c.old.warnings, each) {
				each.Point = switched.where(at.point)
				findings = append(findings, each)
			}
		}
	}
	return findings, nil
}

func (c *change) runNew() (*trial, error) {
	// With the old version, the new code takes the same branches as after a switch.
	s := c.setup
	s.rootVersion = &c.old.version
	t, err := s.runChecked(c.newWorkers, point{})
	if err != nil {
		return nil, fmt.Errorf("with the new code: %w", err)
	}
	return t, nil
}

func (c *change) problemsOf(switched *trial, failure error) ([]Finding, error) {
	switch {
	case failure != nil && switched.isHeld:
		return []Finding{{Kind: "held", Message: failure.Error()}}, nil
	case failure != nil:
		return []Finding{{Kind: "failed", Message: failure.Error()}}, nil
	case !switched.hasCrashed && len(extraCalls(c.old.calls, switched.calls)) > 0:
		return nil, errors.New("two runs of the old code differ. If your fakes have state, set Reset")
	case !switched.hasCrashed:
		// Concurrent waits may need fewer suspensions than in the first run.
		return nil, nil
	}

	problems := lostCalls(c.old.calls, c.new.calls, switched.calls)
	expected := []agenthub.Outcome{agenthub.OutcomeSucceeded, c.old.Result.Outcome, c.new.Result.Outcome}
	if !slices.Contains(expected, switched.Result.Outcome) {
		problems = append(problems, Finding{Kind: "failed", Message: outcomeOf(switched.Result)})
	}
	if len(problems) > 0 {
		return problems, nil
	}

	old, changed, results := c.old.resultsWithoutKey(), c.new.resultsWithoutKey(), switched.resultsWithoutKey()
	for _, name := range slices.Sorted(maps.Keys(results)) {
		if areSwapped(old[name], changed[name], results[name]) {
			problems = append(problems, Finding{Kind: "swapped", Message: "the steps '" + name + "' get each other's results"})
		}
	}
	if len(problems) > 0 {
		return problems, nil
	}
	return c.unexplainedDifferences(switched)
}

// unexplainedDifferences checks that what the old and the new code agree on also holds after a switch.
func (c *change) unexplainedDifferences(switched *trial) (problems []Finding, err error) {
	found := differences(c.new.facts, switched.facts, nil)
	explainBy := func(other *trial) {
		for label := range differences(c.new.facts, other.facts, nil) {
			delete(found, label)
		}
	}
	if explainBy(c.old); len(found) > 0 {
		// A step may return the time, which was equal in the first two runs.
		control, err := c.runNew()
		if err != nil {
			return nil, err
		}
		explainBy(control)
	}
	for _, line := range slices.Sorted(maps.Values(found)) {
		problems = append(problems, Finding{Kind: "differs", Message: line})
	}
	return problems, nil
}

// describeFindings names each problem once, with its first point.
func describeFindings(findings []Finding) string {
	text, isNamed := "the change is not safe for tasks that have begun:", map[string]bool{}
	for _, each := range findings {
		if !isNamed[each.Message] {
			text += fmt.Sprintf("\n  %s, with a switch %s: %s", each.Kind, each.Point, each.Message)
		}
		isNamed[each.Message] = true
	}
	return text + "\nKeep the old calls for old tasks with task.Version."
}

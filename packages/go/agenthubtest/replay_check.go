package agenthubtest

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

const (
	// The accepted probability that the check misses a loop over a map.
	mapMissRate = 0.001
	// A small map has this many slots. A loop begins at a random slot, and visits the slots in order.
	mapSlots = 8

	shownLosses = 10

	mapAdvice = "In a loop over a map, give each step a Key, or sort the map's keys."
)

// checkReplay runs new tasks with a crash after each step and each sub-task of first.
func checkReplay(s setup, workers StartWorkers, first *trial) error {
	if err := first.checkWarnings("without a crash"); err != nil {
		return err
	}
	if shown := first.losses[:min(len(first.losses), shownLosses)]; len(shown) > 0 {
		return fmt.Errorf("a result changes by being stored:\n  %s\nReturn only the data that the handler needs, in exported fields. "+
			"Tag a field `json:\"-\"` to omit it on purpose.", strings.Join(shown, "\n  "))
	}
	if len(first.points) == 0 {
		return errors.New("the task has no step, wait or request, so CheckReplay has nothing to check; run it without that option")
	}
	points := crashPoints(first)
	// A wait inside a transaction rolls it back in every run that is suspended, also in the undisturbed one.
	if s.ReadState != nil && len(first.pointsOf(kindWait)) > 0 {
		points = append(points, reachedPoint{})
	}
	var varying []string
	for _, at := range points {
		crashed, where, err := rerun(s, workers, first, at.point)
		if err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		if err := crashed.checkWarnings(where); err != nil {
			return err
		}
		if len(differences(first.facts, crashed.facts, varying)) == 0 {
			continue
		}

		// Only another undisturbed run tells the effects of the crash from a step that returns, for example, the time.
		control, err := s.run(workers, workers, point{})
		if err != nil {
			return fmt.Errorf("in a second run without a crash: %w", err)
		}
		varying = slices.AppendSeq(varying, maps.Keys(differences(first.facts, control.facts, varying)))
		if unstable := differences(first.facts, control.facts, varying); len(unstable) > 0 {
			return fmt.Errorf("two runs without a crash differ:%s\nRead the time, random values and other state only in steps. "+
				"If your fakes have state, set Reset. %s", describeDifferences(unstable),
				adviceFor(unstable, "Leave generated IDs and times out of ReadState."))
		}
		if found := differences(first.facts, crashed.facts, varying); len(found) > 0 {
			return fmt.Errorf("%s, the task differs from the undisturbed one:%s\n%s", where, describeDifferences(found),
				adviceFor(found, "Make each write inside a step, and commit it there."))
		}
	}
	return nil
}

// rerun runs a task with a crash at a point. For the zero point, it runs a task without suspensions.
func rerun(s setup, workers StartWorkers, first *trial, at point) (t *trial, where string, err error) {
	if at == (point{}) {
		s.briefSleeps = first.loneWaits
		t, err = s.run(workers, workers, at)
		return t, "without a suspension", err
	}
	t, err = s.withSpareAttempt().run(workers, workers, at)
	return t, "with a crash " + t.where(at), err
}

func adviceFor(differences map[string]string, stateAdvice string) string {
	if differences["state"] != "" {
		return stateAdvice
	}
	return mapAdvice
}

// crashPoints returns a point for each step and sub-task. Steps with one name, different results and no keys may be in
// a loop over a map, whose order is often the same in two runs. So the crash after the first of them is repeated.
func crashPoints(first *trial) []reachedPoint {
	// A suspension already makes the handler run again.
	points := filter(first.points, func(each reachedPoint) bool { return each.kind != kindWait })
	results := first.resultsWithoutKey()
	for _, step := range first.Steps {
		if entries := len(countsOf(results[step.Name])); step.Key == "" && entries > 1 {
			at := filter(first.points, func(each reachedPoint) bool { return each.id == step.ID })
			points = append(points, slices.Repeat(at, crashesForMap(entries))...)
			delete(results, step.Name)
		}
	}
	return points
}

// crashesForMap returns 28 for two entries, and 5 for six.
func crashesForMap(entries int) int {
	// The first entry also begins each loop that starts at an empty slot.
	others := min(entries, mapSlots) - 1
	sameStart := float64((mapSlots-others)*(mapSlots-others)+others) / (mapSlots * mapSlots)
	return int(math.Ceil(math.Log(mapMissRate) / math.Log(sameStart)))
}

func (t *trial) checkWarnings(where string) error {
	lines := ""
	for _, warning := range t.warnings {
		// The other kinds fail the task, or name a change that OnChange has accepted.
		if warning.Kind == "late" {
			lines += "\n  " + warning.Message
		}
	}
	if lines == "" {
		return nil
	}
	return fmt.Errorf("%s, there is a replay warning:%s", where, lines)
}

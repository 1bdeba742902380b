package agenthubtest

import (
	"encoding/json"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTheComparisonsMatchTheVectors(t *testing.T) {
	var vectors struct {
		LostCalls []struct {
			Title, Old, New, Before, After string
			Kinds                          []string
		}
		AreSwapped []struct {
			Old, New, Switched string
			Expected           bool
		}
		Differences []struct {
			Title            string
			Expected, Actual [][3]string
			Varying, Labels  []string
		}
	}
	text, err := os.ReadFile("../../../test/conformance/sdk/test-tools.json")
	check(t, err)
	check(t, json.Unmarshal(text, &vectors))
	calls := func(list string, isOld bool) (all []call) {
		for each := range strings.FieldsSeq(list) {
			parts := strings.Split(each, ":")
			all = append(all, call{kind: parts[0], name: parts[1], id: parts[2], isOld: isOld})
		}
		return all
	}
	facts := func(rows [][3]string) (all []fact) {
		for _, row := range rows {
			all = append(all, fact{row[0], row[1], row[2]})
		}
		return all
	}
	for _, v := range vectors.LostCalls {
		found := lostCalls(calls(v.Old, true), calls(v.New, true), append(calls(v.Before, true), calls(v.After, false)...))
		if kindsOf(found) != strings.Join(v.Kinds, " ") {
			t.Error(v.Title, found)
		}
	}
	for _, v := range vectors.AreSwapped {
		if areSwapped(strings.Fields(v.Old), strings.Fields(v.New), strings.Fields(v.Switched)) != v.Expected {
			t.Error(v)
		}
	}
	for _, v := range vectors.Differences {
		if found := differences(facts(v.Expected), facts(v.Actual), v.Varying); !slices.Equal(slices.Sorted(maps.Keys(found)), v.Labels) {
			t.Error(v.Title, found)
		}
	}
}

// The order of maps is a detail of the runtime, which a release of Go may change.
func TestTheNumberOfCrashesFitsTheOrderOfMaps(t *testing.T) {
	const loops = 100_000
	entries := map[int]bool{0: true}
	for size := 2; size <= mapSlots; size++ {
		entries[size-1] = true
		starts, sameStart := make([]float64, size), 0.0
		for range loops {
			for first := range entries {
				starts[first] += 1.0 / loops
				break
			}
		}
		for _, share := range starts {
			sameStart += share * share
		}
		// The factor is more than ten standard deviations of the estimate.
		if rate := math.Pow(sameStart, float64(crashesForMap(size))); rate > 2*mapMissRate {
			t.Errorf("a map with %d entries is missed at the rate %v", size, rate)
		}
	}
}

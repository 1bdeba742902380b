package agenthubtest

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The origins of facts.
const (
	// The journal keeps the value, so a step may return a new one in each task.
	recorded = "recorded"
	// The handler computes the value from the others.
	derived = "derived"
	// The result of a sub-task and the ID of a task are not compared.
	given  = "given"
	taskID = "id"
)

var (
	// UUIDs, hashes and idempotency keys.
	idPattern   = regexp.MustCompile(`(?i)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32,}`)
	wordPattern = regexp.MustCompile(`[\pL\pN]+`)
	// A random token may contain any number of separators.
	maskedWords = regexp.MustCompile(`[-_+/=.]*\*[-_+/=.*]*`)
)

// fact is a step's outcome, a question, a sub-task or the result. Facts with one label are compared in any order.
type fact struct{ origin, label, text string }

type compared struct{ form, text string }

// differences returns a line for each label that differs. It ignores the values of the varying steps, also where the
// handler has copied them. All SDKs have these rules.
func differences(expected, actual []fact, varying []string) map[string]string {
	free, masks, lines := map[string]bool{}, map[string]string{}, map[string]string{}
	var taskIDs []string
	for _, each := range slices.Concat(expected, actual) {
		free[each.label] = each.origin == given || (each.origin == recorded && slices.Contains(varying, each.label))
		if each.origin == taskID {
			taskIDs = append(taskIDs, each.text)
		}
	}
	slices.SortFunc(taskIDs, func(a, b string) int { return len(b) - len(a) })
	for label, isFree := range free {
		if isFree {
			maskChanged(masks, wordsOf(expected, label), wordsOf(actual, label))
			maskChanged(masks, wordsOf(actual, label), wordsOf(expected, label))
		}
	}
	formsOf := func(label string, own, other []fact) (forms []compared) {
		for _, each := range own {
			if each.label != label || each.origin == given || each.origin == taskID {
				continue
			}
			form := each.text
			if free[label] {
				form = ""
			}
			for _, id := range taskIDs {
				form = strings.ReplaceAll(form, id, "<task>")
			}
			form = idPattern.ReplaceAllStringFunc(form, func(id string) string { return nameOfID(id, own, other) })
			form = wordPattern.ReplaceAllStringFunc(form, func(word string) string { return cmp.Or(masks[word], word) })
			forms = append(forms, compared{maskedWords.ReplaceAllString(form, "*"), each.text})
		}
		return forms
	}
	for label := range free {
		first, second := formsOf(label, expected, actual), formsOf(label, actual, expected)
		if missing, added := surplus(first, second), surplus(second, first); missing+added != "" {
			lines[label] = fmt.Sprintf("%s: %s instead of %s", label, cmp.Or(added, "none"), cmp.Or(missing, "none"))
		}
	}
	return lines
}

func describeDifferences(lines map[string]string) string {
	return "\n  " + strings.Join(slices.Sorted(maps.Values(lines)), "\n  ")
}

func wordsOf(facts []fact, label string) []string {
	var texts []string
	for _, each := range facts {
		if each.label == label {
			texts = append(texts, each.text)
		}
	}
	slices.Sort(texts)
	return wordPattern.FindAllString(strings.Join(texts, " "), -1)
}

func maskChanged(masks map[string]string, own, other []string) {
	others := countsOf(other)
	for i, word := range own {
		// A number that has changed may also occur elsewhere in the other text, as the seconds and the month of a time.
		if others[word] == 0 || (len(own) == len(other) && word != other[i] && strings.ContainsAny(word, "0123456789")) {
			masks[word] = "*"
		}
	}
}

// nameOfID names a new ID by the steps that have returned it. So an ID that changes within a task is a difference.
func nameOfID(id string, own, other []fact) string {
	hasID := func(each fact) bool { return strings.Contains(each.text, id) }
	sources := map[string]bool{}
	for _, each := range own {
		if each.origin != derived && hasID(each) {
			sources[each.label] = true
		}
	}
	if len(sources) == 0 || slices.ContainsFunc(other, hasID) {
		return id
	}
	return "<" + strings.Join(slices.Sorted(maps.Keys(sources)), ",") + ">"
}

func surplus(own, other []compared) string {
	unmatched := map[string]int{}
	for _, each := range other {
		unmatched[each.form]++
	}
	var texts []string
	for _, each := range own {
		if unmatched[each.form]--; unmatched[each.form] < 0 {
			texts = append(texts, fmt.Sprintf("%.200q", each.text))
		}
	}
	return strings.Join(texts, ", ")
}

func countsOf(texts []string) map[string]int {
	counts := map[string]int{}
	for _, text := range texts {
		counts[text]++
	}
	return counts
}

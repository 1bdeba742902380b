package agenthubtest

import (
	"fmt"
	"slices"
	"strings"
)

// call is a finished step, a published sub-task, a question or an awaited input.
type call struct {
	kind, id string
	// The name of the step or the input, or the mailbox of the sub-task; empty for a question.
	name string
	// Names the call in messages.
	text string
	// Whether the call came before the switch.
	isOld bool
}

func (c call) isWork() bool { return c.kind == kindStep || c.kind == kindSubtask }

func findCall(calls []call, id string) (call, bool) {
	if i := slices.IndexFunc(calls, func(each call) bool { return each.id == id }); i >= 0 {
		return calls[i], true
	}
	return call{}, false
}

// extraCalls returns the calls of own whose IDs other lacks. IDs may differ between tasks, as with a random key. So a call
// counts only if own also has more calls of its kind and name.
func extraCalls(own, other []call) []call {
	return filter(own, func(c call) bool {
		isAlike := func(each call) bool { return each.kind == c.kind && each.name == c.name }
		_, isShared := findCall(other, c.id)
		return !isShared && len(filter(own, isAlike)) > len(filter(other, isAlike))
	})
}

// lostCalls returns the findings about calls that the old code has made, and that the new code does not make. All SDKs have
// this rule.
func lostCalls(old, changed, switched []call) (findings []Finding) {
	// The body of a finished step does not run again, so the calls in it may change.
	kept := filter(changed, func(c call) bool { same, _ := findCall(switched, c.id); return same.isOld })
	var added []string
	for _, c := range extraCalls(switched, old) {
		if !c.isOld && c.isWork() && !slices.Contains(added, c.text) {
			added = append(added, c.text)
		}
	}
	for _, c := range extraCalls(switched, changed) {
		if !c.isOld || slices.ContainsFunc(kept, func(outer call) bool { return strings.HasPrefix(c.id, outer.id+"/") }) {
			continue
		}
		if !c.isWork() {
			findings = append(findings, Finding{Kind: "dropped", Message: "the new code ignores the answer to the " + c.text})
		} else if len(added) > 0 {
			message := fmt.Sprintf("the new code ignores the old %s, and runs %s", c.text, strings.Join(added, ", "))
			findings = append(findings, Finding{Kind: "repeated", Message: message})
		}
	}
	return findings
}

// areSwapped reports whether steps with one name and without keys have got each other's results. All SDKs have this rule.
// Example: the old code bills ann and bob, and the new code bob and ann. After a switch, ann is billed twice.
func areSwapped(old, changed, switched []string) bool {
	fewer, more := old, changed
	if len(fewer) > len(more) {
		fewer, more = more, fewer
	}
	// Other results come from a changed body, or differ in each task.
	isOther := func(result string) bool { return !slices.Contains(more, result) }
	if len(more) < 2 || !contains(more, fewer) || slices.ContainsFunc(switched, isOther) {
		return false
	}
	return !contains(switched, fewer) || !contains(more, switched)
}

func contains(whole, part []string) bool {
	has, needs := countsOf(whole), countsOf(part)
	return !slices.ContainsFunc(part, func(text string) bool { return needs[text] > has[text] })
}

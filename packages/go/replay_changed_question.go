package agenthub

import (
	"fmt"
	"maps"
	"strconv"
)

const (
	// The broker keeps 512 bytes of a reason, which has two quotations.
	quoteBytes = 170
	// The share of a clipped quotation that precedes the first difference.
	leadBytes = 60
)

// replacedQuestion returns nil unless the call is a question, and its scope has left out a recorded one. It needs the lock of the
// session.
func (c *scopeCall) replacedQuestion() *recordedWait {
	asks := maps.Clone(c.scope.replay.due.plain)
	maps.DeleteFunc(asks, func(_ string, due *recordedCall) bool { return due.method != "ask" })
	if c.name.parts[0] != "ask" || len(asks) == 0 {
		return nil
	}
	return c.scope.job.journal.opened[asks.oldest().id]
}

// changedQuestion quotes both questions. It is empty unless each is text or JSON. No warning may have it, because logs and
// the history get those.
func changedQuestion(recorded, asked stepName) string {
	if recorded.parts[1] == "bytes" || asked.parts[1] == "bytes" {
		return ""
	}
	before, after := []rune(recorded.parts[2]), []rune(asked.parts[2])
	at := 0
	for at < min(len(before), len(after)) && before[at] == after[at] {
		at++
	}
	return fmt.Sprintf("the task has asked %s, but the handler now asks %s; "+
		`nothing is lost; to continue, start a worker that asks the recorded question (see "Held tasks")`,
		quoteAround(before, at, recorded.parts[1] == "text"), quoteAround(after, at, asked.parts[1] == "text"))
}

// quoteAround returns the characters around an index. JSON has its own quotation marks.
func quoteAround(question []rune, at int, isText bool) string {
	excerpt := func(from, to int) string {
		if !isText {
			return string(question[from:to])
		}
		quoted := strconv.Quote(string(question[from:to]))
		return quoted[1 : len(quoted)-1]
	}
	start, end := at, at
	for start > 0 && len(excerpt(start-1, end)) <= leadBytes {
		start--
	}
	for end < len(question) && len(excerpt(start, end+1)) <= quoteBytes {
		end++
	}
	for start > 0 && len(excerpt(start-1, end)) <= quoteBytes {
		start--
	}
	clipped := excerpt(start, end)
	if start > 0 {
		clipped = "…" + clipped
	}
	if end < len(question) {
		clipped += "…"
	}
	if isText {
		return `"` + clipped + `"`
	}
	return clipped
}

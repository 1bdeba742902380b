package agenthub

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	pb "agenthub/agenthubv1"
)

// The hex digits that a step adds to the ID of the enclosing step.
const stepIDDigits = 16

// stepName says which step or wait a call means, apart from its occurrence.
type stepName struct {
	// The kind of the call, and then its name or its question.
	parts []string
	key   string
	// Of a sub-task, whose ID already depends on its key.
	mailbox, subtaskKey string
	isCleanup, isUpload bool
}

func nameOfStep(name, key string) stepName { return stepName{parts: []string{"step", name}, key: key} }
func nameOfSleep(key string) stepName      { return stepName{parts: []string{"sleep", ""}, key: key} }
func nameOfReceive(name string) stepName   { return stepName{parts: []string{"receive", name}} }
func nameOfTake(name string) stepName      { return stepName{parts: []string{"take", name}} }
func nameOfRequest(child string) stepName  { return stepName{parts: []string{"request", child}} }
func nameOfPublish(child string) stepName  { return stepName{parts: []string{"publish", child}} }

func (n stepName) of(child *pb.Task, key string) stepName {
	n.mailbox, n.subtaskKey = child.To, key
	n.isCleanup, n.isUpload = len(child.Parent.CleanupOn) > 0, child.PayloadRef != nil
	return n
}

// nameOfAsk includes the question, so that an answer is never applied to another one.
func nameOfAsk(question *pb.Content) stepName {
	switch value := question.Value.(type) {
	case *pb.Content_Text:
		return stepName{parts: []string{"ask", "text", value.Text}}
	case *pb.Content_Json:
		return stepName{parts: []string{"ask", "json", value.Json}}
	}
	return stepName{parts: []string{"ask", "bytes", string(question.GetData())}}
}

// stepIDs derives the IDs of the steps and waits in one execution of a handler or a step. They are the same in every SDK.
type stepIDs struct {
	// The number of calls, by the hash of their name and key.
	calls map[string]int
	// The number of sleeps without a key.
	sleeps int
}

// next returns the ID of a call inside the step with the ID outer, which is empty for the handler.
func (ids *stepIDs) next(outer string, name stepName) (string, error) {
	if ids.calls == nil {
		ids.calls = map[string]int{}
	}
	hash := hashParts(append(name.parts, "key", name.key))
	earlier := ids.calls[hash]
	ids.calls[hash]++
	if name.key == "" {
		if slices.Equal(name.parts, nameOfSleep("").parts) {
			earlier, ids.sleeps = ids.sleeps, ids.sleeps+1
		}
		hash = hashParts(append(name.parts, "occurrence", strconv.Itoa(earlier)))
	} else if earlier > 0 {
		return "", fmt.Errorf("agenthub: %s is called twice with the key %q: give each call its own key", name, name.key)
	}
	return joinTexts("/", outer, hash[:stepIDDigits]), nil
}

func (n stepName) String() string {
	if n.parts[1] == "" {
		return n.parts[0]
	}
	return fmt.Sprintf("%s %q", n.parts[0], n.parts[1])
}

// idempotencyKeyOf returns the key of a step, which a replay of the dead letter does not change.
func idempotencyKeyOf(delivery *pb.Delivery, stepID, namespace string) string {
	task := delivery.Task
	acceptedAtMs := cmp.Or(task.GetContinuation().GetFirstAcceptedAtMs(), delivery.AcceptedAtMs)
	parts := []string{task.GetTo(), task.GetId(), strconv.FormatInt(acceptedAtMs, 10), stepID}
	if namespace != "" {
		parts = append(parts, namespace)
	}
	return hashParts(parts)
}

// retryWaitID returns the ID of the delay of a step that has ever failed so many times.
func retryWaitID(stepID string, failures int) string {
	return stepID + "/" + hashParts([]string{"retry", strconv.Itoa(failures)})[:stepIDDigits]
}

package agenthub

import (
	"slices"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// The lowest feature levels of a broker that support schedules, task events with the history, the registry, keys,
// sub-task trees, and uploads.
const (
	repeatLevel   = 2
	eventsLevel   = 3
	registryLevel = 3
	keysLevel     = 3
	treesLevel    = 3
	uploadsLevel  = 3
)

func errBrokerTooOld() *Error {
	return &Error{
		Code:    codes.FailedPrecondition,
		Message: "this broker is too old for output streams, questions, saved state and history: upgrade the broker",
	}
}

// requireEvents fails if the broker that the session was last connected to is below [eventsLevel].
func (s *session) requireEvents() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < eventsLevel {
		return errBrokerTooOld()
	}
	return nil
}

// checkTasksSupported refuses tasks whose keys, parent, budget or upload a broker of this level would ignore. An affinity
// key is only a preference, and needs no support.
func checkTasksSupported(level uint32, tasks []*pb.Task) error {
	if level < replayLevel && slices.ContainsFunc(tasks, func(each *pb.Task) bool { return len(each.Parent.GetCleanupOn()) > 0 }) {
		return errNoCleanups()
	}
	if level >= max(keysLevel, treesLevel, uploadsLevel) {
		return nil
	}
	for _, each := range tasks {
		if each.SerialKey != "" || each.FairnessKey != "" {
			return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for serial and fairness keys: upgrade the broker"}
		}
		if each.PayloadRef != nil {
			return errNoUploads()
		}
		if each.Parent != nil || each.Budget != 0 {
			return errNoTrees()
		}
	}
	return nil
}

func errNoTrees() *Error {
	return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for sub-tasks and budgets: upgrade the broker"}
}

// requireTrees fails if the broker that the session was last connected to is below [treesLevel].
func (s *session) requireTrees() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < treesLevel {
		return errNoTrees()
	}
	return nil
}

// requireRegistry fails if the broker that the session was last connected to is below [registryLevel].
func (s *session) requireRegistry() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < registryLevel {
		return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for the registry of cards: upgrade the broker"}
	}
	return nil
}

// The lowest feature level of a broker that supports pauses and throttles at run time.
const controlsLevel = 3

// requireControls fails if the broker that the session was last connected to is below [controlsLevel].
func (s *session) requireControls() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < controlsLevel {
		return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for pauses and throttles: upgrade the broker"}
	}
	return nil
}

func errNoUploads() *Error {
	return &Error{Code: codes.FailedPrecondition, Message: "this broker accepts no uploads: upgrade the broker, or raise limits.payloadBytes"}
}

// requireUploads fails if the broker that the session was last connected to accepts no uploads.
func (s *session) requireUploads() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limits.GetPayloadBytes() == 0 {
		return errNoUploads()
	}
	return nil
}

// The lowest feature level that supports steps, waits, named inputs, and the cost in writes.
const journalLevel = 4

func errNoJournals() *Error {
	return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for steps, waits and named inputs: upgrade the broker"}
}

// requireJournals fails if the broker that the session was last connected to is below [journalLevel].
func (s *session) requireJournals() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < journalLevel {
		return errNoJournals()
	}
	return nil
}

// checkStepsSupported refuses a step that the cluster could not record. The caller holds s.mu.
func (s *session) checkStepsSupported() *Error {
	switch {
	case s.level < journalLevel:
		return errNoJournals()
	case s.clusterLevel < journalLevel:
		return &Error{
			Code:    codes.FailedPrecondition,
			Message: "some brokers of the cluster have an earlier version, without steps, waits and named inputs; update them first",
		}
	}
	return nil
}

// The lowest feature level of a broker that supports erasures.
const erasureLevel = 4

// requireErasures fails if the broker that the session was last connected to is below [erasureLevel].
func (s *session) requireErasures() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < erasureLevel {
		return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for erasure: upgrade the broker"}
	}
	return nil
}

// The lowest feature level that supports replay version 2, replay warnings and cleanups.
const replayLevel = 5

// The lowest feature level that supports held tasks and the versions of handlers.
const holdLevel = 6

// hasHoldLevel needs s.mu.
func (s *session) hasHoldLevel() bool { return min(s.level, s.clusterLevel) >= holdLevel }

func errNoCleanups() *Error {
	return &Error{Code: codes.FailedPrecondition, Message: "a broker of the cluster is too old for cleanups, or holds a feature level below 5: upgrade all brokers, and raise cluster.featureLevel if it is set"}
}

func errNeedsLevel5(features string) *Error {
	return &Error{Code: codes.FailedPrecondition, Message: features + " need feature level 5: upgrade all brokers, and raise cluster.featureLevel if it is set"}
}

// requireSenders fails if a broker would drop the user of an answer.
func (s *session) requireSenders() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if min(s.level, s.clusterLevel) < replayLevel {
		return errNeedsLevel5("answers with OnBehalfOf")
	}
	return nil
}

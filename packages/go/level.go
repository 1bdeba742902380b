package agenthub

import "google.golang.org/grpc/codes"

// The lowest feature levels of a broker that support schedules, task events with the history, and the registry.
const (
	repeatLevel   = 2
	eventsLevel   = 3
	registryLevel = 3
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

// requireRegistry fails if the broker that the session was last connected to is below [registryLevel].
func (s *session) requireRegistry() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.level < registryLevel {
		return &Error{Code: codes.FailedPrecondition, Message: "this broker is too old for the registry of cards: upgrade the broker"}
	}
	return nil
}

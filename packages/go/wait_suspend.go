package agenthub

import (
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// Room in a frame for everything around a suspension.
const suspensionEnvelope = 1024

// Suspend returns the error with which a handler suspends its task until the question is answered. The task needs no
// worker meanwhile, and no attempt is used. Then any worker gets the task again, with [Task.State] and [Task.Inputs].
//
// The question and the state have the types and the size limit of a chunk; see [Task.Emit]. A nil state keeps the state
// that was saved before. [Ask] needs no saved state, and returns the answer where it is called.
func Suspend(question, state any) error { return SuspendWithOptions(question, state, SuspendOptions{}) }

// SuspendOptions configure [SuspendWithOptions].
type SuspendOptions struct {
	// Answerers is like [AskOptions.Answerers].
	Answerers []string
}

// SuspendWithOptions is [Suspend] with options.
func SuspendWithOptions(question, state any, options SuspendOptions) error {
	return &suspendError{question, state, options}
}

type suspendError struct {
	question, state any
	options         SuspendOptions
}

func (*suspendError) Error() string { return "the task is suspended" }

// suspended returns the settlement of a suspension, or a permanent error if the broker would not accept it.
func (s *session) suspended(request *suspendError) (*pb.Settlement, error) {
	question, err := s.sendableContent("question", sanitizedContent(request.question))
	if err != nil {
		return nil, Permanent(err)
	}
	if err := checkAnswerers(request.options.Answerers); err != nil {
		return nil, Permanent(err)
	}
	suspension := &pb.Suspension{Question: question, Answerers: request.options.Answerers}
	// A handler may pass on Task.State, which is a nil pointer if nothing was saved.
	if request.state != nil && !isNilPointer(request.state) {
		if suspension.State, err = s.sendableContent("state", request.state); err != nil {
			return nil, Permanent(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.suspensionSettlement(suspension)
}

// suspensionSettlement returns a permanent error if the suspension does not fit into a frame. The caller holds s.mu.
func (s *session) suspensionSettlement(suspension *pb.Suspension) (*pb.Settlement, error) {
	if refusal := s.checkFrameSize(proto.Size(suspension) + suspensionEnvelope); refusal != nil {
		return nil, Permanent(refusal)
	}
	return &pb.Settlement{Verdict: &pb.Settlement_Released{Released: &pb.Released{Suspension: suspension}}}, nil
}

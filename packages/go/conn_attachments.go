package agenthub

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// How often to retry an attachment that a policy has denied.
const deniedRetryInterval = 5 * time.Second

// attachment is a subscription to a mailbox.
type attachment struct {
	spec *pb.Attach
	// Called for each delivery, with the session locked. It must not block.
	deliver func(*pb.Delivery, *lease)
	// Closed when the broker has accepted it.
	ready chan struct{}
	// Whether a policy change has revoked the permission.
	denied bool
	// The connection whose broker says that the mailbox has no throttle, or nil.
	unthrottledOn *link
	// Closed when there will be no more deliveries, because of err.
	terminated chan struct{}
	err        error
}

func (a *attachment) accepted() bool {
	select {
	case <-a.ready:
		return true
	default:
		return false
	}
}

// unthrottled reports whether the connected broker says that the mailbox of the attachment has no throttle.
func (s *session) unthrottled(a *attachment) bool {
	return s.link != nil && a.unthrottledOn == s.link
}

// attach subscribes to a mailbox. The attachment's channels report the outcome.
func (s *session) attach(spec *pb.Attach, deliver func(*pb.Delivery, *lease)) (*attachment, error) {
	if s.err != nil {
		return nil, s.err
	}
	for _, each := range s.attachments {
		if each.spec.Mailbox == spec.Mailbox && strings.HasPrefix(spec.Mailbox, "reply:") {
			// Two readers would each get only some of the results.
			return nil, fmt.Errorf("agenthub: %s already has a reader, perhaps for requests: use another agent for one of them", spec.Mailbox)
		}
	}
	s.lastAttachment++
	spec.Attachment = s.lastAttachment
	a := &attachment{spec: spec, deliver: deliver, ready: make(chan struct{}), terminated: make(chan struct{})}
	s.attachments[spec.Attachment] = a
	s.link.send(&pb.ClientFrame{Attach: []*pb.Attach{spec}})
	return a, nil
}

func (s *session) isGenerated(agent string) bool { return s.hasGeneratedName && agent == s.client }

// detach unsubscribes. Leases that are held stay held.
func (s *session) detach(a *attachment, why error) {
	if s.attachments[a.spec.Attachment] != a {
		return
	}
	delete(s.attachments, a.spec.Attachment)
	a.err, a.unthrottledOn = why, nil
	close(a.terminated)
	s.changed.Broadcast()
	s.link.send(&pb.ClientFrame{Detach: []*pb.Detach{{Attachment: a.spec.Attachment}}})
}

func (s *session) attached(attached *pb.Attached) {
	a := s.attachments[attached.Attachment]
	if a == nil {
		return
	}
	a.unthrottledOn = nil
	if attached.Unthrottled {
		a.unthrottledOn = s.link
	}
	if attached.Refusal == nil {
		if !a.accepted() {
			close(a.ready)
		}
		a.denied = false
		return
	}
	refusal := refused(attached.Refusal)
	pause := max(refusal.RetryAfter, defaultRetryDelay)
	switch {
	case refusal.temporary():
	// A name needs the permission `be`, which a policy need not give to a worker.
	case refusal.Code == codes.PermissionDenied && refusal.Field == "agent" && !a.accepted() && s.isGenerated(a.spec.Agent):
		// The link may still read the old message.
		a.spec = proto.CloneOf(a.spec)
		a.spec.Agent, pause = "", 0
	// A denied reply mailbox is not retried, so that requests fail instead of waiting forever.
	case refusal.Code == codes.PermissionDenied && a.accepted() && !strings.HasPrefix(a.spec.Mailbox, "reply:"):
		if !a.denied {
			s.log.Error("detached until the policy allows it again", "mailbox", a.spec.Mailbox, "error", refusal)
		}
		a.denied = true
		pause = deniedRetryInterval
	default:
		s.detach(a, refusal)
		return
	}
	// Retry only on this link. The next connection sends the attachment in its hello.
	l := s.link
	time.AfterFunc(pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.attachments[a.spec.Attachment] == a {
			l.send(&pb.ClientFrame{Attach: []*pb.Attach{a.spec}})
		}
	})
}

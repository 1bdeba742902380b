package agenthub

import (
	"fmt"
	"regexp"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// The lowest feature level of a broker, and of its cluster, that this SDK works with.
const minFeatureLevel = 6

// A broker's version may be any text that its operator has set, so only these exact versions count.
var (
	refusedAtMinLevel = regexp.MustCompile(`^0\.[5-7]\.0$`)
	refusedVersion    = regexp.MustCompile(`^0\.[1-7]\.0$`)
)

// tooOldError ends the session for good, which other refusals with the same code don't.
type tooOldError struct{ refusal *Error }

func (e tooOldError) Error() string { return e.refusal.Error() }

// checkBroker refuses a frame that shows a broker or a cluster that is too old. No part of that frame may take effect.
func checkBroker(frame *pb.ServerFrame) *Error {
	var message string
	switch welcome := frame.Welcome; {
	case welcome != nil && isTooOld(welcome):
		runs := welcome.Version
		if !refusedVersion.MatchString(runs) {
			runs = fmt.Sprint("feature level ", welcome.Level)
		}
		message = fmt.Sprintf("the broker runs %s, and this SDK needs 0.8.0 or later; upgrade the brokers first", runs)
	// Level 0 means that there is no news.
	case frame.ClusterLevel > 0 && frame.ClusterLevel < minFeatureLevel:
		message = fmt.Sprintf("the cluster runs at feature level %d, and this SDK needs level %d; "+
			"upgrade all brokers to 0.8.0 or later, and raise or remove cluster.featureLevel", frame.ClusterLevel, minFeatureLevel)
	default:
		return nil
	}
	return &Error{Code: codes.FailedPrecondition, Message: message}
}

func isTooOld(welcome *pb.Welcome) bool {
	return welcome.Level < minFeatureLevel || (welcome.Level == minFeatureLevel && refusedAtMinLevel.MatchString(welcome.Version))
}

package agenthubtest

import (
	"crypto/rand"
	"sync"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// scriptedAnswerers lets the harness answer a wait that is restricted to others. It is safe for concurrent use.
type scriptedAnswerers struct{ byMarker sync.Map }

func (a *scriptedAnswerers) replace(patterns []string) []string {
	if len(patterns) == 0 {
		return nil
	}
	marker := "group:agenthub-harness-" + rand.Text()
	a.byMarker.Store(marker, patterns)
	return []string{"*", marker}
}

// restore undoes replace in a journal. Otherwise the worker would ask again, because the answerers have changed.
func (a *scriptedAnswerers) restore(event *pb.StreamEvent) bool {
	for _, marker := range event.GetWaitOpened().GetAnswerers() {
		if patterns, ok := a.byMarker.Load(marker); ok {
			event.GetWaitOpened().Answerers = patterns.([]string)
			return true
		}
	}
	return false
}

func (a *scriptedAnswerers) restoreSerialized(events [][]byte) {
	for i, serialized := range events {
		if event := new(pb.StreamEvent); proto.Unmarshal(serialized, event) == nil && a.restore(event) {
			events[i], _ = proto.Marshal(event)
		}
	}
}

package agenthub

import (
	"crypto/rand"
	"fmt"
	"sync"

	pb "agenthub/agenthubv1"
)

// taskIDs generates the IDs of tasks, which make resending idempotent. They name the partitions that the broker suggests.
type taskIDs struct {
	mu sync.Mutex
	// By mailbox. Ids counts down.
	suggestions map[string]*pb.PartitionSuggestion
}

// next returns a new ID for a task to the mailbox.
func (g *taskIDs) next(mailbox string) string {
	partition, ok := g.nextPartition(mailbox)
	if !ok {
		return rand.Text()
	}
	// Only an ID that starts with hexadecimal digits can name a partition.
	var random [16]byte
	rand.Read(random[:])
	return fmt.Sprintf("%x~p%d", random, partition)
}

func (g *taskIDs) nextPartition(mailbox string) (partition uint32, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	suggestion := g.suggestions[mailbox]
	if suggestion.GetIds() == 0 || len(suggestion.Partitions) == 0 {
		return 0, false
	}
	suggestion.Ids--
	return suggestion.Partitions[suggestion.Ids%uint32(len(suggestion.Partitions))], true
}

func (g *taskIDs) suggested(suggestion *pb.PartitionSuggestion) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.suggestions == nil {
		g.suggestions = map[string]*pb.PartitionSuggestion{}
	}
	g.suggestions[suggestion.Mailbox] = suggestion
}

// forgetSuggestions is called for each new connection, whose broker may own other partitions or may not know such IDs.
func (g *taskIDs) forgetSuggestions() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.suggestions = nil
}

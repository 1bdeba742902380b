package agenthub

import (
	"sort"

	pb "agenthub/agenthubv1"
)

// batcher merges the calls that wait for the writer of a connection into one batch of tasks and one of settlements per
// frame, because much of the broker's work is per batch. Batches belong to their connection: the next one may have
// other limits, and merges the unacknowledged calls anew.
type batcher struct {
	// The last queued frame, if more calls may be added to it, and the size of its calls.
	open *pb.ClientFrame
	size int
	// The calls of each unacknowledged batch, in order.
	inFlight map[uint64][]*call
}

// batch queues a publish or a settlement. Nothing else is merged, because the broker handles the fields of a frame in
// field number order, not in send order.
func (s *session) batch(l *link, c *call) {
	b := &l.batcher
	if !b.hasRoom(c, s.maxBatchBytes(), int(s.limits.GetBatchTasks())) {
		frame := &pb.ClientFrame{}
		l.send(frame)
		b.open, b.size = frame, 0
	}
	b.size += c.size
	var number uint64
	if c.publish != nil {
		if b.open.Publish == nil {
			b.open.Publish = []*pb.Publish{{Batch: s.nextNumber(), Durability: c.publish.Durability}}
		}
		publish := b.open.Publish[0]
		for _, index := range c.publish.CheckDuplicates {
			publish.CheckDuplicates = append(publish.CheckDuplicates, uint32(len(publish.Tasks))+index)
		}
		for _, index := range c.publish.ChosenIds {
			publish.ChosenIds = append(publish.ChosenIds, uint32(len(publish.Tasks))+index)
		}
		publish.Tasks = append(publish.Tasks, c.publish.Tasks...)
		number = publish.Batch
	} else {
		if b.open.Settle == nil {
			b.open.Settle = []*pb.Settle{{Batch: s.nextNumber()}}
		}
		settle := b.open.Settle[0]
		settle.Settlements = append(settle.Settlements, c.settlement)
		number = settle.Batch
	}
	b.inFlight[number] = append(b.inFlight[number], c)
}

func (b *batcher) hasRoom(c *call, maxBytes, maxItems int) bool {
	switch {
	case b.open == nil || b.size+c.size > maxBytes:
		return false
	case c.publish != nil:
		return b.open.Publish == nil || len(b.open.Publish[0].Tasks)+len(c.publish.Tasks) <= maxItems
	}
	return b.open.Settle == nil || len(b.open.Settle[0].Settlements) < maxItems
}

// acknowledged forgets a batch, and returns its calls.
func (b *batcher) acknowledged(number uint64) []*call {
	calls := b.inFlight[number]
	delete(b.inFlight, number)
	return calls
}

// splitAck returns for each call of a batch the ack that it would have got alone. The ack is nil if it would be empty.
func splitAck(ack *pb.PublishAck, calls []*call) []*pb.PublishAck {
	parts, starts := make([]*pb.PublishAck, len(calls)), make([]uint32, len(calls))
	if len(calls) == 0 {
		return parts
	}
	for i, each := range calls[:len(calls)-1] {
		starts[i+1] = starts[i] + uint32(len(each.publish.Tasks))
	}
	// partOf makes an index relative to its call, and returns the ack of that call.
	partOf := func(index *uint32) *pb.PublishAck {
		i := sort.Search(len(starts), func(i int) bool { return starts[i] > *index }) - 1
		*index -= starts[i]
		if parts[i] == nil {
			parts[i] = &pb.PublishAck{}
		}
		return parts[i]
	}
	for _, each := range ack.Refused {
		part := partOf(&each.Index)
		part.Refused = append(part.Refused, each)
	}
	for _, each := range ack.Recipients {
		part := partOf(&each.Index)
		part.Recipients = append(part.Recipients, each)
	}
	for _, index := range ack.Duplicates {
		part := partOf(&index)
		part.Duplicates = append(part.Duplicates, index)
	}
	for _, index := range ack.Created {
		part := partOf(&index)
		part.Created = append(part.Created, index)
	}
	return parts
}

package agenthub

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"sync"

	pb "agenthub/agenthubv1"
)

// childIDs derives the IDs of the sub-tasks in one execution of a handler or a step. The same key, or the same encoded
// payload, gives the same ID in every delivery and SDK. SDKs may encode equal values differently.
type childIDs struct {
	// The ID of the step, or empty.
	step string

	mu sync.Mutex
	// The number of sub-tasks without a key, by the hash of their mailbox, type and payload.
	occurrences map[string]int
	// A hash of the first call with each key, by the ID of its sub-task. It is guarded by the lock of the session.
	keyedCalls map[string]string
}

func (c *childIDs) next(parent *pb.Delivery, child *pb.Task, key string) string {
	prefix := []string{parent.Task.GetTo(), parent.Task.GetId(), strconv.FormatInt(parent.AcceptedAtMs, 10)}
	if c.step != "" {
		prefix = append(prefix, c.step)
	}
	prefix = append(prefix, child.To)
	if key != "" {
		return hashParts(append(prefix, "key", key))
	}
	parts := append(prefix, "payload", child.Type, string(child.Payload))
	if ref := child.PayloadRef; ref != nil {
		parts = append(prefix, "upload", child.Type, string(ref.Sha256))
		parts = append(parts, distinguishingFields(child)...)
	}
	return hashParts(append(parts, strconv.Itoa(c.count(hashParts(parts)))))
}

// nextCleanup returns an ID that no other sub-task has. Cleanups need childIDs of their own.
func (c *childIDs) nextCleanup(parent *pb.Delivery, child *pb.Task, key string) string {
	return hashParts([]string{"cleanup", c.next(parent, child, key)})
}

// conflicts records a call with a key, and reports whether an earlier call with the child's ID has asked for something
// else. A call without a payload only asks for the result of the earlier one.
func (c *childIDs) conflicts(child *pb.Task) bool {
	content := cmp.Or(string(child.PayloadRef.GetSha256()), string(child.Payload))
	call := hashParts(append([]string{child.Type, content, child.ContextId}, headerHashes(child)...))
	if first, known := c.keyedCalls[child.Id]; known {
		return first != call && content != ""
	}
	put(&c.keyedCalls, child.Id, call)
	return false
}

// distinguishingFields tells calls with equal uploads apart. Their numbers can't, because uploads end in any order.
func distinguishingFields(child *pb.Task) []string {
	detached := ""
	if child.Parent.GetDetached() {
		detached = "detached"
	}
	return append([]string{child.ContextId, detached}, headerHashes(child)...)
}

func headerHashes(child *pb.Task) []string {
	var headers []string
	for name, value := range child.Headers {
		headers = append(headers, hashParts([]string{name, value}))
	}
	slices.Sort(headers)
	return headers
}

// count returns how often it was called with this hash before.
func (c *childIDs) count(hash string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	put(&c.occurrences, hash, c.occurrences[hash]+1)
	return c.occurrences[hash] - 1
}

// hashParts returns 32 hex digits of the SHA-256 of the length-prefixed parts.
func hashParts(parts []string) string {
	hash := sha256.New()
	for _, part := range parts {
		hash.Write(binary.BigEndian.AppendUint32(nil, uint32(len(part))))
		hash.Write([]byte(part))
	}
	return hex.EncodeToString(hash.Sum(nil)[:16])
}

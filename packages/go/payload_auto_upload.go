package agenthub

import (
	"context"
	"io"
	"maps"

	pb "agenthub/agenthubv1"
)

const (
	// Marks a result that the SDK has uploaded, and that the requester expects in memory.
	autoUploadHeader = "agenthub-auto-upload"
	// The broker keeps a result of up to 3 MiB, including its names and headers.
	maxKeptPayloadBytes = 3<<20 - 64<<10
)

// needsAutoUpload reports whether a kept result, or that of a sub-task, is too large to be sent or kept. With NoReply,
// the reader is no SDK that would download the result.
func needsAutoUpload(task *pb.Task, size, taskBytes int) bool {
	isDownloaded := task.Parent != nil || (task.KeepResult && !task.NoReply)
	return isDownloaded && (size > taskBytes || (task.KeepResult && size > maxKeptPayloadBytes))
}

func (r *Result) isAutoUpload() bool {
	return r != nil && r.uploaded != nil && r.Headers[autoUploadHeader] == "1"
}

// downloaded returns a copy of the result as its handler has returned it.
func (r *Result) downloaded(ctx context.Context) (*Result, error) {
	reader := r.Open(ctx)
	defer reader.Close()
	payload, err := io.ReadAll(reader)
	if err != nil {
		return nil, err
	}
	result := *r
	result.Payload, result.Headers, result.uploaded = payload, maps.Clone(r.Headers), nil
	delete(result.Headers, autoUploadHeader)
	return &result, nil
}

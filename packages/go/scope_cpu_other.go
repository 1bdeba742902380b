//go:build !unix

package agenthub

import "time"

var processStart = time.Now()

// processCPU assumes that the process uses one core all the time.
func processCPU() time.Duration { return time.Since(processStart) }

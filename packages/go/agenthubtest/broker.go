package agenthubtest

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	startTimeout = 2 * time.Minute
	stopTimeout  = 30 * time.Second
)

// Broker is a broker in a child process.
type Broker struct {
	// Address is the host:port that clients connect to.
	Address string
	// URL is the base URL of the console and the HTTP API, without a final slash.
	URL string
}

// StartBroker starts a broker in memory, on free ports of the loopback interface. The flags are those of agenthub serve.
// The broker stops when the test and its subtests have ended, or when this process is killed.
//
// The broker is the command in AGENTHUB_COMMAND, or else agenthub on the PATH. Other AGENTHUB_* variables don't reach it.
func StartBroker(t testing.TB, flags ...string) Broker {
	t.Helper()
	// The last occurrence of a flag wins.
	process := exec.Command(cmp.Or(os.Getenv("AGENTHUB_COMMAND"), "agenthub"), slices.Concat(
		[]string{"serve", "--data-log=memory", "--port=0", "--http-port=0", "--log-level=warn", "--stop-deadline-ms=0"},
		flags,
		[]string{"--grpc-host=127.0.0.1", "--http-host=127.0.0.1", "--http-private-host=127.0.0.1", "--output=json", "--until-stdin-closes"},
	)...)
	process.Env = slices.DeleteFunc(os.Environ(), func(each string) bool { return strings.HasPrefix(each, "AGENTHUB_") })
	var messages strings.Builder
	process.Stderr, process.WaitDelay = &messages, stopTimeout
	stdin, stdinErr := process.StdinPipe()
	stdout, stdoutErr := process.StdoutPipe()
	check(t, cmp.Or(stdinErr, stdoutErr))
	if err := process.Start(); err != nil {
		t.Fatalf("can't run the broker (%v): put agenthub on the PATH, or set AGENTHUB_COMMAND to its path", err)
	}
	stop := sync.OnceValue(func() error {
		stdin.Close()
		defer time.AfterFunc(stopTimeout, func() { process.Process.Kill() }).Stop()
		return process.Wait()
	})
	defer time.AfterFunc(startTimeout, func() { stop() }).Stop()
	var ready struct{ GRPC, HTTP string }
	for lines := bufio.NewScanner(stdout); ready.GRPC == "" && lines.Scan(); {
		// A wrapper script may print other lines.
		_ = json.Unmarshal(lines.Bytes(), &ready)
	}
	if ready.GRPC == "" {
		t.Fatalf("the broker has not started: %v\n%s", stop(), &messages)
	}
	go io.Copy(io.Discard, stdout)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("the broker has failed: %v\n%s", err, &messages)
		}
	})
	return Broker{Address: ready.GRPC, URL: "http://" + ready.HTTP}
}

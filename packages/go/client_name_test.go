package agenthub

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestAWorkerWithoutANameIsNamedAfterItsHost(t *testing.T) {
	client := connectAgent(t, address, "")
	startWorker(t, client, "type:unnamed", echo, nil)
	host, _ := os.Hostname()
	want := regexp.MustCompile("^client-" + strings.Split(host, ".")[0] + "-[0-9a-f]{16}$")
	if result := mustRequest(t, client, TaskInput{To: "type:unnamed"}); !want.MatchString(result.Executor) {
		t.Errorf("%q does not match %v", result.Executor, want)
	}
}

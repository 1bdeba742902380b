package agenthub

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestClientWithoutAgentRequestsAsItsUser(t *testing.T) {
	const token = "the-token-of-a-user"
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	policy := file("rules: [{who: ['token:ann'], be: ['#caller'], publish: ['*']}, {who: ['token:worker'], be: ['*'], work: ['*']}]")
	b := startBroker(t, "--auth-tokens-file", file(token+" ann\n"+token+"-2 worker"), "--auth-policy-file", policy)
	t.Setenv("AGENTHUB_CLIENT_TOKEN", token+"-2")
	worker, _ := connectWithLog(t, b.address, "worker")
	startWorker(t, worker, "type:think", echo, nil)
	t.Setenv("AGENTHUB_CLIENT_TOKEN", token)
	user, _ := connectWithLog(t, b.address, "")
	mustRequest(t, user, TaskInput{To: "type:think"})
	if user.agent != "token:ann" {
		t.Error(user.agent)
	}
}

func TestWorkerThatMayNotHaveItsGeneratedNameIsNamedAfterItsMailbox(t *testing.T) {
	policy := filepath.Join(t.TempDir(), "policy.yaml")
	rules := "rules: [{who: [loopback], be: [ann], publish: ['*'], work: ['*']}]"
	if err := os.WriteFile(policy, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	b := startBroker(t, "--auth-policy-file", policy)
	startWorker(t, connectAgent(t, b.address, ""), "type:think", echo, nil)
	if result := mustRequest(t, connectAgent(t, b.address, "ann"), TaskInput{To: "type:think"}); result.Executor != "type:think" {
		t.Error(result.Executor)
	}
	err := connectAgent(t, b.address, "bob").Work(t.Context(), "type:think", echo, nil)
	if err == nil || !strings.Contains(err.Error(), `grants "be"`) {
		t.Error(err)
	}
}

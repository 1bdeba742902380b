package main

import (
	"bytes"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// A request begins with its id. Its answer is the same text, but ends with the number of the agent that has answered.
const (
	idDigits    = 12
	agentDigits = 6
)

// fleet is the connected agents.
type fleet struct {
	requests []request
	text     []byte
	lastID   atomic.Int64
	// The time.Duration that a handler takes.
	work atomic.Int64
}

func newFleet(agents, size int) *fleet {
	text := make([]byte, size)
	for at := range text {
		text[at] = 'a' + rand.N[byte](26)
	}
	return &fleet{requests: make([]request, agents), text: text}
}

func (f *fleet) handlerOf(agent int) handler {
	return func(payload []byte) []byte {
		time.Sleep(time.Duration(f.work.Load()))
		return answerOf(agent, payload)
	}
}

// askAnother sends a request to a random other agent.
func (f *fleet) askAnother(from int) {
	agents := len(f.requests)
	f.ask(from, (from+1+rand.N(agents-1))%agents)
}

// ask sends a request, and checks its answer.
func (f *fleet) ask(from, to int) {
	payload := slices.Clone(f.text)
	copy(payload, fmt.Sprintf("%0*d", idDigits, f.lastID.Add(1)))
	if answer := f.requests[from](to, payload); !bytes.Equal(answer, answerOf(to, payload)) {
		log.Fatalf("request %s to %s got a wrong answer: %q", idOf(payload), nameOf(to), answer)
	}
}

func answerOf(agent int, payload []byte) []byte {
	answer := slices.Clone(payload)
	copy(answer[len(answer)-agentDigits:], fmt.Sprintf("%0*d", agentDigits, agent))
	return answer
}

func idOf(payload []byte) string { return string(payload[:idDigits]) }

package main

import (
	"log"
	"sync"
)

// pending gives answers to the requests that wait for them.
type pending struct{ waiting sync.Map }

func (p *pending) expect(payload []byte) <-chan []byte {
	answered := make(chan []byte, 1)
	p.waiting.Store(idOf(payload), answered)
	return answered
}

func (p *pending) resolve(answer []byte) {
	answered, known := p.waiting.LoadAndDelete(idOf(answer))
	if !known {
		log.Fatalf("no request waits for the answer %s", idOf(answer))
	}
	answered.(chan []byte) <- answer
}

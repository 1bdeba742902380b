package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// load is described in ../agents.ts.
type load struct {
	InFlight, PerSecond               int
	WorkMs, RampMs, WarmMs, MeasureMs int
}

type result struct {
	Requests int     `json:"requests"`
	Seconds  float64 `json:"seconds"`
	P50Ms    float64 `json:"p50Ms"`
	P99Ms    float64 `json:"p99Ms"`
}

// run prints a line after each phase. The line after the measurement has the requests that ended during it.
func (l load) run(f *fleet) {
	f.work.Store(int64(milliseconds(l.WorkMs)))
	r := &running{fleet: f}
	for loop := range l.InFlight {
		delay := milliseconds(l.RampMs) * time.Duration(loop) / time.Duration(l.InFlight)
		r.senders.Go(func() { r.closedLoop(loop%len(f.requests), delay) })
	}
	if l.PerSecond > 0 {
		r.senders.Go(func() { r.openLoop(l.PerSecond) })
	}
	time.Sleep(milliseconds(l.RampMs))
	fmt.Println("ramped")
	time.Sleep(milliseconds(l.WarmMs))
	fmt.Println("measuring")
	r.take()
	begin := time.Now()
	time.Sleep(milliseconds(l.MeasureMs))
	fmt.Printf("%s\n", must(json.Marshal(resultOf(r.take(), time.Since(begin)))))
	r.over.Store(true)
	r.senders.Wait()
	fmt.Println("drained")
}

// running is the state of a load.
type running struct {
	fleet     *fleet
	senders   sync.WaitGroup
	over      atomic.Bool
	mu        sync.Mutex
	latencies []time.Duration
}

func (r *running) closedLoop(from int, delay time.Duration) {
	time.Sleep(delay)
	for !r.over.Load() {
		r.send(from, time.Now())
	}
}

// openLoop sends at random times, whether the server keeps up or not. A latency counts from when the request was due.
func (r *running) openLoop(perSecond int) {
	for next := time.Now(); !r.over.Load(); time.Sleep(time.Until(next)) {
		due := next
		r.senders.Go(func() { r.send(rand.N(len(r.fleet.requests)), due) })
		next = next.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / float64(perSecond)))
	}
}

func (r *running) send(from int, due time.Time) {
	r.fleet.askAnother(from)
	latency := time.Since(due)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latencies = append(r.latencies, latency)
}

// take returns the latencies since the last call.
func (r *running) take() []time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	latencies := r.latencies
	r.latencies = nil
	return latencies
}

func resultOf(latencies []time.Duration, elapsed time.Duration) result {
	r := result{Requests: len(latencies), Seconds: elapsed.Seconds()}
	if r.Requests > 0 {
		slices.Sort(latencies)
		percentile := func(percent int) float64 { return latencies[r.Requests*percent/100].Seconds() * 1000 }
		r.P50Ms, r.P99Ms = percentile(50), percentile(99)
	}
	return r
}

func milliseconds(ms int) time.Duration { return time.Duration(ms) * time.Millisecond }

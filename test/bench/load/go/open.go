package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"time"
)

// open sends batches at fixed times, whether the broker keeps up or not, and completes what is delivered. Delays count
// from the time at which a batch was due, not from that at which it was sent. So a stall counts for everything that
// should have been sent meanwhile (https://www.scylladb.com/2021/04/22/on-coordinated-omission/).
type open struct {
	Address, Method string
	// The first frames of the two streams, and the number of attachments that the worker requests.
	Publisher, Worker []byte
	Attachments       int
	// The batches, which are sent in turn. Their tasks get the ids First, First + 1 …
	Templates []template
	First     int
	Digits    int
	EveryMs   float64
	// How many batches are sent, and how many of them are the warm-up.
	Batches, Warm int
}

// template holds the serialized tasks of a batch, and the offsets of their ids.
type template struct {
	Body []byte
	IDs  []int
}

// delays are in milliseconds.
type delays struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

func (l open) run() delays {
	// One thread and infrequent garbage collection leave the cores to the broker.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	worker := connect(l.Address, l.Method, l.Worker)
	publisher := connect(l.Address, l.Method, l.Publisher)
	l.awaitAttachments(worker)
	go worker.beat()
	go publisher.beat()
	go l.readAcks(publisher)
	began := time.Now().Add(200 * time.Millisecond)
	due := func(batch int) time.Time { return began.Add(time.Duration(float64(batch) * l.EveryMs * 1e6)) }
	go l.publish(publisher, due)

	taken := make([]time.Duration, 0, l.Batches*l.size())
	l.work(worker, func(batch int, at time.Time) {
		if batch >= l.Warm {
			taken = append(taken, at.Sub(due(batch)))
		}
	})
	slices.Sort(taken)
	at := func(part float64) float64 { return taken[int(part*float64(len(taken)-1))].Seconds() * 1000 }
	return delays{at(0.5), at(0.99)}
}

// size is the number of tasks in a batch.
func (l open) size() int { return len(l.Templates[0].IDs) }

func (l open) publish(publisher *stream, due func(int) time.Time) {
	alarm := newAlarm()
	id := fmt.Appendf(nil, "%0*d", l.Digits, l.First)
	for batch := range l.Batches {
		template := l.Templates[batch%len(l.Templates)]
		for _, place := range template.IDs {
			copy(template.Body[place:], id)
			count(id)
		}
		frame := batchFrame(clientPublish, batch+1, template.Body)
		alarm.sleepUntil(due(batch))
		publisher.send(frame)
	}
}

// count adds one to a decimal number.
func count(digits []byte) {
	at := len(digits) - 1
	for ; digits[at] == '9'; at-- {
		digits[at] = '0'
	}
	digits[at]++
}

func (l open) readAcks(publisher *stream) {
	for {
		for number, value := range fields(publisher.receive()) {
			if number == serverPublished {
				expectNo(publishedRefusal, value)
			}
		}
	}
}

func (l open) awaitAttachments(worker *stream) {
	for left := l.Attachments; left > 0; {
		for number, value := range fields(worker.receive()) {
			if number == serverAttached {
				expectNo(attachedRefusal, value)
				left--
			}
		}
	}
}

// work returns when the completions of all tasks are acknowledged. Otherwise the broker would deliver the last ones
// again during the next measurement.
func (l open) work(worker *stream, delivered func(batch int, at time.Time)) {
	var settlements, settlement []byte
	seen := make([]bool, l.Batches*l.size())
	for left, sent, settled := l.Batches*l.size(), 0, 0; left > 0 || settled < sent; {
		frame := worker.receive()
		now := time.Now()
		settlements = settlements[:0]
		for number, value := range fields(frame) {
			switch number {
			case serverSettled:
				expectNo(settledRefusal, value)
				settled++
			case serverDelivery:
				id := 0
				for _, digit := range field(field(value, deliveryTask), taskID) {
					id = 10*id + int(digit-'0')
				}
				if seen[id-l.First] {
					panic("a task was delivered twice")
				}
				seen[id-l.First] = true
				delivered((id-l.First)/l.size(), now)
				left--
				settlement = withField(settlement[:0], settlementLease, field(value, deliveryLease))
				settlement = withField(settlement, isCompleted, nil)
				settlements = withField(settlements, batchItem, settlement)
			}
		}
		if len(settlements) > 0 {
			sent++
			worker.send(batchFrame(clientSettle, sent, settlements))
		}
	}
}

package main

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
)

// calls makes unary calls, and counts the tasks that a subscriber receives. Each request is a template with a numeric
// id.
type calls struct {
	Address     string
	Connections int
	Callers     int
	WarmMs      int64
	MeasureMs   int64
	// The method, its request, and the offset of the id.
	Call    string
	Request []byte
	Place   int
	Digits  int
	// The subscription's method and request. Delivered is the offset of the id in a delivery.
	Subscribe    string
	Subscription []byte
	Delivered    int
}

type done struct {
	Tasks     int     `json:"tasks"`
	Ms        float64 `json:"ms"`
	LoadCPUUs int64   `json:"loadCpuUs"`
	From      float64 `json:"from"`
	To        float64 `json:"to"`
	Lost      int     `json:"lost"`
}

func (l calls) run() done {
	var lock sync.Mutex
	delivered := map[string]bool{}
	stream, err := dial(l.Address).NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true}, l.Subscribe)
	must(err)
	must(stream.SendMsg(&l.Subscription))
	go func() {
		for {
			var message []byte
			if stream.RecvMsg(&message) != nil {
				return
			}
			lock.Lock()
			delivered[string(message[l.Delivered:l.Delivered+l.Digits])] = true
			lock.Unlock()
		}
	}()
	// Gives the subscription time to become active.
	time.Sleep(500 * time.Millisecond)

	begin := time.Now().Add(time.Duration(l.WarmMs) * time.Millisecond)
	end := begin.Add(time.Duration(l.MeasureMs) * time.Millisecond)
	accepted := make([][]string, l.Callers)
	measured := make([]int, l.Callers)
	var callers sync.WaitGroup
	connections := make([]*grpc.ClientConn, l.Connections)
	for index := range connections {
		connections[index] = dial(l.Address)
	}
	for caller := range l.Callers {
		callers.Go(func() {
			for now := time.Now(); now.Before(end); now = time.Now() {
				number := fmt.Sprintf("%0*d", l.Digits, len(accepted[caller])*l.Callers+caller)
				request := append([]byte(nil), l.Request...)
				copy(request[l.Place:], number)
				var answer []byte
				connection := connections[caller%l.Connections]
				must(connection.Invoke(context.Background(), l.Call, &request, &answer))
				accepted[caller] = append(accepted[caller], number)
				if now.After(begin) {
					measured[caller]++
				}
			}
		})
	}
	time.Sleep(time.Until(begin))
	before := cpuUs()
	time.Sleep(time.Until(end))
	used := cpuUs() - before
	callers.Wait()

	result := done{Ms: float64(l.MeasureMs), LoadCPUUs: used, From: unixMs(begin), To: unixMs(end)}
	for caller := range accepted {
		result.Tasks += measured[caller]
	}
	for waited := 0; waited < 100; waited++ {
		result.Lost = 0
		lock.Lock()
		for _, numbers := range accepted {
			for _, number := range numbers {
				if !delivered[number] {
					result.Lost++
				}
			}
		}
		lock.Unlock()
		if result.Lost == 0 {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return result
}

func unixMs(at time.Time) float64 { return float64(at.UnixNano()) / 1e6 }

func cpuUs() int64 {
	var used syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return (used.Utime.Nano() + used.Stime.Nano()) / 1000
}

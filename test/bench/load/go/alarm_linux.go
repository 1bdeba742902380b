package main

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// alarm is a Linux timerfd. Go's timers fire up to a millisecond late, which would count as latency of the broker.
type alarm struct {
	descriptor int
	file       *os.File
}

func newAlarm() alarm {
	descriptor, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK)
	must(err)
	return alarm{descriptor, os.NewFile(uintptr(descriptor), "alarm")}
}

func (a alarm) sleepUntil(due time.Time) {
	left := time.Until(due)
	if left <= 0 {
		return
	}
	must(unix.TimerfdSettime(a.descriptor, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil))
	var rings [8]byte
	_, err := a.file.Read(rings[:])
	must(err)
}

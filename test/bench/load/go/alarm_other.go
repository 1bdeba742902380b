//go:build !linux

package main

import "time"

// alarm is a timer of Go.
type alarm struct{}

func newAlarm() alarm { return alarm{} }

func (alarm) sleepUntil(due time.Time) { time.Sleep(time.Until(due)) }

package agenthub

import (
	"crypto/rand"
	"reflect"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestPauseAndResumeReportWhetherTheyChangedAnything(t *testing.T) {
	client, mailbox := connectAgent(t, address, rand.Text()), rand.Text()
	for _, want := range []bool{true, false} {
		if changed, err := client.Pause(t.Context(), mailbox); changed != want || err != nil {
			t.Fatalf("Pause: %v, %v", changed, err)
		}
	}
	for _, want := range []bool{true, false} {
		if changed, err := client.Resume(t.Context(), mailbox); changed != want || err != nil {
			t.Fatalf("Resume: %v, %v", changed, err)
		}
	}
}

func TestThrottleIsSetListedAndRemoved(t *testing.T) {
	client, mailbox := connectAgent(t, address, rand.Text()), rand.Text()
	want := Throttle{Mailboxes: mailbox, Limits: []string{"5", "60/1m"}}
	if got, err := client.SetThrottle(t.Context(), mailbox, "5", "60/minute"); !reflect.DeepEqual(got, want) || err != nil {
		t.Fatalf("SetThrottle: %v, %v", got, err)
	}
	if got, err := client.ListThrottles(t.Context()); !reflect.DeepEqual(got, []Throttle{want}) || err != nil {
		t.Fatalf("ListThrottles: %v, %v", got, err)
	}
	if removed, err := client.RemoveThrottle(t.Context(), mailbox); !removed || err != nil {
		t.Fatalf("RemoveThrottle: %v, %v", removed, err)
	}
	if _, err := client.SetThrottle(t.Context(), mailbox, "many"); status.Code(err) != codes.InvalidArgument {
		t.Fatalf("an invalid limit: %v", err)
	}
}

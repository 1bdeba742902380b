package agenthub

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

type responseError struct {
	*http.Response
	body string
}

func (e responseError) Error() string { return e.body }

type sqlError string

func (e sqlError) Error() string    { return "database error" }
func (e sqlError) SQLState() string { return string(e) }

func TestDiagnosisVectors(t *testing.T) {
	var vectors struct {
		NowMs     int64
		SQLStates map[string][]string
		Responses []struct {
			Status       int
			Headers      map[string]string
			Body         json.RawMessage
			Kind         string
			RetryAfterMs time.Duration
		}
	}
	text, err := os.ReadFile("../../test/conformance/sdk/service-errors.json")
	if err := errors.Join(err, json.Unmarshal(text, &vectors)); err != nil || len(vectors.Responses) == 0 {
		t.Fatal("no vectors", err)
	}
	for kind, states := range vectors.SQLStates {
		for _, state := range states {
			if got := diagnose(fmt.Errorf("no rows: %w", sqlError(state)), time.Now()); got != (diagnosis{isOutage: kind == "outage"}) {
				t.Errorf("SQLSTATE %s: got %+v, want %s", state, got, kind)
			}
		}
	}
	for _, each := range vectors.Responses {
		response := &http.Response{StatusCode: each.Status, Header: http.Header{}}
		for name, value := range each.Headers {
			response.Header.Set(name, value)
		}
		got := diagnose(fmt.Errorf("no plan: %w", responseError{response, string(each.Body)}), time.UnixMilli(vectors.NowMs))
		if want := (diagnosis{each.Kind == "outage", each.Kind == "hopeless", each.RetryAfterMs * time.Millisecond}); got != want {
			t.Errorf("%d %v %s: got %+v, want %+v", each.Status, each.Headers, each.Body, got, want)
		}
	}
}

func TestDiagnosisWithoutStatus(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	untrusted := httptest.NewTLSServer(nil)
	_, timeout := (&http.Client{Timeout: time.Millisecond}).Get(silent.URL)
	_, certificate := http.Get(untrusted.URL)
	untrusted.Close()
	_, refused := http.Get(untrusted.URL)
	_, invalid := http.Get("no-url")
	hopeless := responseError{Response: &http.Response{StatusCode: 400}}
	for _, err := range []error{timeout, refused, &stepTimeoutError{}, driver.ErrBadConn, errors.Join(io.EOF, io.ErrUnexpectedEOF), errors.Join(hopeless, refused)} {
		if got := diagnose(err, time.Now()); got != (diagnosis{isOutage: true}) {
			t.Errorf("%v: got %+v", err, got)
		}
	}
	for _, err := range []error{certificate, invalid, io.EOF, context.Canceled, responseError{}, (*responseError)(nil), errors.Join(hopeless, invalid)} {
		if got := diagnose(err, time.Now()); got != (diagnosis{}) {
			t.Errorf("%v: got %+v", err, got)
		}
	}
}

type awsError string

func (e awsError) Error() string     { return "api error" }
func (e awsError) ErrorCode() string { return string(e) }

type awsBadRequest struct{ error }

func (e awsBadRequest) HTTPStatusCode() int { return 400 }
func (e awsBadRequest) Unwrap() error       { return e.error }

func TestDiagnosisOfAWSCodes(t *testing.T) {
	for err, want := range map[error]diagnosis{
		awsError("ThrottlingException"):                {isOutage: true},
		awsBadRequest{awsError("ThrottlingException")}: {isOutage: true},
		awsBadRequest{awsError("ValidationException")}: {isHopeless: true},
	} {
		if got := diagnose(fmt.Errorf("Converse: %w", err), time.Now()); got != want {
			t.Errorf("%#v: got %+v, want %+v", err, got, want)
		}
	}
}

func TestOutageWithoutJournalCountsTries(t *testing.T) {
	tries := 0
	_, err := Step(t.Context(), &Task{}, "model", func(context.Context) (any, error) {
		tries++
		return nil, io.ErrUnexpectedEOF
	}, &StepOptions{Retry: OutageRetry()})
	if err == nil || tries != defaultStepAttempts {
		t.Errorf("%d tries, %v", tries, err)
	}
}

func TestDelayPassesWithTheTimesOfLaterSteps(t *testing.T) {
	j, delayMs := &journal{}, uint32(500)
	failed := &pb.Step{Id: "a", AtMs: 1000, Error: &pb.StepError{}, RetryAfterMs: &delayMs}
	j.addStep(&recordedStep{Step: failed})
	j.addStep(&recordedStep{Step: &pb.Step{Id: "b", AtMs: 1200}})
	if got := j.remainingDelay(failed); got != 300*time.Millisecond {
		t.Errorf("%v remain", got)
	}
}

package agenthub

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// OpenAI's 429 for one request with more tokens than the account may send in a minute.
	oversizedRequest = "Request too large for"
	// An error inside a stream has no status, and clients keep its code only in their message.
	codePrefix = `(?:^|\b(?:code|type|status)['"]?[=:] ?['"]?)`
)

var (
	hopelessStatuses = []int{400, 404, 413, 422}
	// A timeout, the failure of a model at AWS, and a closed connection: the service may have worked on the request.
	interruptedStatuses = []int{408, 424, 499}
	overloadedStatuses  = []int{503, 529}
	spentQuota          = regexp.MustCompile(`insufficient_quota|billing_hard_limit|spend_limit|quotaId\W+\w*PerDay|quotaValue\W+0\b|Too many tokens per day`)
	outageCode          = regexp.MustCompile(codePrefix + `((internal_)?server_error|api_error|overloaded(_error)?|server_is_overloaded|` +
		`service_unavailable(_error)?|rate_limit_(error|exceeded)|timeout_error|UNAVAILABLE|RESOURCE_EXHAUSTED)\b`)
	hopelessCode = regexp.MustCompile(codePrefix + `(context_length_exceeded|invalid_prompt|request_too_large)\b`)
	delayInBody  = regexp.MustCompile(`retryDelay\W+(\d+(?:\.\d+)?)s`)
	// AWS also sends these with the status 400 or 424, and in streams with a small first letter.
	awsOutageCode = regexp.MustCompile(`(?i)^(Throttling|TooManyRequests|ProvisionedThroughputExceeded|ServiceQuotaExceeded|` +
		`ServiceUnavailable|InternalServer|Model(NotReady|Timeout|StreamError))(Exception)?$`)
	// PostgreSQL has lost the connection, has too many, shuts down or starts. A bad query can cause 08P01.
	outageSQLState = regexp.MustCompile(`^(0800[036]|53300|57P0[1235])$`)
	// Package net/http does not export these errors.
	lostConnection = regexp.MustCompile(`^(stream error: |http2: (server sent GOAWAY|client connection lost)|http: server closed idle)`)
)

// diagnosis is what an error says about a service. After an outage, the same request may succeed later. A hopeless request
// would be refused again.
type diagnosis struct {
	isOutage, isHopeless bool
	// The delay that the service has asked for.
	retryAfter time.Duration
}

// diagnose recognizes the errors of HTTP clients, databases and model providers, without importing them. The outermost HTTP status
// decides, or else the innermost known error.
func diagnose(err error, now time.Time) diagnosis {
	budget := maxDescribedErrors
	var visit func(error) (diagnosis, bool)
	visit = func(err error) (diagnosis, bool) {
		budget--
		if budget < 0 || isNilPointer(err) {
			return diagnosis{}, false
		}
		status := httpStatusOf(err)
		if status != 0 {
			return ownDiagnosis(err, status, now)
		}
		// The members of a group are alternatives, such as fallback models, so one that may recover is enough.
		all, isKnown := diagnosis{isHopeless: true}, false
		for _, cause := range describedCausesOf(err) {
			member, ok := visit(cause)
			all = diagnosis{all.isOutage || member.isOutage, all.isHopeless && member.isHopeless, max(all.retryAfter, member.retryAfter)}
			isKnown = isKnown || ok
		}
		if isKnown {
			return all, true
		}
		return ownDiagnosis(err, 0, now)
	}
	found, _ := visit(err)
	return found
}

// isServiceRefusal reports whether a service has refused the request without working on it. The outermost HTTP status decides,
// and all members of a group must be refusals.
func isServiceRefusal(err error) bool {
	budget := maxDescribedErrors
	var visit func(error) bool
	visit = func(err error) bool {
		budget--
		if budget < 0 || err == nil || isNilPointer(err) {
			return false
		}
		if status := httpStatusOf(err); status >= 500 {
			return slices.Contains(overloadedStatuses, status)
		} else if status != 0 {
			return !slices.Contains(interruptedStatuses, status)
		}
		causes := describedCausesOf(err)
		return len(causes) > 0 && !slices.ContainsFunc(causes, func(cause error) bool { return !visit(cause) })
	}
	return visit(err)
}

func ownDiagnosis(err error, status int, now time.Time) (found diagnosis, isKnown bool) {
	text := err.Error() + " type=" + exportedField[string](err, "Type") + " code=" + exportedField[string](err, "Code")
	switch {
	case (status == 0 || status == 429) && spentQuota.MatchString(text):
		return diagnosis{}, true
	case (status == 0 || status == 429) && strings.Contains(text, oversizedRequest):
		return diagnosis{isHopeless: true}, true
	case status == 408, status == 429, status >= 500 && status != 501, isAWSOutage(err),
		status == 0 && (isNetworkError(err) || isDatabaseOutage(err) || outageCode.MatchString(text)):
		seconds := min(max(requestedSeconds(err, text, now), 0), maxRetryAfter.Seconds())
		return diagnosis{isOutage: true, retryAfter: time.Duration(seconds * float64(time.Second))}, true
	case slices.Contains(hopelessStatuses, status), status == 0 && hopelessCode.MatchString(text):
		return diagnosis{isHopeless: true}, true
	}
	return diagnosis{}, status != 0
}

// isAWSOutage also looks at the direct cause, because the client of AWS wraps the code in an error with the status.
func isAWSOutage(err error) bool {
	return slices.ContainsFunc([]error{err, errors.Unwrap(err)}, func(each error) bool {
		coded, ok := each.(interface{ ErrorCode() string })
		return ok && !isNilPointer(each) && awsOutageCode.MatchString(coded.ErrorCode())
	})
}

func isDatabaseOutage(err error) bool {
	coded, ok := err.(interface{ SQLState() string })
	return err == driver.ErrBadConn || (ok && outageSQLState.MatchString(coded.SQLState()))
}

func isNetworkError(err error) bool {
	switch err := err.(type) {
	case *net.OpError:
		// A remote error is the refusal of a TLS handshake.
		return err.Op != "remote error" && !errors.Is(err, context.Canceled)
	case *net.DNSError, *stepTimeoutError:
		return true
	case *url.Error:
		return err.Timeout() || errors.Is(err, io.EOF)
	case net.Error:
		return err.Timeout()
	}
	return err == io.ErrUnexpectedEOF || lostConnection.MatchString(err.Error())
}

// httpStatusOf returns 0 without the status of an HTTP error.
func httpStatusOf(err error) int {
	statuses := []int{exportedField[int](err, "StatusCode"), exportedField[int](err, "HTTPStatusCode"), exportedField[int](err, "Status"), exportedField[int](err, "Code")}
	if response := exportedField[*http.Response](err, "Response"); response != nil {
		statuses = append(statuses, response.StatusCode)
	}
	if coded, ok := err.(interface{ HTTPStatusCode() int }); ok {
		statuses = append(statuses, coded.HTTPStatusCode())
	}
	for _, status := range statuses {
		if status >= 400 && status < 600 {
			return status
		}
	}
	return 0
}

func requestedSeconds(err error, text string, now time.Time) (seconds float64) {
	header := exportedField[http.Header](err, "Header")
	if response := exportedField[*http.Response](err, "Response"); response != nil {
		header = response.Header
	}
	if ms, err := strconv.ParseFloat(header.Get("Retry-After-Ms"), 64); err == nil && ms >= 0 {
		return ms / 1000
	}
	if seconds, err := strconv.ParseFloat(header.Get("Retry-After"), 64); err == nil && seconds >= 0 {
		return seconds
	}
	if date, err := http.ParseTime(header.Get("Retry-After")); err == nil {
		// The local clock may differ from the server's.
		if sent, err := http.ParseTime(header.Get("Date")); err == nil {
			now = sent
		}
		return date.Sub(now).Seconds()
	}
	if match := delayInBody.FindStringSubmatch(text); match != nil {
		seconds, _ = strconv.ParseFloat(match[1], 64)
	}
	return seconds
}

// exportedField returns an exported field of an error's struct, or the zero value.
func exportedField[T any](err error, name string) (found T) {
	owner := reflect.Indirect(reflect.ValueOf(err))
	if owner.Kind() != reflect.Struct {
		return found
	}
	if field, ok := owner.Type().FieldByName(name); ok {
		if value, err := owner.FieldByIndexErr(field.Index); err == nil && value.CanInterface() {
			found, _ = value.Interface().(T)
		}
	}
	return found
}

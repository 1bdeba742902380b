package agenthub

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	pb "agenthub/agenthubv1"
)

const (
	maxErrorBytes = 4096
	maxStackBytes = 8192
	// The most errors whose causes describe follows.
	maxDescribedErrors = 32
)

// failure is the settlement of a failed attempt.
func failure(why string, retryable bool) *pb.Settlement {
	failed := &pb.Failed{Error: truncate(why, maxErrorBytes), Retryable: retryable}
	return &pb.Settlement{Verdict: &pb.Settlement_Failed{Failed: failed}}
}

// panicFailure is the settlement of an attempt that panicked. stack is the result of debug.Stack in the deferred call.
func panicFailure(fault any, stack string) *pb.Settlement {
	if err, ok := fault.(error); ok {
		fault = describe(err)
	}
	settlement := failure(fmt.Sprint("panic: ", fault), true)
	settlement.GetFailed().Stack = panicStack(stack)
	return settlement
}

// panicStack shortens the result of debug.Stack in a deferred call.
func panicStack(stack string) string {
	// The frames above the panic belong to the recovery.
	if start := strings.Index(stack, "\npanic("); start >= 0 {
		stack = stack[start+1:]
	}
	return truncate(stack, maxStackBytes)
}

// truncate returns at most limit bytes of valid UTF-8, which protobuf requires of strings.
func truncate(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// describe formats an error for requesters and dead letters: "Type: message", followed by its causes in the same form.
func describe(err error) string {
	budget := maxDescribedErrors
	var visit func(err error, ancestors []error) string
	visit = func(err error, ancestors []error) string {
		message := messageOf(err)
		if budget--; budget < 0 {
			return joinTexts(": ", typeName(err), message)
		}
		if reflect.TypeOf(err) == joinType {
			message = ""
		}
		if reflect.TypeOf(err).Kind() == reflect.Pointer {
			ancestors = append(ancestors, err)
		}
		// Most messages quote their causes. Those are described in place, and the others are appended.
		var quoted, appended []string
		for _, cause := range slices.Backward(describedCausesOf(err)) {
			if slices.Contains(ancestors, cause) {
				continue
			}
			plain, described := messageOf(cause), visit(cause, ancestors)
			if at := strings.LastIndex(message, plain); at >= 0 && plain != "" {
				quoted = slices.Insert(quoted, 0, described, message[at+len(plain):])
				message = message[:at]
			} else {
				appended = append(appended, described)
			}
		}
		slices.Reverse(appended)
		return joinTexts(": ", typeName(err), message+strings.Join(quoted, ""), joinTexts("; ", appended...))
	}
	return visit(err, nil)
}

// publicErrorOf returns the own text of the outermost error that the handler has marked as [Permanent], or "".
func publicErrorOf(err error) (text string) {
	if classify(err).kind != kindPermanent {
		return ""
	}
	walk(err, func(err error) {
		if step, ok := err.(*StepError); ok {
			text = cmp.Or(text, step.publicError)
		} else if permanent, ok := matches[permanentError](err); ok {
			text = cmp.Or(text, ownText(permanent.cause))
		}
	})
	return truncate(text, maxErrorBytes)
}

// ownText is the message of an error of errors.New or fmt.Errorf, up to the first error that it wraps. Errors of other types
// have none, because those of libraries quote URLs and responses.
func ownText(err error) string {
	if err == nil || !isPlain(reflect.TypeOf(err)) {
		return ""
	}
	causes := causesOf(err)
	if len(causes) == 0 {
		return err.Error()
	}
	before, _, _ := strings.Cut(err.Error(), messageOf(causes[0]))
	if before == "" {
		return ownText(causes[0])
	}
	return strings.TrimRight(before, ": ")
}

// isPlain reports whether a type of errors only carries a message.
func isPlain(kind reflect.Type) bool {
	return kind.Kind() == reflect.Pointer && (kind.Elem().PkgPath() == "errors" || kind.Elem().PkgPath() == "fmt")
}

// describedCausesOf is [causesOf], but includes the cause that a [*StepError] does not wrap.
func describedCausesOf(err error) []error {
	step, ok := err.(*StepError)
	if !ok || step == nil {
		return causesOf(err)
	}
	// The message of an outer step quotes only the error of the innermost one.
	for inner := step; ok && inner != nil; inner, ok = step.Cause.(*StepError) {
		step = inner
	}
	if step.Cause == nil {
		return nil
	}
	return []error{step.Cause}
}

// messageOf is err.Error(), but survives a nil pointer in an error interface, as package fmt does.
func messageOf(err error) string {
	if isNilPointer(err) {
		return "<nil>"
	}
	return err.Error()
}

func isNilPointer(content any) bool {
	value := reflect.ValueOf(content)
	return value.Kind() == reflect.Pointer && value.IsNil()
}

// typeName is the name of an error's type, such as fs.PathError, or empty for types that only carry or mark a message.
func typeName(err error) string {
	switch err := err.(type) {
	case permanentError, laterError, *suspendError, unrecordedError, cancelledError, *StepError:
		return ""
	case *panicError:
		return "panic"
	case *stepTimeoutError:
		return "StepTimeout"
	case *recordedError:
		if err.record.Type == "error" {
			return ""
		}
		return err.record.Type
	}
	kind := reflect.TypeOf(err)
	if kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}
	if path := kind.PkgPath(); path == "errors" || path == "fmt" || path == "" {
		return ""
	}
	return kind.String()
}

func joinTexts(separator string, texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), separator)
}

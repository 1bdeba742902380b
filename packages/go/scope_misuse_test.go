package agenthub

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestEachCallOfAHandlerHasItsRow(t *testing.T) {
	var calls []string
	for kind, i := reflect.TypeFor[*Task](), 0; i < kind.NumMethod(); i++ {
		calls = append(calls, kind.Method(i).Name)
	}
	// Reflection does not list functions.
	paths, _ := filepath.Glob("*.go")
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok && isForHandlers(function) {
				calls = append(calls, function.Name.Name)
			}
		}
	}
	slices.Sort(calls)
	if rows := slices.Sorted(maps.Keys(handlerCalls)); !slices.Equal(calls, rows) {
		t.Errorf("the calls are %v, but handlerCalls has %v", calls, rows)
	}
}

func isForHandlers(function *ast.FuncDecl) bool {
	return function.Recv == nil && function.Name.IsExported() && function.Name.Name != "Connect" &&
		slices.ContainsFunc(function.Type.Params.List, func(parameter *ast.Field) bool {
			kind := types.ExprString(parameter.Type)
			return kind == "*Task" || kind == "context.Context"
		})
}

type workerLine struct {
	Task, Msg, Kind, Error string
	IsCanceled             bool
}

// startMisuseWorker starts the worker process, and returns a function that finds a line in its log.
func startMisuseWorker(t *testing.T) func(matches func(workerLine) bool) (workerLine, bool) {
	process := exec.Command(os.Args[0])
	process.Env, process.Stderr = append(os.Environ(), misuseBrokerVariable+"="+address), os.Stderr
	input, _ := process.StdinPipe()
	output, _ := process.StdoutPipe()
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var logged []workerLine
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			var line workerLine
			_ = json.Unmarshal(lines.Bytes(), &line)
			mu.Lock()
			logged = append(logged, line)
			mu.Unlock()
		}
	})
	t.Cleanup(func() {
		input.Close()
		reading.Wait()
		if err := process.Wait(); err != nil {
			t.Errorf("the worker has ended with %v", err)
		}
	})
	return func(matches func(workerLine) bool) (workerLine, bool) {
		mu.Lock()
		defer mu.Unlock()
		if at := slices.IndexFunc(logged, matches); at >= 0 {
			return logged[at], true
		}
		return workerLine{}, false
	}
}

func TestMisuses(t *testing.T) {
	t.Parallel()
	findLine, client := startMisuseWorker(t), connectAgent(t, address, rand.Text())
	for callName, call := range handlerCalls {
		for usageName, usage := range usages {
			if usage.needsWait && !call.waits {
				continue
			}
			name, id := callName+"/"+usageName, rand.Text()
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				awaitLine := func(what string, matches func(workerLine) bool) (line workerLine) {
					t.Helper()
					until(t, "the worker has logged "+what, func() (isFound bool) {
						line, isFound = findLine(func(line workerLine) bool { return line.Task == id && matches(line) })
						return isFound
					})
					return line
				}
				_, err := client.Request(t.Context(), TaskInput{To: misuseMailbox, ID: id, Payload: name, Retain: true, MaxAttempts: 1}, nil)
				if text := fmt.Sprint(err); usage.cure != "" && call.hasScope {
					if !strings.Contains(text, call.label) || !strings.Contains(text, usage.cure) {
						t.Errorf("got %s, want a failure with %s and %q", text, call.label, usage.cure)
					}
				} else if err != nil {
					t.Error(err)
				}
				expectNoWarning(t, client, misuseMailbox, id)
				if !usage.isLate {
					return
				}
				late := awaitLine("the late call", func(line workerLine) bool { return line.Msg == "late" })
				explains := late.IsCanceled && strings.Contains(late.Error, id) && strings.Contains(late.Error, call.label) &&
					strings.Contains(late.Error, "wait for the goroutine")
				if call.failsLate != explains || (!call.failsLate && late.Error != "") {
					t.Errorf("got %+v", late)
				}
				if call.waits {
					awaitLine("the refusal", func(line workerLine) bool { return line.Kind == "unawaited" && line.Error == late.Error })
				}
			})
		}
	}
}

func expectNoWarning(t *testing.T, client *Client, mailbox, id string) {
	t.Helper()
	var warnings []ReplayWarning
	until(t, "the history has the task", func() bool {
		info, err := client.GetTask(t.Context(), mailbox, id, &GetTaskOptions{IncludeHistory: true})
		if err != nil || info.Record == nil {
			return false
		}
		warnings = info.ReplayWarnings()
		return true
	})
	if len(warnings) > 0 {
		t.Errorf("got the warnings %v", warnings)
	}
}

package agenthubtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"

	"agenthub"
	"agenthub/internal/testhooks"
)

// TaskRun is a task that has ended.
type TaskRun struct {
	// Result has its Payload also if that was uploaded.
	Result *agenthub.Result
	// Steps are the task's own steps, each once, in the order in which they have last ended.
	Steps []agenthub.StepInfo
	// Questions are those that the task and its sub-tasks have asked, in order.
	Questions []agenthub.Content
	// Answerers says for each question who may answer it; empty if anyone may. Scripted answers are always accepted.
	Answerers [][]string
	// Output is the text with which a reader ends, without the chunks of failed attempts.
	Output string
	// Cost is that of the task and its sub-tasks.
	Cost int64
	// Events are all events of the task, including those of failed attempts.
	Events []agenthub.Event
	// ChangedResults says how storing has changed the results of the task's own steps, such as
	// "step 'price': result.Extra changes from int to float64".
	ChangedResults []string
	// Warnings name the workers that share a mailbox. Run also writes them to the log of the test.
	Warnings []string
}

// trial is a run with what the checks need.
type trial struct {
	TaskRun
	timeline
	facts []fact
	// The ChangedResults that lose content.
	losses []string
	// The error about answers or inputs that are left.
	unused error
}

// setup is what the tasks of one call of the harness have in common.
type setup struct {
	Options
	ctx     context.Context
	address string
	task    agenthub.TaskInput
	// If not nil, it replaces the version of the task's handler.
	rootVersion *int
	// Not nil for a run without suspensions: the IDs of the sleeps that end at once.
	briefSleeps map[string]bool
}

// withSpareAttempt allows for a crash, which uses an attempt.
func (s setup) withSpareAttempt() setup {
	if s.task.MaxAttempts > 0 {
		s.task.MaxAttempts++
	}
	return s
}

func (s setup) connect(namespace string, hooks testhooks.Hooks) (*agenthub.Client, error) {
	hooks.IgnoresEnvironment = true
	return agenthub.Connect(testhooks.With(s.ctx, hooks), s.address, &agenthub.Options{
		Namespace: namespace, LargePayloads: s.LargePayloads, Logger: cmp.Or(s.Logger, slog.New(slog.DiscardHandler)),
		Steps: s.Steps, OnChange: s.OnChange,
	})
}

func (s setup) runChecked(workers StartWorkers, crashAt point) (*trial, error) {
	t, err := s.run(workers, workers, crashAt)
	if err == nil && !s.AllowFailure && t.Result.Outcome != agenthub.OutcomeSucceeded {
		err = fmt.Errorf("the task has not succeeded: %s\n%s", outcomeOf(t.Result), t.stack)
	}
	return t, err
}

// run runs a new task. After an error, the trial still has its timeline.
func (s setup) run(first, afterCrash StartWorkers, crashAt point) (*trial, error) {
	if s.Reset != nil {
		s.Reset()
	}
	t := &trial{timeline: timeline{crashAt: crashAt, loneWaits: map[string]bool{}, briefSleeps: s.briefSleeps}}
	namespace := "test-" + strings.ToLower(rand.Text())
	caller := s
	caller.LargePayloads = true
	client, err := caller.connect(namespace, testhooks.Hooks{})
	if err != nil {
		return t, err
	}
	defer client.Close()
	stream, err := client.Stream(s.ctx, s.task)
	if err != nil {
		return t, err
	}
	p := newProbe(taskKey{stream.Mailbox, stream.ID}, newScript(s.Options), &t.timeline)
	d := driver{setup: s, namespace: namespace, client: client, probe: p}
	t.Events, err = d.follow(stream, first, afterCrash)
	p.mu.Lock()
	t.Warnings = slices.Clone(t.listed)
	p.mu.Unlock()
	if err != nil {
		return t, err
	}
	t.Result, t.Output = t.Events[len(t.Events)-1].Result, stream.Text()
	t.Questions, t.Answerers, t.unused = p.script.questions, p.script.answerers, p.checkScriptUsed()
	reader := t.Result.Open(s.ctx)
	defer reader.Close()
	t.Result.Payload, err = io.ReadAll(reader)
	steps, stepsErr := client.Steps(s.ctx, stream.Mailbox, stream.ID)
	tree, treeErr := client.TaskTree(s.ctx, stream.Mailbox, stream.ID)
	if err := cmp.Or(err, stepsErr, treeErr); err != nil {
		return t, err
	}
	t.Steps, t.Cost = lastExecutions(steps), tree.Tasks[0].TotalCost
	t.facts = factsOf(t.TaskRun, tree.Tasks, p.subtaskResults)
	t.ChangedResults, t.losses = p.changedResults()
	if s.ReadState != nil {
		t.facts = append(t.facts, factsOfState(s.ReadState())...)
	}
	return t, nil
}

// factsOfState has a fact for each item of a slice, or one for another value.
func factsOfState(state any) (facts []fact) {
	items := reflect.ValueOf(state)
	if items.Kind() != reflect.Slice || items.Type().Elem().Kind() == reflect.Uint8 {
		items = reflect.ValueOf([]any{state})
	}
	for _, item := range items.Seq2() {
		facts = append(facts, fact{derived, "state", fmt.Sprintf("%+v", item.Interface())})
	}
	return facts
}

// resultsWithoutKey returns the outcomes of the steps that have no key, by name.
func (t *trial) resultsWithoutKey() map[string][]string {
	results := map[string][]string{}
	for _, step := range t.Steps {
		if step.Key == "" {
			results[step.Name] = append(results[step.Name], valueOf(step))
		}
	}
	return results
}

// lastExecutions keeps the last execution of each step, and drops the waits.
func lastExecutions(listed []agenthub.StepInfo) []agenthub.StepInfo {
	last := map[string]agenthub.StepInfo{}
	for _, step := range listed {
		if step.Kind == agenthub.StepKindStep {
			last[step.ID] = step
		}
	}
	return slices.SortedFunc(maps.Values(last), func(a, b agenthub.StepInfo) int { return a.Number - b.Number })
}

// factsOf returns what must be equal in all runs, and the values from which it may be computed.
func factsOf(run TaskRun, tree []agenthub.TreeTask, subtaskResults []string) (facts []fact) {
	for _, step := range run.Steps {
		label, state, value := "step '"+step.Name+"'", step.State.String(), valueOf(step)
		if step.Key != "" {
			state, value = state+" with the key "+step.Key, step.Key+": "+value
		}
		facts = append(facts, fact{derived, label, state}, fact{recorded, "result of " + label, value})
	}
	for _, question := range run.Questions {
		facts = append(facts, fact{derived, "question", question.Text()})
	}
	for _, task := range tree {
		facts = append(facts, fact{taskID, "task id", task.ID})
		if task.Depth == 1 {
			facts = append(facts, fact{derived, "sub-task", task.Mailbox})
		}
	}
	for _, result := range subtaskResults {
		facts = append(facts, fact{given, "result of a sub-task", result})
	}
	return append(facts, fact{derived, "result", outcomeOf(run.Result)})
}

func valueOf(step agenthub.StepInfo) string {
	switch {
	case step.Error != nil:
		return step.Error.Message
	case step.Result != nil:
		return step.Result.Text()
	}
	return ""
}

func outcomeOf(result *agenthub.Result) string {
	if result.Outcome == agenthub.OutcomeSucceeded {
		return string(result.Payload)
	}
	return fmt.Sprintf("%v: %s", result.Outcome, result.Error)
}

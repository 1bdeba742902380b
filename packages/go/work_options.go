package agenthub

import (
	"cmp"
	"errors"
	"fmt"
	"math"
)

// ChangePolicy decides what happens if a handler makes a new call, or returns, before it has repeated the calls of earlier runs.
// It is [Hold], [Continue] or an [OnChangeFunc].
type ChangePolicy interface {
	onChangeFor(*Task) OnChange
}

// OnChange is what happens to a call of a changed handler.
type OnChange string

const (
	// Continue starts the call, and gives the task the replay warning changed.
	Continue OnChange = "continue"
	// Hold does not start the call, which returns an error. Whatever the handler returns, the task then waits for a worker
	// whose code fits its journal. That uses no attempt.
	Hold OnChange = "hold"
)

// OnChangeFunc decides for each task. It is called at most once in a run, and may be called for an unchanged handler. A panic
// or an unknown value counts as [Hold].
type OnChangeFunc func(*Task) OnChange

func (o OnChange) onChangeFor(*Task) OnChange          { return o }
func (f OnChangeFunc) onChangeFor(task *Task) OnChange { return f(task) }

func (o OnChange) isValid() bool { return o == Hold || o == Continue }

// handlerOptions are the options that a client can set for all its workers.
type handlerOptions struct {
	steps    StepDefaults
	onChange ChangePolicy
	version  int
}

// defaultOptions has the values for the options that neither a worker nor its client sets.
var defaultOptions = handlerOptions{onChange: Hold}

func (o handlerOptions) or(outer handlerOptions) handlerOptions {
	if o.onChange == nil {
		o.onChange = outer.onChange
	}
	return handlerOptions{o.steps.or(outer.steps), o.onChange, cmp.Or(o.version, outer.version)}
}

func (o handlerOptions) check() error {
	value, isValue := o.onChange.(OnChange)
	function, isFunction := o.onChange.(OnChangeFunc)
	switch {
	case isValue && !value.isValid(), isFunction && function == nil:
		return errors.New("agenthub: OnChange must be Continue, Hold, or an OnChangeFunc that returns one of these")
	case o.version < 0 || int64(o.version) > math.MaxUint32:
		return fmt.Errorf("agenthub: Version must be from 0 to %d, but is %d", uint32(math.MaxUint32), o.version)
	}
	return o.steps.Retry.check()
}

// Package testhooks lets package agenthubtest change a client without a public option.
package testhooks

import (
	"context"

	"google.golang.org/grpc"
)

// Hooks change the client that agenthub.Connect returns. The zero value changes nothing.
type Hooks struct {
	// SkipsRetryDelays makes the next try of a step follow at once, and an outage an ordinary failure.
	SkipsRetryDelays bool
	// IgnoresEnvironment makes the client read no environment variable.
	IgnoresEnvironment bool
	// DialOptions apply to each connection of the client. A stream interceptor sees the frames of the session.
	DialOptions []grpc.DialOption
	// OnStepResult gets what the body of a step has returned, and what the step returns.
	OnStepResult func(taskID, step string, returned, stored any)
	// KeepsParents keeps a handler that awaits only sub-tasks on its worker. A test of handlers replays at each request by itself.
	KeepsParents bool
	// KeepsWorker reports whether the waits of an idle task end without a suspension.
	KeepsWorker func(taskID string, waitIDs []string) bool
}

type key struct{}

// With returns a context for agenthub.Connect.
func With(ctx context.Context, hooks Hooks) context.Context {
	return context.WithValue(ctx, key{}, hooks)
}

// From returns the hooks of ctx.
func From(ctx context.Context) Hooks {
	hooks, _ := ctx.Value(key{}).(Hooks)
	return hooks
}

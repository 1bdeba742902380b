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

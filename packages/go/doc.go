// Package agenthub is the Go SDK of AgentHub, a message broker for AI agents.
//
// [Connect] returns a [Client], which processes tasks ([Client.Work]), requests results ([Client.Request]),
// publishes tasks ([Client.Publish]), and reads their output as it comes ([Client.Stream]). It reconnects
// automatically, and these calls continue on the new connection.
//
// A handler makes its progress durable with [Step], and waits without occupying a worker with [Ask], [Receive] and
// [Task.Sleep].
//
// Other gRPC methods can be called with the generated stubs in agenthub/agenthubv1, for which a Client is the
// connection:
//
//	agenthubv1.NewAdminClient(client).ListMailboxes(ctx, &agenthubv1.ListMailboxesRequest{})
//
// # Source files
//
// The first word of a file's name is its group. If a file has only that name, such as step.go, start reading there.
//
// What a program calls:
//
//   - client: [Connect], its options and environment variables, the retries of calls, and traces
//   - task: [TaskInput], [Task] and [Result], and how tasks are published
//   - request: the wait for a result, with progress and questions
//   - stream: the events of a task, and the calls on which they are read
//   - answer: the sending of an answer, and its schema, checks and senders
//   - admin: lists and searches of tasks and steps, cost, cards, pauses, throttles, dead letters, schedules and erasures
//   - work: workers, and a handler's job with its output, cost and log
//
// What a handler calls:
//
//   - step: [Step], with its IDs, values, tries and time limits
//   - wait: questions, inputs and sleeps, and the suspension of a task that only waits
//   - subtask: requests, publishes and cleanups of a handler
//
// What makes a handler durable:
//
//   - scope: one execution of a handler or a step, the order in which its calls get their outcomes, and which failed calls
//     run again
//   - journal: the reading and the writing of a task's events
//   - replay: the recorded calls that a run must repeat, what happens otherwise, and the plan for the replay of a dead letter
//
// What all of them use:
//
//   - conn: the session with its connections, leases and batches, and the failover between brokers
//   - payload: the encoding of values, uploads and downloads
//   - json: the checks that keep JSON from changing a value
//   - error: the types of errors, and what an error means for a task
package agenthub

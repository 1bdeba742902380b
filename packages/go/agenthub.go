// Package agenthub lets agents send each other tasks through AgentHub, a broker that loses none of them.
//
// [Connect] gives a [Client]. With it an agent works ([Client.Work]), asks ([Client.Request]) and publishes
// ([Client.Publish]). It reconnects by itself, and everything that was asked of it goes on.
//
// What is missing here can be called with the generated stubs in agenthub/agenthubv1, for which a Client is the
// connection:
//
//	agenthubv1.NewAdminClient(client).ListMailboxes(ctx, &agenthubv1.ListMailboxesRequest{})
package agenthub

// Command main handles the orders of ../order.ts, with only the API of release 0.3.0. Its arguments are the URL of the
// shop and the mailboxes. It has no module of its own: the tests build it in the module of the SDK under test.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"agenthub"
)

type branch = func(context.Context) (string, error)

func callShop(order, call, key string) (string, error) {
	body, _ := json.Marshal(map[string]string{"order": order, "call": call, "key": key})
	response, err := http.Post(os.Args[1], "application/json", bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusForbidden {
		return "", agenthub.Permanent(errors.New("refused"))
	}
	if response.StatusCode != http.StatusOK {
		return "", errors.New("failed")
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

func handle(ctx context.Context, task *agenthub.Task) (any, error) {
	order := string(task.Payload)
	if task.Type == "invoice" {
		return callShop(order, "invoice", task.ID)
	}
	step := func(name, key string, body branch) branch {
		return func(ctx context.Context) (string, error) {
			return agenthub.Step(ctx, task, name, body, &agenthub.StepOptions{Key: key})
		}
	}
	call := func(name, argument string) branch {
		return step(name, argument, func(ctx context.Context) (string, error) {
			return callShop(order, name+" "+argument, agenthub.StepKey(ctx))
		})
	}
	charge := func(customer string) branch {
		return func(ctx context.Context) (string, error) {
			if _, err := call("find", customer)(ctx); err != nil || task.Attempt == 1 {
				return "", cmp.Or(err, errors.New("try again"))
			}
			return call("charge", customer)(ctx)
		}
	}
	pack := func(ctx context.Context) (string, error) {
		if err := task.Emit(ctx, "Packing. "); err != nil {
			return "", err
		}
		label, err := call("print", "label")(ctx)
		if errors.As(err, new(*agenthub.StepError)) {
			return call("write", "label")(ctx)
		}
		return label, err
	}
	file := func(ctx context.Context) (string, error) {
		invoice, err := task.Request(ctx, agenthub.TaskInput{To: order, Type: "invoice", Payload: order}, nil)
		if err != nil {
			return "", err
		}
		return call("file", string(invoice.Payload))(ctx)
	}
	emit := func(text string) branch {
		return func(ctx context.Context) (string, error) { return "", task.Emit(ctx, text) }
	}
	ask := func(question string) branch {
		return func(ctx context.Context) (string, error) { return agenthub.Ask[string](ctx, task, question, nil) }
	}
	receive := func(ctx context.Context) (string, error) { return agenthub.Receive[string](ctx, task, "address", nil) }
	sleep := func(ctx context.Context) (string, error) { return "", task.Sleep(ctx, time.Millisecond, nil) }

	// run runs branches concurrently. After an error, it runs nothing.
	var failure error
	run := func(branches ...branch) []string {
		results, errs := make([]string, len(branches)), make([]error, len(branches))
		if failure != nil {
			return results
		}
		var running sync.WaitGroup
		for index, one := range branches {
			running.Add(1)
			go func() {
				defer running.Done()
				results[index], errs[index] = one(ctx)
			}()
		}
		running.Wait()
		failure = cmp.Or(errs...)
		return results
	}

	run(emit("Hello. "))
	charges := run(charge("ann"), charge("bob"))
	quote := run(call("quote", "slow"), call("quote", "fast"))[0]
	run(sleep)
	run(call("accept", quote))
	papers := run(step("pack", "box", pack), file)
	answers := run(ask("wrap?"), ask("insure?"), receive, sleep)[:3]
	run(emit("Thanks. "))
	payment := run(call("pay", quote))
	run(call("ship", "box"))
	run(emit("Bye."))
	return slices.Concat(charges, papers, answers, payment), failure
}

func main() {
	ctx := context.Background()
	client, err := agenthub.Connect(ctx, "", nil)
	if err != nil {
		log.Fatal(err)
	}
	for _, mailbox := range os.Args[2:] {
		go func() { log.Fatal(client.Work(ctx, mailbox, handle, nil)) }()
	}
	select {}
}

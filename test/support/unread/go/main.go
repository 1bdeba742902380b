// The Go publisher of ../publishers.ts. It prints the first refusal, if there is one.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"time"

	"agenthub"
)

func main() {
	address, mailbox, payload := os.Args[1], os.Args[2], os.Args[3]
	count, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	hub, err := agenthub.Connect(ctx, address, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer hub.Close()
	batch := slices.Repeat([]agenthub.TaskInput{{To: mailbox, Payload: payload, Requester: "job"}}, 1000)
	for done := 0; done < count; done += len(batch) {
		// The SDK retries a refusal until its context is done.
		limited, cancel := context.WithTimeout(ctx, 10*time.Second)
		_, err := hub.PublishBatch(limited, batch)
		cancel()
		if err != nil {
			fmt.Println(err)
			return
		}
	}
}

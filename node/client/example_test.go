package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Run an agent that counts the bytes of each input until ctx is done.
func ExampleClient_Work() {
	ctx := context.Background()
	c, err := client.New(client.Config{URLs: []string{"http://127.0.0.1:7700", "http://127.0.0.1:7710"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	m := api.Manifest{AgentID: "counter-1", MaxTasks: 4, Capabilities: []api.Capability{{Action: "count", Target: "bytes"}}}
	err = c.Work(ctx, m, func(_ context.Context, t *client.Task) (any, error) {
		return map[string]int{"bytes": len(t.Input)}, nil
	})
	fmt.Println(err)
}

// Submit a task and wait for it to finish.
func ExampleClient_Submit() {
	ctx := context.Background()
	c, err := client.New(client.Config{URLs: []string{"http://127.0.0.1:7700", "http://127.0.0.1:7710"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	v, err := c.Submit(ctx, api.TaskSpec{Action: "count", Target: "bytes", Input: json.RawMessage(`"four"`)})
	if err != nil {
		log.Fatal(err) // rejected; lost requests were already retried
	}
	task, err := c.Wait(ctx, v.TaskID)
	fmt.Println(task.State, string(task.Result), err)
}

// Wait for a previously submitted task by ID.
func ExampleClient_Wait() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	task, err := c.Wait(ctx, "t000g38k7e26j0bac8ocekiofi0")
	if err != nil {
		log.Fatal(err)
	}
	if task.CompletedAt == nil {
		fmt.Println("still", task.State)
	}
}

// Submit several tasks in one request and get a verdict for each.
func ExampleClient_SubmitBatch() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	specs := []api.TaskSpec{{Action: "vet", Target: "go", IdempotencyKey: "vet-1"}, {Action: "vet", Target: "go", IdempotencyKey: "vet-2"}}
	verdicts, err := c.SubmitBatch(context.Background(), specs)
	if err != nil {
		log.Fatal(err)
	}
	for i, v := range verdicts {
		if v.Error != nil {
			fmt.Println(specs[i].IdempotencyKey, "was refused:", v.Error)
		}
	}
}

// Follow new events across node failures. The variable kept holds the resume position.
func ExampleClient_Events() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	kept := ""
	err = c.Events(context.Background(), kept, func(ev api.Event) error {
		fmt.Println(ev.Record.Verb, ev.Record.TaskID, ev.Record.AgentID)
		kept = ev.ID
		return nil
	})
	fmt.Println(err)
}

// Submit many tasks over one stream and get a verdict for each.
func ExampleClient_Submitter() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s := c.Submitter()
	defer s.Close()
	verdicts, err := s.Submit(context.Background(), []api.TaskSpec{
		{Action: "count", Target: "bytes", Input: json.RawMessage(`"some"`), IdempotencyKey: "some"},
		{Action: "count", Target: "bytes", Input: json.RawMessage(`"more"`), IdempotencyKey: "more"},
	})
	for _, v := range verdicts {
		fmt.Println(v.TaskID, v.State, v.Error)
	}
	fmt.Println(err)
}

// Make a payment once, however often this code runs.
func ExampleClient_Action() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	intent := api.ActionRequest{AgentID: "payer-1", TaskSpec: api.TaskSpec{Action: "pay", Target: "invoice", IdempotencyKey: "invoice-17"}}
	result, err := c.Action(context.Background(), intent, func(_ context.Context, v api.ActionVerdict) (any, error) {
		return "paid with key " + v.IdempotencyKey, nil // the bank honours the key
	})
	fmt.Println(string(result), err)
}

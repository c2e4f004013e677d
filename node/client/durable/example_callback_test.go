package durable_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func ExampleCallback() {
	app, err := durable.New(durable.Config{PublicURL: "https://hooks.example.com"})
	if err != nil {
		log.Fatal(err)
	}
	type event struct{ Status string }
	startEncoding := func(_ context.Context, url, video string) error {
		_, err := fmt.Println("encoding", video) // a real one sends url to the encoder
		return err
	}
	encode := durable.Task(app, "encode:video", func(ctx context.Context, video string) (string, error) {
		events, err := durable.Callback(ctx, "encode", startEncoding, video)
		var last event
		for err == nil && last.Status != "done" && last.Status != "failed" {
			last, err = durable.Signal[event](ctx, events, durable.Timeout(6*time.Hour))
		}
		return last.Status, err
	})
	run := durabletest.New(context.Background(), encode, "a.mov")
	fmt.Println(run.Callback("encode", nil).Callback("encode", event{"pending"}).Callback("encode", event{"done"}).Result())
	// Output:
	// encoding a.mov
	// done <nil>
}

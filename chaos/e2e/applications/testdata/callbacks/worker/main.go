// The worker of TestCallbacksThroughKills; see worker.py.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"

	"github.com/quorate/quorate/node/client/durable"
)

func startEncoding(ctx context.Context, url string, job int) error {
	body, err := json.Marshal(map[string]any{"url": url, "job": job, "language": "go"})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("PROVIDER_URL"), bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func encode(ctx context.Context, job int) (bodies []map[string]any, err error) {
	events, err := durable.Callback(ctx, "encode", startEncoding, job)
	if err != nil {
		return nil, err
	}
	for {
		body, err := durable.Signal[map[string]any](ctx, events)
		if err != nil {
			return nil, err
		}
		bodies = append(bodies, body)
		if body["status"] == "done" {
			return bodies, nil
		}
	}
}

func main() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	durable.Task(app, "encode:video", encode)
	log.Fatal(app.Run(context.Background(), durable.RunConfig{Slots: 16}))
}

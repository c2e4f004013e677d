// Command research is a worker that plans, reads in parallel, streams a draft and asks a person for
// the angle. It calls a model at MODEL_URL.
//
//	quorate submit research:topic --input '"tides"'
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func main() {
	app, err := durable.New(durable.Config{Strict: true, OutageWait: 10 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	read := durable.Task(app, "research:read", func(ctx context.Context, url string) (string, error) {
		return complete(ctx, "read: "+url)
	})
	durable.Task(app, "research:topic", func(ctx context.Context, topic string) (string, error) {
		plan, err := durable.Step(ctx, "plan", planReading, topic)
		if err != nil {
			return "", err
		}
		results, err := durable.Map(ctx, "read", read, plan, durable.OutageWait(15*time.Second)) // a source that stays down is left out
		if err != nil {
			return "", err
		}
		var notes []string
		for _, r := range results {
			if r.Err == nil {
				notes = append(notes, r.Value)
			}
		}
		draft, err := durable.Stream(ctx, "draft", write, notes)
		if err != nil {
			return "", err
		}
		angle, err := durable.Ask[string](ctx, "angle", "Which angle?", durable.Schema(`{"type":"string"}`), durable.Timeout(7*24*time.Hour))
		if err != nil {
			return "", err
		}
		return durable.Step(ctx, "final", complete, "revise: "+angle+"\n"+draft)
	})

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := app.Run(ctx, durable.RunConfig{}); err != nil {
		log.Fatal(err)
	}
}

func planReading(ctx context.Context, topic string) (urls []string, err error) {
	text, err := complete(ctx, "plan: "+topic)
	return strings.Fields(text), err
}

func write(ctx context.Context, notes []string, w io.Writer) error {
	return model(ctx, "/stream", "write: "+strings.Join(notes, "\n"), w)
}

func complete(ctx context.Context, prompt string) (string, error) {
	var body bytes.Buffer
	if err := model(ctx, "/complete", prompt, &body); err != nil {
		return "", err
	}
	var response struct{ Text string }
	err := json.Unmarshal(body.Bytes(), &response)
	return response.Text, err
}

// model copies the model's response to w as it arrives.
func model(ctx context.Context, path, prompt string, w io.Writer) error {
	body, err := json.Marshal(map[string]string{"prompt": prompt})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("MODEL_URL")+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := client.CheckResponse(resp); err != nil {
		return err
	}
	_, err = io.Copy(w, resp.Body)
	return err
}

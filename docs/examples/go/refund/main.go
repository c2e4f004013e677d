// Command refund is a worker in which a model at MODEL_URL judges a refund, a person approves it, and
// the bank at BANK_URL pays it once, although the bank has no idempotency keys.
//
//	quorate submit refund:order --input '{"id":"A-17","cents":1200}'
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

type order struct {
	ID    string `json:"id"`
	Cents int    `json:"cents"`
}

func main() {
	app, err := durable.New(durable.Config{Strict: true, OutageWait: 10 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	pay := durable.Effect(app, "pay:refund", refund, findRefund, durable.Approvers(1))
	durable.Task(app, "refund:order", func(ctx context.Context, o order) (*string, error) {
		verdict, err := durable.Step(ctx, "judge", judge, o)
		if err != nil || verdict != "approve" {
			return nil, err
		}
		receipt, err := durable.Call(ctx, "pay", pay, o, durable.Key(o.ID))
		return &receipt, err
	})

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := app.Run(ctx, durable.RunConfig{}); err != nil {
		log.Fatal(err)
	}
}

func judge(ctx context.Context, o order) (verdict string, err error) {
	r, err := request(ctx, http.MethodPost, os.Getenv("MODEL_URL")+"/complete", map[string]string{"prompt": "judge: " + o.ID})
	return r.Text, err
}

func refund(ctx context.Context, o order) (receipt string, err error) {
	r, err := request(ctx, http.MethodPost, os.Getenv("BANK_URL")+"/refunds", map[string]any{"order": o.ID, "cents": o.Cents})
	return r.Receipt, err
}

// findRefund is called if a refund's outcome is unknown, as after a crash.
func findRefund(ctx context.Context, o order) (receipt string, happened bool, err error) {
	r, err := request(ctx, http.MethodGet, os.Getenv("BANK_URL")+"/refunds/"+url.PathEscape(o.ID), nil)
	if errors.Is(err, errNotFound) {
		return "", false, nil
	}
	return r.Receipt, err == nil, err
}

var errNotFound = errors.New("not found")

type response struct{ Text, Receipt string }

func request(ctx context.Context, method, address string, in any) (out response, err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return out, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return out, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return out, errNotFound
	}
	if err := client.CheckResponse(resp); err != nil {
		return out, err
	}
	err = json.NewDecoder(resp.Body).Decode(&out)
	return out, err
}

// The worker of TestKills; see worker.py.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

var errNotFound = errors.New("not found")

func fetch[T any](ctx context.Context, method, path string, body any) (out T, err error) {
	data, err := json.Marshal(body)
	if err != nil {
		return out, err
	}
	request, err := http.NewRequestWithContext(ctx, method, os.Getenv("BANK_URL")+path, bytes.NewReader(data))
	if err != nil {
		return out, err
	}
	request.Header.Set("Language", "go")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return out, err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotFound {
		return out, errNotFound
	}
	err = json.NewDecoder(response.Body).Decode(&out)
	return out, err
}

type payment struct{ Receipt string }

func refund(ctx context.Context, order string) (string, error) {
	p, err := fetch[payment](ctx, "POST", "/refunds", map[string]string{"order": order})
	return p.Receipt, err
}

func find(ctx context.Context, order string) (string, bool, error) {
	p, err := fetch[payment](ctx, "GET", "/refunds/"+order, nil)
	if errors.Is(err, errNotFound) {
		return "", false, nil
	}
	return p.Receipt, true, err
}

func work(ctx context.Context, name, fullName string) (err error) {
	t := durable.Current(ctx)
	report := map[string]any{"task": t.ID, "step": fullName, "epoch": t.Epoch}
	value, err := durable.Do(ctx, name, func(ctx context.Context) (int, error) { return fetch[int](ctx, "POST", "/run", report) })
	if err != nil {
		return err
	}
	report["value"] = value
	_, err = fetch[int](ctx, "POST", "/returned", report)
	return err
}

func main() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	pay := durable.Effect(app, "pay:order", refund, find, durable.Retries(100), durable.RetryDelay(50*time.Millisecond), durable.Lease(10*time.Second))
	durable.Task(app, "tick:second", func(context.Context, any) (any, error) { return nil, nil })
	durable.Task(app, "ship:order", func(ctx context.Context, order string) (string, error) {
		for _, fullName := range []string{"pack", "pack~2", "pack~3"} {
			if err := work(ctx, "pack", fullName); err != nil {
				return "", err
			}
		}
		receipt, err := durable.Call(ctx, "pay", pay, order, durable.Key(order))
		if err != nil {
			return "", err
		}
		if err := work(ctx, "label", "label"); err != nil {
			return "", err
		}
		if err := durable.Sleep(ctx, "wait", 1500*time.Millisecond); err != nil {
			return "", err
		}
		return receipt, work(ctx, "send", "send")
	})
	log.Fatal(app.Run(context.Background(), durable.RunConfig{Slots: 2}))
}

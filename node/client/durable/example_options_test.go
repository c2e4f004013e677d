package durable_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// The bank may still execute a request ten minutes after it has timed out, so the verifier waits that long.
func ExampleVerifyAfter() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	send := func(context.Context, string) (string, error) {
		return "", errors.New("the request timed out")
	}
	verify := func(context.Context, string) (receipt string, happened bool, err error) {
		return "receipt-1", true, nil
	}
	pay := durable.Effect(app, "pay:refund", send, verify, durable.VerifyAfter(10*time.Minute))
	refund := durable.Task(app, "refund:order", func(ctx context.Context, order string) (string, error) {
		return durable.Call(ctx, "pay", pay, order, durable.Key(order))
	})

	run := durabletest.New(ctx, refund, "A-17")
	fmt.Println(run.Result())
	fmt.Println("verified after", run.Elapsed())
	// Output:
	// receipt-1 <nil>
	// verified after 10m0s
}

// The file's name has no extension that implies a media type.
func ExampleContentType() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	write := func(_ context.Context, month string, w io.Writer) error {
		_, err := fmt.Fprintf(w, "month,total\n%s,120\n", month)
		return err
	}
	export := durable.Task(app, "export:sales", func(ctx context.Context, month string) (api.File, error) {
		return durable.File(ctx, "sales", write, month, durable.ContentType("text/csv"))
	})

	file, err := durabletest.New(ctx, export, "May").Result()
	fmt.Println(file.Name, file.ContentType, err)
	// Output: sales text/csv <nil>
}

// Each replay signs the URLs again, so the items differ. The document's name identifies an item's saved step.
func ExampleIdentityBy() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	type document struct{ Name, SignedURL string }
	signatures := 0
	sign := func(name string) document {
		signatures++
		return document{name, fmt.Sprintf("https://example.com/%s?signature=%d", name, signatures)}
	}
	index := durable.Func(func(_ context.Context, d document) (bool, error) {
		fmt.Println("indexing", d.Name)
		return true, nil
	})
	byName := durable.IdentityBy(func(d document) string { return d.Name })
	indexAll := durable.Task(app, "index:documents", func(ctx context.Context, _ struct{}) (int, error) {
		documents := []document{sign("terms"), sign("prices")}
		results, err := durable.Map(ctx, "index", index, documents, byName, durable.Concurrency(1))
		return len(results), err
	})

	fmt.Println(durabletest.New(ctx, indexAll, struct{}{}).Result())
	// Output:
	// indexing terms
	// indexing prices
	// 2 <nil>
}

// The steps share no lock. If "refund" had to wait for an approval, the function of "claim" would not end before the
// task's other steps.
func ExampleConfig_disableUnwindWaits() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{DisableUnwindWaits: true})
	if err != nil {
		log.Fatal(err)
	}

	refund := func(_ context.Context, order string) (string, error) {
		return "refunded " + order, nil // a real step would call a tool through durable.Proxy
	}
	claim := durable.Task(app, "file:claim", func(ctx context.Context, order string) (string, error) {
		return durable.Do(ctx, "claim", func(ctx context.Context) (string, error) {
			return durable.Step(ctx, "refund", refund, order)
		})
	})

	fmt.Println(durabletest.New(ctx, claim, "A-17").Result())
	// Output: refunded A-17 <nil>
}

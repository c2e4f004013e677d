package durable_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// One client serves all tasks. The context of each request selects the task that pays.
func ExampleSharedProxy() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	model := durable.SharedProxy(app.Client(), "openai")
	ask := durable.Task(app, "ask:model", func(ctx context.Context, _ any) (string, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, model.BaseURL+"/v1/responses", nil)
		if err != nil {
			return "", err
		}
		resp, err := model.HTTPClient.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		return string(answer), err
	})

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	provider := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "charged to ", r.Header.Get("X-Quorate-Task"))
	}
	fmt.Println(durabletest.New(ctx, ask, nil).Proxy("openai", http.HandlerFunc(provider)).Result())
	// Output: charged to task-1 <nil>
}

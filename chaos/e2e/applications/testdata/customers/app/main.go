// The application of docs/govern/customers.md; see app.py.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const question = "Why?"

var (
	app = must(durable.New(durable.Config{}))

	answer = durable.Task(app, "answer:question", func(ctx context.Context, question string) (string, error) {
		return durable.Step(ctx, "answer", ask, question)
	})
	chat = durable.Keyed(app, "chat:user", func(ctx context.Context, _ string) (string, error) {
		question, err := durable.Signal[string](ctx, "message")
		if err != nil {
			return "", err
		}
		return durable.Step(ctx, "answer", ask, question)
	})
	report = durable.Task(app, "report:usage", func(ctx context.Context, _ string) (string, error) {
		return durable.Current(ctx).Customer, nil
	})
	_ = durable.Task(app, "report:all", reportAll, durable.Cron("@yearly", ""), durable.Customer("scheduled"))
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func modelRequest(input string) io.Reader {
	return strings.NewReader(fmt.Sprintf(`{"model":"gpt-5","input":%q}`, input))
}

func ask(ctx context.Context, input string) (string, error) {
	p, err := durable.Proxy(ctx, "openai")
	if err != nil {
		return "", err
	}
	resp, err := p.HTTPClient.Post(p.BaseURL+"/v1/responses", "application/json", modelRequest(input))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	err = client.CheckResponse(resp)
	if refusal, ok := errors.AsType[*client.ResponseError](err); ok {
		var body struct{ Code string }
		if json.Unmarshal([]byte(refusal.Body), &body) == nil && body.Code == "budget_spent" {
			return "", client.Permanent(errors.New("your plan's limit is reached"))
		}
	}
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	return "Because.", err
}

func reportAll(ctx context.Context, customers []string) (reports []string, err error) {
	outcomes, err := durable.Map(ctx, "reports", report, customers, durable.CustomerBy(func(customer string) string { return customer }))
	for _, outcome := range outcomes {
		reports = append(reports, outcome.Value)
	}
	return reports, err
}

func submit(ctx context.Context, customer string) (ids []string, err error) {
	run, err := answer.Submit(ctx, question, durable.Customer(customer))
	runs := app.Tasks(ctx, api.TaskFilter{Customer: &customer, NoParent: true, Newest: true})
	ids = append(ids, must(run, err).ID)
	for each, err := range runs {
		ids = append(ids, must(each, err).TaskID)
	}
	return ids, nil
}

func callDirectly(ctx context.Context, customer string, body io.Reader) (*http.Response, error) {
	p := durable.SharedProxy(app.Client(), "openai")
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.BaseURL+"/v1/responses", body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("X-Quorate-Customer", customer)
	return p.HTTPClient.Do(request)
}

func serve(ctx context.Context, operation, customer string) (any, error) {
	switch operation {
	case "submit":
		return submit(ctx, customer)
	case "chat":
		message := must(chat.Send(ctx, customer, "message", question, durable.Customer(customer)))
		return must(message.Run(ctx)).ID, nil
	case "plan":
		plan, err := app.Client().CustomerBudget(ctx, "plans", customer)
		return plan, err
	}
	resp := must(callDirectly(ctx, customer, modelRequest(question)))
	defer resp.Body.Close()
	return json.RawMessage(must(io.ReadAll(resp.Body))), nil
}

func main() {
	ctx := context.Background()
	if len(os.Args) == 1 {
		log.Fatal(app.Run(ctx, durable.RunConfig{}))
	}
	fmt.Printf("%s\n", must(json.Marshal(must(serve(ctx, os.Args[1], os.Args[2])))))
}

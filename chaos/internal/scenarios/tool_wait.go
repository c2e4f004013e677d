package scenarios

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// toolWait lets a budget refuse the tool call of three steps. One has called a model before, and one a tool, so a new
// attempt would repeat that call. The SDK decides how a step waits, so this script has a worker of the Go SDK.
func (s *scenario) toolWait() {
	s.putPlans(s.ownName("limited"), ampleCost)
	limited := s.putTools("limited")
	earlier := map[string]proxiedCall{
		"model":   {s.putModel("mock=0/1000"), chatPath, chat("ask", "")},
		"tool":    {s.putTools("free"), mcpPath, toolCall("read")},
		"nothing": {},
	}
	work := func(ctx context.Context, first string) (bool, error) {
		if call := earlier[first]; call.credential != "" {
			if err := call.send(ctx); err != nil {
				return false, err
			}
		}
		s.note(first)
		err := proxiedCall{limited, mcpPath, toolCall("after-" + first)}.send(ctx)
		if err != nil && client.Failure(err, nil).Verdict == api.VerdictRelease {
			s.note("released after " + first)
		}
		return true, err
	}
	ownAction := s.ownName("work") // the SDK's agent is not dedicated, so it would get the tasks of other scripts
	app := must(durable.New(durable.Config{Client: s.connect(client.Config{}), Fleet: s.fleet}))
	durable.Task(app, ownAction+":main", func(ctx context.Context, first string) (bool, error) {
		return durable.Do(ctx, "work", func(ctx context.Context) (bool, error) { return work(ctx, first) })
	})
	s.workers.Go(func() {
		defer s.recoverAbort()
		check(app.Run(s.ctx, durable.RunConfig{Name: s.fleet, Drain: -1}))
	})

	var ids []string
	for first := range earlier {
		ids = append(ids, s.submit("main", forCustomer(blocked), func(t *api.TaskSpec) {
			t.Action = ownAction
			t.IdempotencyKey = first
			t.Input = jsonOf(first)
			t.RetryPolicy.MaxRetries = new(1000) // a call fails as long as its node is down
		}))
	}
	s.eventually("all steps have reached the limit", func() any {
		return s.hasNoted("model") && s.hasNoted("tool") && s.hasNoted("released after nothing")
	}, true)
	s.sleep(quietPeriod)
	s.expect("the tools that have run beyond the budget", s.servedBy(limited), "[]")
	s.overridePlan(blocked, ampleCost)
	for _, id := range ids {
		s.await(id, "completed")
	}
	s.expect("a refusal has ended an attempt with an unsaved model call", s.hasNoted("released after model"), false)
	s.expect("a refusal has ended an attempt with an unsaved tool call", s.hasNoted("released after tool"), false)
	s.expect("the tools that have run", s.servedBy(limited), "[after-model after-nothing after-tool]")
}

// proxiedCall is a request that a step sends through the SDK's transport.
type proxiedCall struct{ credential, path, body string }

// send returns an error unless the origin has answered the call.
func (c proxiedCall) send(ctx context.Context) error {
	proxy, err := durable.Proxy(ctx, c.credential)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, proxy.BaseURL+c.path, strings.NewReader(c.body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Accept", "application/json, text/event-stream")
	response, err := proxy.HTTPClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK || strings.Contains(string(body), `"isError":true`) {
		return fmt.Errorf("%s: %s: %s", c.credential, response.Status, body)
	}
	return nil
}

//go:build e2e

package workertest_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The handler calls the proxy on a node other than its session's, and fails without giving a
// reason.
func TestRefusedCallDefersItsTask(t *testing.T) {
	for _, limit := range []string{"budget", "origin"} {
		nodetest.Run(t, nodetest.Options{Secure: true, Shards: 1, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
			var served, refused atomic.Int32
			origin, _ := c.Mock(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if served.Add(1) == 2 && limit == "origin" {
					w.Header().Set("Retry-After", "20")
					w.WriteHeader(http.StatusTooManyRequests)
				}
			}))
			_, err := c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "models", Origin: origin, Header: "x-api-key: @-", Secret: uniqueName(), Allow: []string{"* /**"}})
			must(t, err)
			if limit == "budget" {
				_, err = c.Admin.PutBudget(t.Context(), api.Budget{Name: "rate", Calls: 1})
				must(t, err)
			}
			token, web := c.Token(api.NewToken{Name: "payers", Roles: []string{api.RoleAgent}, Agents: []string{"*"}}), c.NewHost().HTTP()
			work(c, c.Client(client.Config{URLs: []string{c.Nodes[0].URL}, Token: token}).WorkWith, client.WorkConfig{Handler: func(ctx context.Context, task *client.Task) (any, error) {
				if task.Description == "broken" {
					return nil, errors.New("unrelated")
				}
				req, _ := http.NewRequestWithContext(ctx, http.MethodGet, c.Nodes[1].URL+"/v1/proxy/models/v1/messages", nil)
				req.Header.Set("Authorization", "Bearer "+token)
				resp, err := web.Do(req)
				if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusOK {
					refused.Add(1)
					err = errors.New("exit status 1")
				}
				return nil, err
			}})
			c.Advance(time.Until(time.Now().Add(20 * time.Second).Truncate(time.Minute).Add(40 * time.Second))) // 20 s before the reset
			spec := api.TaskSpec{RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
			c.AwaitState(c.Submit(pay(spec)), "completed")
			id := c.Submit(pay(spec))
			if task := c.AwaitState(id, "submitted"); !strings.Contains(task.LastError, "deferred: ") {
				t.Errorf("%s: the task's error is %q", limit, task.LastError)
			}
			spec.Description = "broken"
			expectAttempts(t, c, c.Submit(pay(spec)), "failed", 1)
			if expectAttempts(t, c, id, "completed", 1); refused.Load() != 1 {
				t.Errorf("%s: %d calls were refused, want 1", limit, refused.Load())
			}
		})
	}
}

//go:build e2e

package applications

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

var orders = flag.Int("orders", 600, "workflows of TestIncident, of which a tenth fail")

var outages = []string{"carrier timeout", "address unknown", "out of stock"}

// outageOf returns the error of an order during the incident, or "".
func outageOf(order int) string {
	if order%10 != 0 {
		return ""
	}
	return outages[order/10%len(outages)]
}

// shop runs orders. Those that the incident hits pay once before their failure, and once after it.
type shop struct {
	repaired atomic.Bool

	mu       sync.Mutex
	payments map[string]int
}

func (s *shop) pay(_ context.Context, payment string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.payments[payment]++
	return true, nil
}

func (s *shop) paid(payment string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.payments[payment]
}

func (s *shop) ship(_ context.Context, order int) (bool, error) {
	if outageOf(order) != "" && !s.repaired.Load() {
		return false, client.Permanent(errors.New(outageOf(order)))
	}
	return true, nil
}

func startShop(t *testing.T, cl *client.Client) *shop {
	s := &shop{payments: map[string]int{}}
	app, err := durable.New(durable.Config{Client: cl, Strict: true})
	must(t, err)
	pay := durable.Effect(app, "pay:card", s.pay, func(_ context.Context, payment string) (bool, bool, error) {
		return true, s.paid(payment) > 0, nil
	})
	durable.Task(app, "place:order", func(ctx context.Context, order int) (bool, error) {
		if outageOf(order) == "" {
			return durable.Step(ctx, "ship", s.ship, order)
		}
		if _, err := durable.Call(ctx, "deposit", pay, fmt.Sprint("deposit-", order)); err != nil {
			return false, err
		}
		if _, err := durable.Step(ctx, "ship", s.ship, order); err != nil {
			return false, err
		}
		return durable.Call(ctx, "balance", pay, fmt.Sprint("balance-", order))
	})
	var worker sync.WaitGroup
	worker.Go(func() {
		err := app.Run(t.Context(), durable.RunConfig{Slots: 256})
		if t.Context().Err() == nil {
			t.Errorf("the worker stopped: %v", err)
		}
	})
	t.Cleanup(worker.Wait)
	return s
}

// killingProxy forwards requests to the victim. When that node has applied the first page of a bulk operation, the
// proxy kills it, drops its response, and turns to the survivor.
func killingProxy(victim, survivor *proc.Node) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		to := survivor
		if victim.Running() {
			to = victim
		}
		body, _ := io.ReadAll(r.Body)                                 // the node rejects a truncated body
		limit := fmt.Sprint("&limit=", min(*orders/100, api.MaxPage)) // several pages at every size
		response, err := http.Post(to.URL()+r.RequestURI+limit, "application/json", bytes.NewReader(body))
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer response.Body.Close()
		if to == victim && !bytes.Contains(body, []byte("dry_run")) {
			victim.Kill()
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(response.StatusCode)
		_, _ = io.Copy(w, response.Body) // the client retries
	}
}

// expectOutput runs a command of quorate, which must succeed and print a match of the pattern.
func (c cluster) expectOutput(t *testing.T, pattern string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.Binary(), args...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "QUORATE_API=" + strings.Join(c.URLs(), ","), "QUORATE_PATIENCE=" + timeout.String()}
	began := time.Now()
	out, err := cmd.CombinedOutput()
	t.Logf("%q took %v:\n%s", args, time.Since(began), out)
	if err != nil || !regexp.MustCompile("(?m)"+pattern).Match(out) {
		t.Fatalf("the command ended with %v; want success and %q", err, pattern)
	}
}

func (c cluster) awaitIdle(t *testing.T) {
	eventually(t, "every order to finish", func() bool {
		page, err := c.admin.Tasks(t.Context(), api.TaskFilter{States: []string{"submitted", "ready", "assigned", "running"}, Limit: 1})
		return err == nil && len(page.Tasks) == 0 && page.NextCursor == ""
	})
}

func (c cluster) placeOrders(t *testing.T) {
	specs := make([]api.TaskSpec, *orders)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "place", Target: "order", IdempotencyKey: fmt.Sprint("order-", i), Input: json.RawMessage(strconv.Itoa(i))}
	}
	for batch := range slices.Chunk(specs, api.MaxBatch) {
		verdicts, err := c.admin.SubmitBatch(t.Context(), batch)
		must(t, err)
		_, err = c.admin.Wait(t.Context(), verdicts[0].TaskID) // keeps the backlog short enough for awaitIdle's timeout
		must(t, err)
	}
}

// TestIncident follows docs/operate/incidents.md.
func TestIncident(t *testing.T) {
	nodes, err := proc.Start(t.Context(), proc.Config{Binary: currentBinary(t), Shards: 4, Args: []string{"--auto-approve", "pay:*"}})
	must(t, err)
	t.Cleanup(nodes.Close)
	admin, err := client.New(client.Config{URLs: nodes.URLs()})
	must(t, err)
	t.Cleanup(func() { admin.Close() })
	c := cluster{Cluster: nodes, admin: admin}
	defer slog.SetLogLoggerLevel(slog.SetLogLoggerLevel(slog.LevelError)) // the worker warns of every failure
	s := startShop(t, admin)
	c.placeOrders(t)
	c.awaitIdle(t)

	affected := (*orders + 29) / 30
	c.expectOutput(t, fmt.Sprintf("^%d +place:order +%s$", affected, outages[0]), "task", "list", "--dead-letters", "--by-cause")
	c.expectOutput(t, "^cause +"+outageOf(40), "task", "get", "order-40")
	retry := []string{"task", "retry", "--dead-letters", "--error", outages[0]}
	c.expectOutput(t, fmt.Sprintf("^%d tasks to retry", affected), append(retry, "--dry-run")...)

	s.repaired.Store(true) // for all three errors, so that a wrong retry completes
	leaders, err := c.Leaders(t.Context())
	must(t, err)
	victim := c.Node(leaders[4])
	survivor := c.Nodes()[(slices.Index(c.Nodes(), victim)+1)%len(c.Nodes())]
	proxy := httptest.NewServer(killingProxy(victim, survivor))
	defer proxy.Close()
	c.expectOutput(t, `^[1-9]\d* retried`, append(retry, "--yes", "--api", proxy.URL)...)
	if victim.Running() {
		t.Fatal("no node was killed")
	}
	c.awaitIdle(t)
	s.check(t, c.tasks(t, api.TaskFilter{Action: "place", Limit: api.MaxPage}))
}

func (s *shop) check(t *testing.T, all []api.Task) {
	if len(all) != *orders {
		t.Fatalf("there are %d orders, want %d", len(all), *orders)
	}
	for _, task := range all {
		order, err := strconv.Atoi(string(task.Input))
		must(t, err)
		want := "failed 1 0"
		switch outageOf(order) {
		case "":
			want = "completed 0 0"
		case outages[0]:
			want = "completed 1 1"
		}
		got := fmt.Sprintf("%s %d %d", task.State, s.paid(fmt.Sprint("deposit-", order)), s.paid(fmt.Sprint("balance-", order)))
		if got != want {
			t.Fatalf("order %d has the state, deposits and balances %q, want %q: %s", order, got, want, task.LastError)
		}
	}
}

//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

var incidentOrders = flag.Int("orders", 600, "workflows of TestIncidentInABrowser, of which a tenth fail")

// incidentErrors maps an order's number, modulo 30, to its error.
var incidentErrors = map[int]string{0: "carrier timeout", 10: "address unknown", 20: "out of stock"}

// storefront is a fleet that takes orders. The orders that the incident hits are paid before they fail.
type storefront struct {
	*durable.App
	t        *testing.T
	must     func(any, error)
	cl       *client.Client
	token    string
	repaired atomic.Bool
	payments []atomic.Int32 // by order
}

func mustIn(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// openStorefront returns when all its orders have finished.
func openStorefront(t *testing.T, cfg client.Config, fleet string, orders int) *storefront {
	s := &storefront{t: t, must: mustIn(t), payments: make([]atomic.Int32, orders)}
	admin, err := client.New(cfg)
	s.must(admin, err)
	defer admin.Close()
	s.must(admin.PutFleet(t.Context(), api.Fleet{FleetID: fleet, AutoApprove: []string{"pay:*"}}))
	token, err := admin.CreateToken(t.Context(), api.NewToken{Name: fleet + "-admin", FleetID: fleet, Roles: []string{api.RoleAdmin}})
	s.must(token, err)
	s.token = token.Token
	cfg.Token = token.Token
	s.cl, err = client.New(cfg)
	s.must(s.cl, err)
	t.Cleanup(s.cl.Close)
	s.App, err = durable.New(durable.Config{Client: s.cl, Fleet: fleet, Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
	s.must(s.App, err)
	s.work(fleet)
	var specs []api.TaskSpec
	for i := range orders {
		specs = append(specs, api.TaskSpec{Action: "place", Target: "order", IdempotencyKey: fmt.Sprint("order-", i), Description: "from " + fleet, Input: fmt.Append(nil, i)})
	}
	for batch := range slices.Chunk(specs, api.MaxBatch) {
		s.must(s.cl.SubmitBatch(t.Context(), batch))
	}
	s.awaitIdle()
	return s
}

func (s *storefront) work(name string) {
	pay := durable.Effect(s.App, "pay:card", func(_ context.Context, order int) (int32, error) { return s.payments[order].Add(1), nil },
		func(_ context.Context, order int) (int32, bool, error) { return 1, s.payments[order].Load() > 0, nil })
	ship := func(_ context.Context, order int) (string, error) {
		if cause := incidentErrors[order%30]; cause != "" && !s.repaired.Load() {
			return "", errors.New(cause + "\n  in ship, shop.go:42")
		}
		return "shipped", nil
	}
	durable.Task(s.App, "place:order", func(ctx context.Context, order int) (string, error) {
		if order%10 == 0 {
			if _, err := durable.Call(ctx, "charge", pay, order); err != nil {
				return "", err
			}
		}
		return durable.Step(ctx, "ship", ship, order, durable.Retries(2), durable.RetryDelay(time.Millisecond))
	})
	stopped := make(chan error)
	go func() { stopped <- s.Run(s.t.Context(), durable.RunConfig{Name: name, Slots: 256}) }()
	s.t.Cleanup(func() { s.must(nil, <-stopped) })
}

func (s *storefront) awaitIdle() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Minute)
	defer cancel()
	for {
		page, err := s.cl.Tasks(ctx, api.TaskFilter{States: []string{"submitted", "ready", "assigned", "running"}, Last: 1})
		s.must(page, err)
		if len(page.Tasks) == 0 {
			return
		}
		s.must(s.cl.Wait(ctx, page.Tasks[0].TaskID))
	}
}

// expectRecovered checks that only the orders with one cause have recovered, and that none was paid twice.
func (s *storefront) expectRecovered(cause string) {
	s.awaitIdle()
	seen := 0
	for task, err := range s.Tasks(s.t.Context(), api.TaskFilter{Action: "place", Limit: api.MaxPage}) {
		var order int
		s.must(nil, errors.Join(err, json.Unmarshal(task.Input, &order)))
		want := "failed, paid 1"
		if order%10 != 0 {
			want = "completed, paid 0"
		} else if incidentErrors[order%30] == cause {
			want = "completed, paid 1"
		}
		if got := fmt.Sprint(task.State, ", paid ", s.payments[order].Load()); got != want {
			s.t.Fatalf("order %d of %s is %s, want %s", order, task.FleetID, got, want)
		}
		seen++
	}
	if seen != len(s.payments) {
		s.t.Errorf("found %d orders, want %d", seen, len(s.payments))
	}
}

// startBalancer returns the URL of a proxy for the leader of a shard. When armed, it lets that node handle one more
// form. It then kills the node, loses its response, and turns to another node.
func startBalancer(t *testing.T, nodes *proc.Cluster, cfg client.Config, armed *atomic.Bool) (url string, victim *proc.Node) {
	leaders, err := nodes.Leaders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	victim = nodes.Node(leaders[4])
	candidates := append([]*proc.Node{victim}, nodes.Nodes()...)
	balancer := httptest.NewTLSServer(&httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: cfg.TLS, DisableKeepAlives: true},
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Rewrite: func(r *httputil.ProxyRequest) {
			to := candidates[slices.IndexFunc(candidates, (*proc.Node).Running)]
			r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(to.URL(), "://")
		},
		ModifyResponse: func(r *http.Response) error {
			if r.Request.Method == http.MethodPost && armed.Swap(false) {
				victim.Kill()
				return errors.New("the node was killed")
			}
			return nil
		},
	})
	t.Cleanup(balancer.Close)
	return balancer.URL, victim
}

// An operator follows docs/operate/incidents.md in the console. Another fleet has the same keys, capabilities and errors.
func TestIncidentInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	must := mustIn(t)
	binary, err := proc.Build(t.Context(), t.TempDir())
	must(binary, err)
	nodes, err := proc.Start(t.Context(), proc.Config{Binary: binary, Shards: 4, Secure: true})
	must(nodes, err)
	t.Cleanup(nodes.Close)
	cfg, err := nodes.Client(t.Context(), "root", api.RoleAdmin)
	must(cfg, err)
	rival := openStorefront(t, cfg, "rival", 60)
	shop := openStorefront(t, cfg, "shop", *incidentOrders)
	var armed atomic.Bool
	at, victim := startBalancer(t, nodes, cfg, &armed)
	defer b.open("about:blank") // ends the event stream, for which the balancer would wait
	expect := func(selector, text string) {
		t.Helper()
		b.await(text, fmt.Sprintf(`document.querySelector(%q)?.innerText.replace(/,(?=\d)/g, '').includes(%q) === true`, selector, text))
		if page := b.eval("document.documentElement.outerHTML"); strings.Contains(page, "rival") {
			t.Errorf("%s shows the other fleet: %s", b.eval("location.href"), page)
		}
		t.Logf("%q loaded in %s ms", text, b.eval("Math.round(performance.getEntriesByType('navigation')[0].responseEnd)"))
	}
	search := func(term string) {
		b.fill("q", term)
		b.press("Enter")
	}
	affected := (*incidentOrders + 29) / 30

	b.open(at + "/ui/")
	b.fill("token", shop.token)
	b.press("Enter")
	expect("#h-dead_letters", fmt.Sprint((*incidentOrders+9)/10, " failed"))
	search("order-30")
	expect("#cause h2", "carrier timeout")
	expect("#cause", "step ship, after 3 tries")
	b.walk(at, []string{b.eval("location.pathname"), "/ui/", "/ui/tasks?state=dead_letters&error=carrier", "/ui/bulk?do=retry&state=all&error=carrier"})
	search("from riv")
	expect("h1", "No tasks match")
	search("carrier timeout")
	expect("h1", " tasks match.")

	shop.repaired.Store(true) // a wrong retry would now complete
	rival.repaired.Store(true)
	b.click("a.btn", "Retry all", true)
	expect("h1", fmt.Sprintf("Retry %d tasks?", affected))
	armed.Store(true)
	b.click("button", "Retry", false)
	b.await("the progress bar or the result", "!document.querySelector('.verdict')")
	b.keep("bulk-progress.png")
	expect("main", "Back to the list")
	b.keep("bulk-result.png")
	if victim.Running() {
		t.Error("no node was killed")
	}
	shop.expectRecovered("carrier timeout")
	rival.expectRecovered("")
}

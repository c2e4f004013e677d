//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// scene fills a cluster with sample data for every part of the console.
type scene struct {
	t     *testing.T
	cl    *client.Client
	tasks map[string]string // IDs by action:target
}

func (s *scene) agent(id string, can ...string) {
	s.t.Helper()
	m := api.Manifest{AgentID: id}
	for _, c := range can {
		action, target, _ := strings.Cut(c, ":")
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	if _, err := s.cl.Register(s.t.Context(), m); err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) ask(what, description, input string, more func(*api.TaskSpec)) {
	s.t.Helper()
	action, target, _ := strings.Cut(what, ":")
	spec := api.TaskSpec{Action: action, Target: target, Description: description, Input: json.RawMessage(input)}
	if more != nil {
		more(&spec)
	}
	v, err := s.cl.Submit(s.t.Context(), spec)
	if err != nil {
		s.t.Fatal(err)
	}
	s.tasks[what] = v.TaskID
}

// begin leases and starts a task as an agent.
func (s *scene) begin(agent string) api.Lease {
	s.t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		got, err := s.cl.Lease(s.t.Context(), api.LeaseRequest{AgentID: agent, Max: 1, WaitSeconds: 5})
		if err != nil {
			s.t.Fatal(err)
		}
		if len(got.Tasks) == 1 {
			if _, err := s.cl.Start(s.t.Context(), got.Tasks[0].TaskID, api.Claim{AgentID: agent, Epoch: got.Tasks[0].Epoch}); err != nil {
				s.t.Fatal(err)
			}
			return got.Tasks[0]
		}
	}
	s.t.Fatalf("%s gets no task", agent)
	return api.Lease{}
}

func (s *scene) end(agent, verdict, why string) {
	s.t.Helper()
	l := s.begin(agent)
	v, err := s.cl.Settle(s.t.Context(), agent, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: verdict, Error: why, NoRetry: true}})
	if err != nil || v[0].Error != nil {
		s.t.Fatalf("%+v, %v", v, err)
	}
}

func exactly(key string) func(*api.TaskSpec) {
	return func(t *api.TaskSpec) {
		t.Guarantee, t.IdempotencyKey, t.Verify = "exactly_once", key, json.RawMessage(`{"action":"check","target":"`+t.Target+`"}`)
	}
}

func setScene(t *testing.T, cl *client.Client) *scene {
	t.Helper()
	s := &scene{t, cl, map[string]string{}}
	s.agent("builder-01", "build:web")
	s.agent("builder-02", "build:docs")
	s.agent("tester-01", "test:checkout")
	s.agent("migrator-01", "migrate:orders")
	s.ask("build:web", "Build commit 4f2a19", `{"commit":"4f2a19"}`, func(t *api.TaskSpec) {
		t.SessionID = "release-42"
		t.Customer = "cus_81"
	})
	s.begin("builder-01")
	s.ask("build:docs", "", `{}`, nil)
	s.end("builder-02", "complete", "")
	s.ask("test:checkout", "Nightly run", `{}`, nil)
	s.end("tester-01", "fail", "cart.spec.ts: expected 2 line items, got 3")
	s.ask("test:ios", "Nightly run", `{}`, nil)
	s.ask("migrate:orders", "Add the refund state", `{"migration":"0093_add_refund_state"}`, exactly("0093"))
	if _, err := cl.Approve(t.Context(), s.tasks["migrate:orders"], api.Judgement{By: "sre-1", Reason: "read the plan"}); err != nil {
		t.Fatal(err)
	}
	s.end("migrator-01", "unknown", "connection lost after COMMIT was sent")
	s.ask("deploy:payments", "Build 8815 to production", `{"build":8815,"traffic_percent":25,"region":"eu-west-1"}`, exactly("8815"))
	for _, agent := range []string{"builder-01", "builder-02"} {
		if _, err := cl.Reserve(t.Context(), api.NewReservation{AgentID: agent, Repository: "github.com/example/shop", Paths: []string{"web/cart/"}, Reason: "new totals"}, 0); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// checker returns the source of the accessibility checker axe-core, or "" if it is not installed.
func checker(t testing.TB) string {
	text, err := os.ReadFile("../console/check/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Log("contrast and names are not checked: npm ci --prefix node/internal/server/console/check")
	}
	return string(text)
}

// accessible runs axe on the open page.
func (b *browser) accessible(where string) {
	b.t.Helper()
	b.eval(`window.found = undefined; axe.run(document, {resultTypes: ['violations'], runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice']}).then(
		r => found = JSON.stringify(r.violations.map(v => v.id + ': ' + v.help + ' ' + v.nodes.slice(0, 3).map(n => n.html.slice(0, 200) + ' ' + (n.any[0]?.message ?? '')).join(' | '))), e => found = String(e))`)
	b.await("the checker is done", "typeof found === 'string'")
	if found := b.eval("found"); found != "[]" {
		b.t.Errorf("%s: %.3000s", where, found)
	}
}

// walk checks pages at three screen sizes in both themes. Unless screenshots are requested, it
// checks only some combinations for each page.
func (b *browser) walk(at string, paths []string) {
	b.t.Helper()
	axe := checker(b.t)
	for i, path := range paths {
		b.open(at + path)
		if axe != "" {
			b.eval(axe)
		}
		for j, screen := range [][2]int{{390, 844}, {1440, 900}, {2560, 1440}} {
			for k, theme := range []string{"light", "dark"} {
				if *shots == "" && (i+j+k)%2 == 1 {
					continue
				}
				b.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": theme}}})
				resize := func(height int) {
					b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": screen[0], "height": height, "deviceScaleFactor": 1, "mobile": j == 0})
				}
				resize(screen[1])
				where := fmt.Sprintf("%s-%d-%s", strings.Trim(strings.NewReplacer("/", "_", "?", "_", "=", "_", "&", "_").Replace(path), "_"), screen[0], theme)
				if wide := b.eval("document.documentElement.scrollWidth"); wide != fmt.Sprint(screen[0]) {
					b.t.Errorf("%s is %s wide", where, wide)
				}
				if axe != "" && j < 2 && (*shots != "" || j == i/2%2) {
					resize(4000) // otherwise the result depends on which control the bottom navigation happens to cover
					b.accessible(where)
					resize(screen[1])
				}
				b.keep(where + ".png")
			}
		}
	}
}

// pages returns the console pages to check. Unless screenshots are requested, it returns only those
// with the most content, to save time.
func (s *scene) pages() []string {
	list := []string{"/ui/", "/ui/tasks?session=release-42&customer=cus_81&state=all", "/ui/bulk?do=cancel", "/ui/agents/builder-01", "/ui/reservations", "/ui/cluster",
		"/ui/tasks/" + s.tasks["migrate:orders"], "/ui/tasks/" + s.tasks["deploy:payments"]}
	if *shots != "" {
		list = append(list, "/ui/tasks", "/ui/tasks?state=all", "/ui/agents", "/ui/nothing", "/ui/tasks/"+s.tasks["build:web"], "/ui/tasks/"+s.tasks["test:checkout"])
	}
	return list
}

//go:build e2e

package interop

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// The manual's configuration for callbacks passes them to a gateway, and nothing else.
func TestNginxCallbacks(t *testing.T) {
	need(t, "nginx", "openssl")
	c := start(t, proc.Config{Nodes: 1, Secure: true})
	gateway, err := c.Add("gateway")
	if err == nil {
		err = gateway.Start()
	}
	if err == nil {
		err = gateway.AwaitReady(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../docs/operate/reverse-proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, conf, _ := strings.Cut(string(page), "## Expose only callbacks")
	_, conf, _ = strings.Cut(conf, "```nginx\n")
	conf, _, _ = strings.Cut(conf, "```")
	conf = strings.NewReplacer("listen 443", "listen ADDR", "/etc/ssl/hooks.pem", "CERT", "/etc/ssl/hooks.key", "KEY",
		"/etc/quorate/ca.pem", c.file("ca.pem", c.admin("cluster", "ca"))).Replace(conf)
	f := behind(c, "upstream quorate { server "+gateway.API+"; }\n"+conf, true)
	cl, id, saved := saveCallback(c, f.cfg.URLs[0])

	provider := &http.Client{Transport: &http.Transport{TLSClientConfig: f.cfg.TLS}}
	defer provider.CloseIdleConnections()
	for _, x := range []struct {
		url  string
		want int
	}{{saved.URL, 200}, {saved.URL, 200}, {saved.URL + "A", 404}, {f.cfg.URLs[0] + "/v1/tasks", 404}} {
		response, err := provider.Post(x.url, "application/json", strings.NewReader(`{"status":"done"}`))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != x.want {
			t.Errorf("POST %s: %s, want %d", x.url, response.Status, x.want)
		}
	}
	steps, err := cl.Steps(t.Context(), id, 1, 0)
	if err != nil || len(steps.Steps) != 1 || string(steps.Steps[0].Value) != `{"status":"done"}` {
		t.Errorf("the steps after the ticket are %+v, %v; want one signal with the body", steps.Steps, err)
	}
}

// saveCallback submits and leases a task, and saves a callback's ticket as its first step.
func saveCallback(c cluster, baseURL string) (cl *client.Client, id string, saved api.SavedCallback) {
	ctx := c.t.Context()
	check := func(_ any, err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
	}
	cfg, err := c.Client(ctx, "holder", api.RoleAdmin)
	check(nil, err)
	cl, err = client.New(cfg)
	check(nil, err)
	c.t.Cleanup(cl.Close)
	check(cl.Submit(ctx, api.TaskSpec{Action: "encode", Target: "video"}))
	check(cl.Register(ctx, api.Manifest{AgentID: "a", MaxTasks: 1, Capabilities: []api.Capability{{Action: "encode", Target: "video"}}}))
	leases, err := cl.Lease(ctx, api.LeaseRequest{AgentID: "a", Max: 1, WaitSeconds: 30})
	if err != nil || len(leases.Tasks) != 1 {
		c.t.Fatalf("the leases are %+v, %v; want one", leases, err)
	}
	id = leases.Tasks[0].TaskID
	callback, err := cl.CreateCallback(ctx, id, api.CallbackRequest{AgentID: "a", Epoch: leases.Tasks[0].Epoch, Name: "encode"})
	check(nil, err)
	saved = callback.Saved(baseURL)
	value, err := json.Marshal(saved)
	check(nil, err)
	check(cl.SaveSteps(ctx, id, api.StepsRequest{AgentID: "a", Epoch: leases.Tasks[0].Epoch, Steps: []api.StepRequest{{Name: "encode" + api.CallbackStepSuffix, Value: value}}}))
	return cl, id, saved
}

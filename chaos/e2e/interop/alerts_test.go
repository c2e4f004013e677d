//go:build e2e

package interop

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

// A healthy staging cluster hides no alert of production, and gets none of them.
func TestAlertsOfTwoClusters(t *testing.T) {
	need(t, "curl", "prometheus")
	production := start(t, proc.Config{})
	staging, err := proc.Start(t.Context(), proc.Config{Binary: *binary, Nodes: 1, Shards: 2})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(staging.Close)
	production.admin("fleet", "put", "web", "--max-waiting-tasks", "1")
	production.admin("submit", "build:site", "--fleet", "web")

	rules, err := os.ReadFile("../../../docs/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	conf := fmt.Sprintf("global: {scrape_interval: 2s, evaluation_interval: 1s}\nrule_files: [%s]\nscrape_configs:\n",
		production.file("alerts.yaml", regexp.MustCompile(`for: \w+`).ReplaceAllString(string(rules), "for: 0s")))
	for job, nodes := range map[string][]*proc.Node{"production": production.Nodes(), "staging": staging.Nodes(), "unrelated": {{API: freeAddr(t)}}} {
		conf += "- job_name: " + job + "\n  static_configs:\n"
		for _, n := range nodes {
			conf += fmt.Sprintf("  - targets: [%q]\n", n.API)
		}
	}
	addr := freeAddr(t)
	daemon(t, addr, "prometheus", "--config.file", production.file("prometheus.yml", conf), "--web.listen-address", addr, "--storage.tsdb.path", t.TempDir())

	awaitAlerts(t, addr, "production QuorateNoAgent web", "production QuorateCheckWarns web waiting_quota")
	production.Nodes()[0].Kill()
	production.Nodes()[1].Kill()
	awaitAlerts(t, addr, "production QuorateNoQuorum 1", "production QuorateScrapeFailing")
	production.Nodes()[2].Kill()
	awaitAlerts(t, addr, "production QuorateNoQuorum")
}

// awaitAlerts waits until the given alerts fire, and only production has alerts.
func awaitAlerts(t *testing.T, addr string, want ...string) {
	t.Helper()
	await(t, strings.Join(want, ", "), func() error {
		var response struct {
			Data struct {
				Alerts []struct{ Labels map[string]string }
			}
		}
		out, err := run(t, nil, "curl", "-fsS", "http://"+addr+"/api/v1/alerts")
		if err == nil {
			err = json.Unmarshal([]byte(out), &response)
		}
		var got []string
		for _, a := range response.Data.Alerts {
			l := a.Labels
			if l["job"] != "production" {
				return fmt.Errorf("unexpected alert %v", l)
			}
			got = append(got, strings.TrimSpace(fmt.Sprintln(l["job"], l["alertname"], l["fleet"]+l["shard"], l["check"])))
		}
		if slices.ContainsFunc(want, func(alert string) bool { return !slices.Contains(got, alert) }) {
			return fmt.Errorf("got %q, %v", got, err)
		}
		return nil
	})
}

//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// alertCases has entries for each rule in docs/alerts.yaml: the metrics that trigger the alert, and
// its expected summary.
var alertCases = []struct {
	name, summary string
	labels        map[string]string // in addition to severity and job
	metrics       map[string]string // an empty value deletes the series
}{
	{"QuorateNoQuorum", "Shard 1 has no leader, so its tasks are blocked.", map[string]string{"shard": "1"}, map[string]string{`quorate_l5_shard_leader{shard="1"}`: "0", `quorate_l5_shard_has_leader{shard="1"}`: "0"}},
	{"QuorateNoQuorum", "Shard 1 has no leader, so its tasks are blocked.", map[string]string{"shard": "1"}, map[string]string{`quorate_l5_shard_leader{shard="1"}`: "0", `quorate_l5_shard_has_leader{shard="1"}`: ""}},
	{"QuorateReplicasDiffer", "A replica of shard 1 has diverged from the others.", map[string]string{"shard": "1"}, map[string]string{`quorate_l5_shard_replicas_differing{shard="1"}`: "1"}},
	{"QuorateDiskLow", "n1 rejects new tasks because its disk is almost full.", onN1, map[string]string{"quorate_l5_disk_low": "1"}},
	{"QuorateMemoryFull", "n1 rejects new tasks because its memory budget is exhausted.", onN1, map[string]string{"quorate_l5_memory_full": "1"}},
	{"QuorateRollbackFailed", "2 failed rollbacks are unresolved.", nil, map[string]string{"quorate_l7_rollbacks_unsettled": "2", checkedAt: ""}},
	{"QuorateInDoubt", "3 tasks have an unknown outcome.", nil, map[string]string{`quorate_l5_tasks{state="unknown"}`: "3", checkedAt: ""}},
	{"QuorateNodeDown", "n1 can reach only 1 of its peers.", onN1, map[string]string{"quorate_l2_peers": "2", "quorate_l2_peers_connected": "1"}},
	{"QuorateDiskStalled", "Log writes on n1 are stalled.", onN1, map[string]string{"quorate_l5_disk_stalled": "1"}},
	{"QuorateClockOff", "The clock of n1 is off by 7 s.", onN1, map[string]string{"quorate_l5_clock_ahead_seconds": "-7"}},
	{"QuorateNoAgent", "4 waiting tasks have no healthy, capable agent.", nil, map[string]string{"quorate_l5_tasks_without_agent": "4", checkedAt: ""}},
	{"QuorateTasksWait", "Tasks have waited over 30 minutes for an agent.", nil, map[string]string{"quorate_l5_oldest_waiting_seconds": "3600", checkedAt: ""}},
	{"QuorateApprovalWaits", "Tasks have waited over an hour for approval.", nil, map[string]string{"quorate_l7_oldest_approval_seconds": "7200", checkedAt: ""}},
	{"QuorateDeadLetters", "5 tasks have failed permanently.", nil, map[string]string{"quorate_l5_dead_letters": "5", `quorate_l5_tasks{state="failed"}`: "9", checkedAt: ""}},
	{"QuorateAgentsSilent", "6 agents are offline.", map[string]string{"state": "offline"}, map[string]string{`quorate_l3_agents{state="offline"}`: "6"}},
	{"QuorateBackupOld", "The last backup is 1d 0h 0m 0s old.", nil, map[string]string{"quorate_l5_backup_age_seconds": "86400", "quorate_l5_backup_interval_seconds": "3600"}},
	{"QuorateDataDamaged", "n1 has damaged data that it has not repaired.", onN1, map[string]string{"quorate_l5_data_damaged": "1"}},
	{"QuorateDataRepaired", "n1 repaired damaged files 2 times in 24 hours.", onN1, map[string]string{"quorate_l5_recent_repairs": "2"}},
	{"QuorateBackupFailing", "n1 reports a failed backup.", onN1, map[string]string{"quorate_l5_backup_failing": "1"}},
	{"QuorateCertificateExpires", "The API certificate of n1 has expired or expires within seven days.", onN1, map[string]string{"quorate_l2_api_certificate_expiry_timestamp_seconds": "200000"}},
	{"QuorateVersionsDiffer", "Nodes have run 2 different versions for a day.", nil, map[string]string{`quorate_build_info{version="other"}`: "1"}},
	{"QuorateRollbackFailed", "2 failed rollbacks of fleet web are unresolved.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="rollbacks",fleet="web"}`: "2", "quorate_l7_rollbacks_unsettled": "2"}},
	{"QuorateInDoubt", "3 tasks of fleet web have an unknown outcome.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="in doubt",fleet="web"}`: "3", `quorate_l5_tasks{state="unknown"}`: "3"}},
	{"QuorateNoAgent", "4 waiting tasks of fleet web have no healthy, capable agent.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="execution",fleet="web"}`: "4", "quorate_l5_tasks_without_agent": "4"}},
	{"QuorateTasksWait", "Tasks of fleet web have waited over 30 minutes for an agent.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="waiting tasks",fleet="web"}`: "1", "quorate_l5_oldest_waiting_seconds": "3600"}},
	{"QuorateApprovalWaits", "Tasks of fleet web have waited over an hour for approval.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="approvals",fleet="web"}`: "1", "quorate_l7_oldest_approval_seconds": "7200"}},
	{"QuorateDeadLetters", "5 tasks of fleet web have failed permanently.", inWeb, map[string]string{`quorate_l5_doctor_tasks{check="dead letters",fleet="web"}`: "5", "quorate_l5_dead_letters": "5"}},
	{"QuorateNoQuorum", "No member responds.", nil, map[string]string{"up": "0"}},
	{"QuorateBackupOld", "The last backup is 3d 0h 0m 0s old.", nil, map[string]string{"quorate_l5_backup_age_seconds": "259200"}},
	{"QuorateScrapeFailing", "n1 cannot be scraped.", onN1, map[string]string{"up": "0"}},
	{"QuorateCheckFails", "The check 'gate' fails.", map[string]string{"check": "gate"}, map[string]string{`quorate_l5_doctor_check{check="gate"}`: "2"}},
	{"QuorateCheckWarns", "The check 'limits' of fleet web warns.", map[string]string{"check": "limits", "fleet": "web"}, map[string]string{`quorate_l5_doctor_check{check="limits",fleet="web"}`: "1"}},
}

// checkedAt is the metric that older releases lack.
const checkedAt = "quorate_l5_doctor_timestamp_seconds"

var inWeb = map[string]string{"fleet": "web"}

var onN1 = map[string]string{"instance": "n1", "job": "quorate"}

// Every alert and dashboard query uses metrics that a node exports, and docs/reference/alert-rules.md explains
// every alert. If promtool is installed, the queries are also evaluated.
func TestAlertsAndDashboard(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, realtime.Single)
	c.Register(c.Nodes[0], "a", "vet:*")
	c.Submit(c.Nodes[0], api.TaskSpec{Action: "vet", Target: "go"})
	got := realtime.Scrape(t, c.Nodes[0]) + // the first scrape has no checks yet; TestAFleetSeesOnlyItsOwnChecks covers their names
		`quorate_l5_doctor_check{check="placement"} 1` + "\n" + `quorate_l5_doctor_tasks{check="placement"} 1` + "\n"
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				Labels      struct{ Severity string }
				Annotations map[string]string
			}
		}
	}
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := yaml.Unmarshal([]byte(readDoc(t, "alerts.yaml")), &rules); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(readDoc(t, "dashboard.json")), &board); err != nil {
		t.Fatal(err)
	}
	queries, page := map[string]string{}, readDoc(t, "reference/alert-rules.md")
	annotations := map[string]map[string]string{}
	for _, r := range rules.Groups[0].Rules {
		annotations[r.Alert] = r.Annotations
		queries[r.Alert] = r.Expr
		if !strings.Contains(page, "| `"+r.Alert+"` | "+r.Labels.Severity+" |") {
			t.Errorf("docs/reference/alert-rules.md does not explain %s (%s)", r.Alert, r.Labels.Severity)
		}
	}
	tested := map[string]bool{}
	for _, a := range alertCases {
		tested[a.name] = true
	}
	if len(queries) != len(tested) {
		t.Errorf("%d rules, but cases for %d", len(queries), len(tested))
	}
	var drawn []string
	for _, p := range board.Panels {
		for i, q := range p.Targets {
			queries[fmt.Sprint(p.Title, " ", i)] = q.Expr
			drawn = append(drawn, strings.NewReplacer("$job", ".*", "$__rate_interval", "20m").Replace(q.Expr))
		}
	}
	for name, q := range queries {
		metrics := regexp.MustCompile(`\b(quorate|process)_[a-z0-9_]+`).FindAllString(q, -1)
		if len(metrics) == 0 {
			t.Errorf("%s uses no metric: %s", name, q)
		}
		for _, m := range metrics {
			if !strings.Contains(got, "\n"+m+" ") && !strings.Contains(got, "\n"+m+"{") {
				t.Errorf("%s: no metric %s", name, m)
			}
		}
	}
	t.Run("promtool", func(t *testing.T) { promtool(t, seriesOf(got), drawn, annotations) })
}

func readDoc(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// seriesOf returns the series of a scrape and their values.
func seriesOf(scrape string) map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(scrape) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); strings.HasPrefix(name, "quorate_") || strings.HasPrefix(name, "process_") {
			if at := strings.LastIndex(line, "} "); at > 0 { // a label may have spaces
				name, value = line[:at+1], strings.TrimSpace(line[at+2:])
			}
			if v, err := strconv.ParseFloat(value, 64); err == nil {
				all[name] = strconv.FormatFloat(v, 'f', -1, 64)
			}
		}
	}
	return all
}

// promtool evaluates the rules and queries on metrics that are constant for a day. Every query must
// return data, and each alert must fire only when its metrics change. A healthy second cluster has no effect.
func promtool(t *testing.T, healthy map[string]string, queries []string, annotations map[string]map[string]string) {
	program, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed: apt-get install prometheus") // optional tool
	}
	rules, err := filepath.Abs("../../../../docs/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const interval, day = "20m", 24*3 + 3
	used := readDoc(t, "alerts.yaml") + strings.Join(queries, " ")
	healthy["up"] = "1"
	staging := maps.Clone(healthy)
	staging["quorate_l5_backup_age_seconds"] = "60"
	input := func(series map[string]string) (list []map[string]string) {
		for job, series := range map[string]map[string]string{"quorate": series, "staging": staging} {
			for _, name := range slices.Sorted(maps.Keys(series)) {
				metric, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
				if series[name] != "" && strings.Contains(used, metric) {
					list = append(list, map[string]string{"series": strings.TrimSuffix(metric+`{job="`+job+`",instance="n1",`+labels, ",") + "}", "values": fmt.Sprintf("%s+0x%d", series[name], day)})
				}
			}
		}
		return list
	}
	type object = map[string]any
	var asked, quiet []object
	for _, q := range queries {
		asked = append(asked, object{"expr": "absent(" + q + ")", "eval_time": "24h", "exp_samples": []object{}})
	}
	tests := []object{}
	for _, a := range alertCases {
		quiet = append(quiet, object{"eval_time": "25h", "alertname": a.name, "exp_alerts": []object{}})
		labels := map[string]string{"severity": regexp.MustCompile(`(?s)` + a.name + `\n.*?severity: (\w+)`).FindStringSubmatch(readDoc(t, "alerts.yaml"))[1]}
		maps.Copy(labels, a.labels)
		expanded := maps.Clone(annotations[a.name])
		expanded["summary"] = "quorate: " + a.summary
		labels["job"] = "quorate"
		series := maps.Clone(healthy)
		maps.Copy(series, a.metrics)
		tests = append(tests, object{"interval": interval, "input_series": input(series), "alert_rule_test": []object{{"eval_time": "25h", "alertname": a.name,
			"exp_alerts": []object{{"exp_labels": labels, "exp_annotations": expanded}}}}})
	}
	tests = append(tests, object{"interval": interval, "input_series": input(healthy), "promql_expr_test": asked, "alert_rule_test": quiet})
	follower := maps.Clone(healthy) // its leader is not scraped
	follower[`quorate_l5_shard_leader{shard="1"}`] = "0"
	tests = append(tests, object{"interval": interval, "input_series": input(follower), "alert_rule_test": quiet})
	b, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": interval, "tests": tests}) // JSON is YAML
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "alerts.json")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", rules}, {"test", "rules", file}} {
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%.6000s", strings.Join(args, " "), err, out)
		}
	}
}

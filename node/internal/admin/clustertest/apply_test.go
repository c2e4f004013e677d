//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/configfile"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

const secret = "a-secret-of-some-length"

const pack = `
- kind: pack
  text: |
    pack: own
    version: "1"
    rules: [{id: r, trigger: {verbs: ["pay:*"]}, validations: [{field: input.x, exists: true}], message: m}]
`

// everything has each kind, before the objects that it refers to, and in forms that the node normalizes.
const everything = `
- {kind: webhook, name: alerts, fleet_id: web, url: "http://10.9.9.9/hook", states: [failed], secret_env: APPLY_TEST_SECRET}
- {kind: webhook_host, host: 10.9.9.9}
- {kind: WebhookHost, host: Example.ORG.}
- {kind: budget, name: web-llm, fleet_id: web, credential: llm, money_per_day: 0.1234567891234, money_per_month: 30, tokens_per_task: 5000}
- {kind: credential, name: llm, fleet_id: web, origin: "https://LLM.example/", header: "x-key:@-", allow: ["GET /**"], secret_env: APPLY_TEST_SECRET}
- {kind: gate, name: tests, fleet_id: web, schema: {type: object, required: [ok]}}
- {kind: gate, name: pay-total, fleet_id: pay, expression: "result.total > 0"}
- {kind: schedule, name: nightly, fleet_id: web, cron: "30  2 29 2 0", zone: Europe/Berlin, task: {action: export, target: all, input: {b: 1, a: 2}}}
- {kind: limit, name: "export:data", fleet_id: web, running_each: 2, starts: 10, per_seconds: 0.5}
- {kind: binding, fleet_id: web, packs: [own@1]}
- {kind: autonomy, fleet_id: web, tier: reliable}
- {kind: certification, fleet_id: pay, demands: [{capability: "pay:*", tier: ready}]}
- {kind: retention, fleet_id: "*", tasks_ms: 86400000}
- {kind: record_retention, fleet_id: pay, records_ms: 86400000}
- {kind: reservation_rule, fleet_id: web, strict: true}
- {kind: notice, fleet_id: web, name: hello, text: Hello}
- {kind: fleet_settings, require_declared: true}
- {kind: replication, factor: 3}
- {kind: growth, max_task_shards: 8}
- {kind: fleet, fleet_id: pay, closed: true, pinned_packs: [own@1], quota: {max_waiting_tasks: 10}}
- {kind: fleet, fleet_id: web}
- {kind: pack, builtin: soc2-basics}` + pack

// user applies files as one caller.
type user struct {
	t *testing.T
	*client.Client
	cluster *nodetest.Cluster
}

func run(t *testing.T, nodes int, test func(admin user)) {
	t.Setenv("APPLY_TEST_SECRET", secret)
	t.Setenv("APPLY_TEST_OTHER", secret+"-2")
	nodetest.Run(t, nodetest.Options{Nodes: nodes, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		test(user{t, c.Client(client.Config{URLs: c.URLs()[nodes-1:], Patience: time.Minute}), c})
	})
}

func (u user) try(in api.ApplyRequest, file string) (out api.ApplyResult, err error) {
	u.t.Helper()
	if in.Objects, err = configfile.Load([]string{"-"}, strings.NewReader(file)); err != nil {
		u.t.Fatal(err)
	}
	out, err = u.Apply(u.t.Context(), in)
	if b, _ := json.Marshal(out); strings.Contains(fmt.Sprint(string(b), err), secret) {
		u.t.Errorf("the response has a secret: %s, %v", b, err)
	}
	return out, err
}

// changes lists the changes other than unchanged, with the fields of each update.
func changes(r api.ApplyResult) string {
	var list []string
	for _, c := range r.Changes {
		s := strings.TrimSpace(c.Action + " " + c.Kind + " " + c.Name)
		for _, f := range c.Fields {
			if c.Action == api.ChangeUpdate {
				s += " " + f.Field
			}
		}
		if c.Action != api.ChangeUnchanged {
			list = append(list, s)
		}
	}
	return strings.Join(list, ", ")
}

// records returns the number of audit records that the test's users have caused. Nodes also write their own.
func (u user) records() (n int) {
	u.t.Helper()
	if len(u.cluster.Nodes) > 1 {
		u.cluster.VerifyLedgers() // an export reads one node's replica, which must have caught up
	}
	err := u.cluster.Admin.Export(u.t.Context(), api.AuditFilter{}, func(r api.Record) error {
		if r.Actor == "admin" || r.Actor == "ann" {
			n++
		}
		return nil
	})
	if err != nil {
		u.t.Fatal(err)
	}
	return n
}

// expect checks that a dry run writes nothing and predicts the changes, and that a second run writes nothing.
func (u user) expect(in api.ApplyRequest, file, want string) {
	u.t.Helper()
	for _, dry := range []bool{true, false} {
		before := u.records()
		in.DryRun = dry
		out, err := u.try(in, file)
		if err != nil || want != "*" && changes(out) != want || (u.records() == before) != (dry || changes(out) == "") {
			u.t.Fatalf("dry run %v: %v, %d new records\ngot  %s\nwant %s", dry, err, u.records()-before, changes(out), want)
		}
	}
	before := u.records()
	if out, err := u.try(in, file); err != nil || u.records() != before || slices.ContainsFunc(out.Changes, func(c api.ConfigChange) bool { return c.Status != "" }) {
		u.t.Fatalf("the second run: %v: %s", err, changes(out))
	}
}

func (u user) expectRejected(in api.ApplyRequest, file, want string) {
	u.t.Helper()
	before := u.records()
	if _, err := u.try(in, file); err == nil || !strings.Contains(err.Error(), want) || u.records() != before {
		u.t.Errorf("%.200s\ngot %v and %d new records\nwant %s", file, err, u.records()-before, want)
	}
}

func (u user) export(fleet string) string {
	u.t.Helper()
	all, err := u.ExportConfig(u.t.Context(), api.ExportFilter{FleetID: fleet})
	out := string(configfile.Format(all.Objects))
	if err != nil || strings.Contains(out, secret) {
		u.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

var plain, prune = api.ApplyRequest{}, api.ApplyRequest{Prune: true}

func TestApplyAndExportEveryKind(t *testing.T) {
	var exported string
	run(t, 3, func(admin user) {
		admin.expect(prune, admin.export(""), "")
		admin.expect(plain, everything, "*")
		exported = admin.export("")
		for _, kind := range catalog.New(nil).Kinds() {
			if !strings.Contains(exported, "kind: "+kind.Name+"\n") {
				admin.t.Errorf("the export has no %s; add one to the test's file", kind.Name)
			}
		}
		admin.expect(prune, exported, "")
		admin.expect(prune, admin.export("web"), "")
		admin.expect(prune, admin.export("unused"), "")
	})
	run(t, 1, func(admin user) {
		admin.expectRejected(plain, exported, "a new credential needs a secret")
		withSecrets := strings.NewReplacer("kind: credential\n", "kind: credential\nsecret_env: APPLY_TEST_SECRET\n", "kind: webhook\n", "kind: webhook\nsecret_env: APPLY_TEST_SECRET\n")
		admin.expect(plain, withSecrets.Replace(exported), "*")
		if got := admin.export(""); got != exported {
			admin.t.Errorf("another cluster exports\n%s\nwant\n%s", got, exported)
		}
	})
}

func TestInvalidFileChangesNothing(t *testing.T) {
	run(t, 1, func(admin user) {
		const valid = "- {kind: fleet, fleet_id: web}\n"
		for object, want := range map[string]string{
			`{kind: fleat}`:                                                                   `stdin:2: unknown kind "fleat" (valid kinds: autonomy, binding`,
			`{name: x}`:                                                                       "the field kind is missing",
			`{kind: gate, expression: "true"}`:                                                "stdin:2: gate: name is missing",
			`{kind: fleet, fleet_id: a, Closed: true}`:                                        `stdin:2: fleet a: unknown field "Closed"`,
			`{kind: fleet, fleet_id: a, quota: {max_tasks: 1}}`:                               `unknown field "quota.max_tasks"`,
			`{kind: fleet, fleet_id: a, closed: yes}`:                                         "want true or false",
			`{kind: fleet, fleet_id: a, closed: null}`:                                        "field closed has no value",
			`{kind: fleet, fleet_id: 7}`:                                                      "put the value in quotes",
			`{kind: fleet, fleet_id: web, weight: 2}`:                                         "stdin:2: fleet web: it is already declared at stdin:1",
			`{kind: fleet, fleet_id: a, pinned_packs: [none@1]}`:                              "none@1",
			`{kind: fleet, fleet_id: a, weight_env: APPLY_TEST_SECRET}`:                       "weight cannot come from a variable",
			`{kind: gate, name: g, schema_env: APPLY_TEST_SECRET}`:                            "is not valid JSON",
			`{kind: gate, name: g, expression: "result >"}`:                                   "invalid_gate: stdin:2: gate g: ",
			`{kind: binding, fleet_id: web, packs: [none@1]}`:                                 "there is no pack none@1",
			`{kind: binding, fleet_id: web}`:                                                  "packs is missing",
			`{kind: pack, builtin: none}`:                                                     "soc2-basics",
			`{kind: pack, name: other@1, builtin: soc2-basics}`:                               "the text defines the pack soc2-basics@",
			`{kind: retention, fleet_id: web, tasks_ms: 1}`:                                   "stdin:2: retention web: ",
			`{kind: prune_scope, fleets: []}`:                                                 "fleets must be a list",
			`{kind: webhook, name: w, url: "https://a.example"}`:                              "a new webhook needs a secret (add secret_env",
			`{kind: webhook, name: w, secret: ` + secret + `}`:                                "a file must not contain a secret",
			"{kind: webhook_host, host: a.org}\n- {kind: webhook_host, host: A.org}":          "stdin:3: webhook_host A.org: it is already declared",
			`{kind: webhook, name: w, url: "http://10.9.9.9", secret_env: APPLY_TEST_SECRET}`: "not on the webhook allowlist",
			strings.Repeat("{kind: x}\n- ", maxProblems) + "{kind: x}":                        "\n  and 1 more",
		} {
			admin.expectRejected(prune, valid+"- "+object, want)
		}
		admin.expectRejected(plain, `{"kind":"fleet","fleet_id":"a","closed":true,"closed":false}`, "field closed appears twice")
		budgets := ""
		for i := range ledger.MaxBudgets + 1 {
			budgets += fmt.Sprintf("- {kind: budget, name: b%d, calls_per_minute: 1}\n", i)
		}
		admin.expectRejected(plain, valid+budgets, fmt.Sprintf("budget b%d: ", ledger.MaxBudgets))
		for _, n := range []int{0, api.MaxApplyObjects + 1} {
			objects := slices.Repeat([]api.ConfigObject{{Object: []byte(`{"kind":"fleet_settings"}`)}}, n)
			if _, err := admin.Apply(admin.t.Context(), api.ApplyRequest{Objects: objects, Prune: true}); nodetest.Code(err) != map[bool]string{true: "invalid_object", false: "batch_too_large"}[n == 0] {
				admin.t.Errorf("%d objects: %v", n, err)
			}
		}
	})
}

const maxProblems = 20

func TestSecrets(t *testing.T) {
	run(t, 1, func(admin user) {
		const credential = `{kind: credential, name: llm, header: "X-Key: @-", allow: ["GET /**"], `
		admin.expect(plain, credential+`origin: "https://a.example", agents: [a], secret_env: APPLY_TEST_SECRET}`, "create credential llm")
		admin.expect(plain, credential+`origin: "https://a.example"}`, "update credential llm agents")
		admin.expect(plain, credential+`origin: "https://a.example", secret_env: APPLY_TEST_SECRET}`, "")
		admin.expect(plain, credential+`origin: "https://a.example", secret_env: APPLY_TEST_OTHER}`, "update credential llm secret")
		admin.expectRejected(plain, credential+`origin: "https://b.example"}`, "add secret_env")
		admin.expect(plain, credential+`origin: "https://b.example", secret_env: APPLY_TEST_OTHER}`, "update credential llm origin")

		const webhook = `{kind: webhook, name: w, url: "https://a.example", `
		if out, err := admin.try(api.ApplyRequest{DryRun: true}, `{kind: budget, name: b, credential: lln, calls_per_minute: 1}`); err != nil || !strings.Contains(out.Changes[0].Warning, "lln") {
			admin.t.Errorf("no warning for a misspelt credential: %+v, %v", out, err)
		}
		admin.expect(plain, webhook+`events: [erase], action: a, secret_env: APPLY_TEST_SECRET}`, "create webhook w")
		admin.expect(plain, webhook+`events: [erase]}`, "update webhook w action")
		admin.expect(plain, webhook+`events: [erase], secret_env: APPLY_TEST_SECRET}`, "")
		admin.expect(plain, webhook+`events: [erase], secret_env: APPLY_TEST_OTHER}`, "update webhook w secret")
	})
}

func TestPrune(t *testing.T) {
	run(t, 1, func(admin user) {
		admin.expect(plain, everything, "*")
		admin.expectRejected(prune, strings.Replace(everything, "- {kind: webhook_host, host: 10.9.9.9}\n", "", 1), "webhook alerts: it needs an object that would be pruned")
		onlyPay := api.ApplyRequest{Prune: true, FleetID: "pay"}
		admin.expectRejected(onlyPay, `{kind: webhook_host, host: b.org}`, "does not belong to fleet pay")
		admin.expectRejected(onlyPay, `{kind: gate, name: tests, expression: "true"}`, "does not belong to fleet pay")
		admin.expect(onlyPay, `{kind: gate, name: pay-total, expression: "result.total > 0"}`, "delete record_retention pay, delete certification pay, keep fleet pay")
		admin.expect(plain, `{kind: binding, fleet_id: web, packs: []}`, "delete binding web")
		admin.expect(prune, `{kind: fleet_settings}`, "*")
		var kinds []string
		for line := range strings.Lines(admin.export("")) {
			if kind, ok := strings.CutPrefix(line, "kind: "); ok {
				kinds = append(kinds, strings.TrimSpace(kind))
			}
		}
		if f, err := admin.Fleet(admin.t.Context(), "pay"); err != nil || !f.Closed || fmt.Sprint(kinds) != "[growth pack replication fleet fleet_settings]" {
			admin.t.Errorf("want only the closed fleet and its pinned pack; got %v, %+v, %v", kinds, f, err)
		}
	})
}

func TestFleetAdmin(t *testing.T) {
	run(t, 1, func(admin user) {
		admin.expect(plain, everything, "*")
		as := func(role string) user {
			cl, _ := admin.cluster.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{role}, FleetID: "web"})
			return user{admin.t, cl, admin.cluster}
		}
		ann, others := as(api.RoleAdmin), admin.export("pay")
		own := ann.export("")
		if !strings.Contains(own, "kind: webhook\n") || !strings.Contains(own, "kind: binding\n") || strings.Contains(own, "pay") || strings.Contains(own, "*\"") {
			admin.t.Errorf("the fleet's export is\n%s", own)
		}
		ann.expect(plain, own, "")
		ann.expect(plain, admin.export("web"), "")
		const team = `
- {kind: gate, name: own, expression: "true"}
- {kind: budget, name: own, credential: own, calls_per_minute: 1}
- {kind: credential, name: own, origin: "https://own.example", header: "X-Key: @-", allow: ["GET /**"], secret_env: APPLY_TEST_SECRET}
- {kind: webhook, name: own, url: "https://example.org", events: [erase], secret_env: APPLY_TEST_SECRET}`
		ann.expect(plain, team, "create credential own, create gate own, create budget own, create webhook own")
		admin.expect(prune, admin.export(""), "")
		ann.expectRejected(plain, `{kind: budget, name: web-llm, money_per_day: 1000}`, "stdin:1: budget web-llm: ")
		ann.expectRejected(api.ApplyRequest{DryRun: true}, strings.Replace(own, "kind: credential\n", "kind: credential\nsecret_env: APPLY_TEST_SECRET\n", 1), "credential llm: ") // a correct guess of the platform's secret
		ann.expectRejected(plain, `{kind: autonomy, tier: trusted}`, "managed by the cluster's administrators")
		for _, object := range []string{
			`{kind: fleet, fleet_id: web, weight: 9}`, `{kind: fleet_settings}`, `{kind: webhook_host, host: b.org}`, `{kind: retention, fleet_id: "*", tasks_ms: 86400000}`,
			`{kind: record_retention, fleet_id: pay, records_ms: 86400000}`, `{kind: gate, name: pay-total, fleet_id: pay, expression: "result.total > 0"}`,
		} {
			ann.expectRejected(plain, "- {kind: retention, tasks_ms: 60000}\n- "+object, "stdin:2: ")
		}
		ann.expect(prune, `{kind: gate, name: kept, expression: "true"}`, "*")
		if left := admin.export(""); admin.export("pay") != others || strings.Contains(left, "name: own\n") || !strings.Contains(left, "name: web-llm\n") ||
			!strings.Contains(left, "kind: autonomy") || !strings.Contains(left, "kind: webhook_host") || !strings.Contains(left, "kind: retention") {
			admin.t.Errorf("after the fleet's admin pruned:\n%s", left)
		}
		viewer := as(api.RoleViewer)
		viewer.expectRejected(api.ApplyRequest{DryRun: true}, own, "may not apply")
	})
}

func TestLostQuorumReportsWhatWasApplied(t *testing.T) {
	run(t, 3, func(admin user) {
		const file = "- {kind: notice, name: a, text: a}\n- {kind: notice, name: b, text: b}\n- {kind: notice, name: c, text: c}\n"
		c, calls := admin.cluster, 0
		admin.Client = c.ClientOf(c.Nodes[0])
		hook := func() {
			if calls++; calls == 5 { // after three calls in the sandbox, and one write
				c.Partition(c.Nodes[0])
			}
		}
		beforePutNotice.Store(&hook)
		defer beforePutNotice.Store(nil)
		out, err := admin.try(plain, file)
		var statuses []string
		for _, x := range out.Changes {
			statuses = append(statuses, x.Status)
		}
		if err == nil || !strings.Contains(err.Error(), "stdin:2: notice b: ") || fmt.Sprint(statuses) != "[applied unknown planned]" {
			admin.t.Fatalf("%v: %v", statuses, err)
		}
		c.Heal()
		c.AwaitReady()
		admin.expect(plain, file, "*")
		if got := strings.Count(admin.export(""), "kind: notice"); got != 3 {
			admin.t.Errorf("%d notices, want 3", got)
		}
	})
}

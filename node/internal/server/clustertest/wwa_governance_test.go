//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/ops"
)

// These documents have every field of the examples in the Transaction Protocol and in Compliance as Code.
const (
	carePack = `
compliance_version: "1.0.0-draft"
regulation: "Care Code"
version: "3.0"
domain: "healthcare"
rules:
  - id: "CC-1.1"
    name: "Safety"
    description: "Changes are safe"
    severity: "critical"
    trigger: {events: ["deploy", "data_access"], data_classification: ["confidential", "restricted"]}
    validation:
      - {field: "action.guarantee_level", operator: "equals", value: "atp-3", message: "exactly once"}
      - {field: "compliance.audit_trail_id", operator: "exists", message: "a trail"}
      - {field: "compliance.sign_off_required", operator: "equals", value: true, message: "a signature"}
      - {field: "reversible", operator: "equals", value: true, message: "a way back"}
      - {field: "compliance.clinical_safety_ref", operator: "exists", message: "a safety case"}
    evidence:
      - {type: "audit_log", description: "the trail"}
      - {type: "sign_off", description: "the officer"}
      - {type: "dpia_ref", description: "the assessment"}
  - id: "CC-2.1"
    name: "Residency"
    severity: "critical"
    trigger: {data_classification: ["confidential", "restricted"]}
    validation:
      - {field: "action.parameters.region", operator: "in", value: ["uk", "eu"], message: "a home region"}
      - {field: "action.parameters.on_prem_only", operator: "equals", value: true, message: "on premises"}
  - id: "CC-3.1"
    trigger: {events: ["publish"]}
    validation: [{field: "action.target", operator: "exists"}]
    evidence: [{type: "sign_off"}, {type: "test_report"}]
`
	careManifest = `
compliance_manifest:
  manifest_id: "cm_ward"
  version: "1.1.0"
  fleet_id: "default"
  generated_at: "2030-01-02T03:04:05Z"
  audit_level: "hash"
  data_sovereignty:
    allowed_regions: ["uk", "eu"]
    forbidden_regions: ["us"]
    data_classification_boundary:
      confidential: {allowed_regions: ["uk"], requires_on_prem: true}
      public: {allowed_regions: "*", requires_on_prem: false}
  human_in_the_loop:
    enabled: true
    triggers:
      - {action: "deploy", required_approvers: 1, timeout_seconds: 600}
      - {action: "spend", threshold_usd: 50, required_approvers: 2, legal_required: true}
    auto_approve:
      - {action: "inference", max_cost_usd: 2.00}
  regulations:
    - {id: "care-code-v3.0", mandatory: true}
    - {id: "gdpr", jurisdiction: "uk", mandatory: true}
`
	careAction = `
atp_version: "1.0.0-draft"
action_id: "act-20300102-001"
idempotency_key: "rota-v2"
guarantee_level: "atp-3"
agent_id: "builder"
session_id: "sess-1"
fleet_id: "default"
human_approver: null
action:
  verb: "deploy"
  target: "rota"
  description: "Release the rota"
  parameters: {region: "uk", on_prem_only: true}
reversible: true
rollback: {verb: "remove", description: "Withdraw it", parameters: {name: "rota"}}
created_at: "2030-01-02T03:04:05Z"
deadline: "2099-01-02T03:04:05Z"
retry_policy: {max_retries: 2, backoff: "linear", initial_delay_seconds: 1, max_delay_seconds: 30}
compliance:
  audit_trail_id: "audit-20300102-001"
  regulation_refs: ["CC-1.1", "GDPR-Art-32"]
  data_classification: "confidential"
  sign_off_required: true
  sign_off_by: null
  evidence_required: true
  dpia_ref: "DPIA-2030-007"
  clinical_safety_ref: "CS-2030-015"
  smr_accountable: "ann@example.org"
  gds_assessment_ref: "GDS-Beta-2030"
  retention_policy: "5_years"
  deletion_policy: "hard_delete_60d"
result: {state: "COMPLETED", retry_count: 0, error: null}
`
)

// ward is a secure cluster with four shards, whose requests are in one format.
type ward struct {
	*nodetest.Cluster
	t      *testing.T
	asJSON bool
}

func onWard(t *testing.T, test func(*ward)) {
	for _, format := range []string{"YAML", "JSON"} {
		t.Run(format, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
				test(&ward{c, t, format == "JSON"})
			})
		})
	}
}

func (w *ward) encode(document string) string {
	if !w.asJSON {
		return document
	}
	b, err := ops.AsJSON([]byte(document))
	w.ExpectCode("", err)
	return string(b)
}

// call sends a YAML document in the ward's format. The response must have each part, unless the part starts with "!".
func (w *ward) call(status int, route, document string, parts ...string) (got nodetest.Object) {
	w.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	gotStatus, body := w.Nodes[1].Fetch(method, path, w.AdminToken, w.encode(document))
	if gotStatus != status {
		w.t.Fatalf("%s: status %d, want %d: %.2000s", route, gotStatus, status, body)
	}
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(body, text) == absent {
			w.t.Errorf("%s: want %s in %.6000s", route, part, body)
		}
	}
	_ = json.Unmarshal([]byte(body), &got) // lists and pages have no members to read
	return got
}

// bind uploads packs and binds the default fleet to them. It returns the warning.
func (w *ward) bind(texts ...string) string {
	var names []string
	for _, text := range texts {
		p, err := w.Admin.PutPack(w.t.Context(), w.encode(text), "")
		w.ExpectCode("", err)
		names = append(names, p.Name)
	}
	b, err := w.Admin.BindFleet(w.t.Context(), "default", names, "")
	w.ExpectCode("", err)
	w.Advance(time.Second)
	return b.Warning
}

func (w *ward) approve(id string) {
	w.ExpectCode("", nodetest.Err(w.ClientIn("default", "ann", api.RoleApprover).Approve(w.t.Context(), id, api.Judgement{})))
}

func (w *ward) complete(agent string) {
	w.Settle(agent, w.Lease(agent), api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage(`{}`)})
}

// forget erases a finished task, and then waits until retention has deleted it. It calls check after each.
func (w *ward) forget(id string, check func()) {
	w.call(200, "POST /v1/tasks/"+id+"/erase", "")
	check()
	w.call(200, "PUT /v1/fleets/default/retention", `{"tasks_ms":60000,"keys_ms":60000}`)
	w.Advance(2 * time.Minute)
	w.Eventually("the task's deletion", func() error {
		if _, err := w.Admin.Task(w.t.Context(), id, 0); err == nil {
			w.Advance(10 * time.Second)
			return fmt.Errorf("task %s exists", id)
		}
		return nil
	})
	check()
}

func edited(document string, pairs ...string) string {
	return strings.NewReplacer(pairs...).Replace(document)
}

func TestValidateTakesEveryPublishedAction(t *testing.T) {
	onWard(t, func(w *ward) {
		w.bind(carePack, careManifest)
		w.call(200, "GET /wwa/v1/compliance/packs", "", `"care-code-v3.0"`)
		w.call(200, "GET /wwa/v1/compliance/packs/care-code-v3.0", "", `"CC-2.1"`, `"dpia_ref"`)
		request := func(action string) string {
			return "regulation: care-code-v3.0\naction:" + strings.ReplaceAll(action, "\n", "\n  ")
		}
		for _, path := range []string{"/wwa/v1/compliance/validate", "/wwa/v1/compliance/validate-rules", "/wwa/v1/compliance/check-compliance", "/v1/compliance/validate"} {
			route := "POST " + path
			w.call(200, route, request(careAction), `"passed":true`, `"evidence_missing":[]`, `"type":"dpia_ref"`)
			w.call(200, route, request(edited(careAction, `"uk"`, `"us"`, "atp-3", "atp-2", "dpia_ref", "note")),
				`"passed":false`, "CC-2.1: a home region", "CC-1.1: exactly once", `"evidence_missing":["dpia_ref"]`)
			w.call(200, route, request("\naction: {verb: deploy, target: web}"), `"passed":true`)
			w.call(200, route, request("\naction: {verb: deploy, guarantee_level: atp-3}\ncompliance: {data_classification: restricted}"), "a safety case", "!exactly once")
			w.call(200, route, "regulation: care-code\naction: deploy\ndata_classification: restricted", "a safety case")
			w.call(422, route, request(edited(careAction, "data_classification", "data_clasification")), "data_classification")
		}
		w.call(200, "POST /wwa/v1/compliance/validate", "regulation: cm_ward\naction: {action: deploy, region: uk}", `"passed":false`)
		w.call(200, "POST /wwa/v1/compliance/validate", "regulation: cm_ward\naction: {action: deploy, region: uk, human_approved: true}", `"passed":true`)
		w.call(200, "POST /v1/compliance/validate", "task: {action: deploy, target: web}", `"decision":"require_approval"`)
		for _, name := range []string{"validate-rules", "check-compliance", "run-audit", "generate-report"} {
			w.call(200, "POST /wwa/v1/compliance/"+name, "{}")
		}
	})
}

func TestEvidenceIsCompleteOrSaysWhatItLacks(t *testing.T) {
	onWard(t, func(w *ward) {
		const evidence = "POST /wwa/v1/compliance/evidence"
		request := "regulation: care-code-v3.0\nfleet_id: default\nperiod: " + time.Now().UTC().Format("2006-01")
		w.bind(carePack)
		w.Register("builder", "deploy:rota", "publish:rota")
		id := w.call(201, "POST /wwa/v1/actions", careAction).At("task_id")
		w.approve(id)
		w.complete("builder")
		w.call(403, "POST /wwa/v1/actions", edited(careAction, "rota-v2", "refused", "clinical_safety_ref", "note", "dpia_ref", "remark"))
		w.call(403, "POST /wwa/v1/actions", edited(careAction, "rota-v2", "abroad", `name: "rota"`, `region: "us"`), "rollback remove:rota")
		complete := func() {
			w.call(200, evidence, request, `"ready_for_submission":true`, `"caveats":[]`, `"dpia_ref":"DPIA-2030-007"`, `"clinical_safety_ref":"CS-2030-015"`,
				`"gds_assessment_ref":"GDS-Beta-2030"`, "!ann@example.org")
			w.call(200, "GET /v1/audit?verb=compliance&task_id="+id, "", "evidence.dpia_ref DPIA-2030-007", "CS-2030-015")
			w.call(200, "GET /v1/audit/export?verb=compliance", "", "DPIA-2030-007")
		}
		complete()
		w.forget(id, complete)

		w.Submit(api.TaskSpec{Action: "publish", Target: "rota"})
		w.complete("builder")
		lacking := w.call(201, "POST /wwa/v1/actions", edited(careAction, "rota-v2", "rota-v3", "dpia_ref", "note"), `"dpia_ref":"missing"`).At("task_id")
		incomplete := []string{`"ready_for_submission":false`, "dpia_ref is missing for 1 action, such as task " + lacking, `"missing_evidence":["sign_off","test_report"]`}
		w.call(200, evidence, request, append(incomplete, `"missing_evidence":["dpia_ref"]`)...)
		w.call(200, evidence, "regulation: GDPR", "!is missing for") // the actions name it, but its rules require nothing

		_, page := w.Nodes[0].Fetch("POST", "/v1/compliance/reports", w.AdminToken, `{"proofs":10}`)
		keys, _ := w.Admin.AuditText(w.t.Context(), "keys")
		_, err := node.VerifyWholeComplianceReport(strings.NewReader(page), node.ComplianceVerifyOptions{Keys: strings.Fields(string(keys))})
		if err != nil || !strings.Contains(page, "dpia_ref: DPIA-2030-007") || !strings.Contains(page, "Missing evidence: dpia_ref") {
			w.t.Errorf("the page must verify, and show both actions' evidence: %v\n%s", err, page)
		}

		w.bind(careManifest)
		w.ExpectCode("", w.Admin.RemovePack(w.t.Context(), "care-code@3.0"))
		w.call(200, evidence, "regulation: care code", incomplete...)
	})
}

func TestMandatoryRegulationWithoutAPackIsReported(t *testing.T) {
	onWard(t, func(w *ward) {
		const evidence = "POST /wwa/v1/compliance/evidence"
		const care, gdpr = "care-code-v3.0 is mandatory", "gdpr is mandatory"
		if warning := w.bind(careManifest); !strings.Contains(warning, `"care-code-v3.0"`) || !strings.Contains(warning, `"gdpr"`) {
			w.t.Errorf("the warning %q must name both regulations", warning)
		}
		w.call(200, "GET /v1/doctor", "", "mandatory regulations", "care-code-v3.0")
		w.call(200, evidence, "regulation: care-code-v3.0", care, `"ready_for_submission":false`)

		if warning := w.bind(careManifest, carePack); strings.Contains(warning, "care-code") || !strings.Contains(warning, "gdpr") {
			w.t.Errorf("the warning %q must name only gdpr", warning)
		}
		w.call(201, "POST /wwa/v1/actions", careAction)
		w.call(200, evidence, "regulation: care-code-v3.0", "!"+care, gdpr, `"ready_for_submission":true`)
		w.call(200, evidence, "fleet_id: default", gdpr, `"ready_for_submission":false`)

		basics, _ := node.ExamplePackNamed("gdpr-basics")
		if warning := w.bind(careManifest, carePack, string(basics)); warning != "" {
			w.t.Errorf("the warning is %q, want none", warning)
		}
		w.call(200, "GET /v1/doctor", "", "!mandatory regulations")
		w.call(200, evidence, "fleet_id: default", gdpr, "!"+care) // an action was admitted without it
	})
}

func TestAuditQueryListsActions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	onWard(t, func(w *ward) {
		w.bind(carePack)
		w.Register("builder", "deploy:rota")
		w.Register("reader", "read:*")
		id := w.call(201, "POST /wwa/v1/actions", careAction).At("task_id")
		w.approve(id)
		w.complete("builder")
		w.Advance(time.Minute)
		later := time.Now()
		w.call(403, "POST /wwa/v1/actions", edited(careAction, "rota-v2", "refused", `"uk"`, `"us"`))
		for i := range 9 {
			w.call(201, "POST /wwa/v1/actions", fmt.Sprintf("action_id: r%d\nguarantee_level: atp-1\naction: {verb: read, target: page}", i))
			w.complete("reader")
		}
		const audit = "GET /wwa/v1/audit?"
		for query, want := range map[string]int{
			"": 11, "agent_id=builder": 1, "agent_id=reader&time_from=" + later.In(time.FixedZone("", 3600)).Format(time.RFC3339): 9,
			"agent_id=builder&time_from=" + url.QueryEscape(later.Format(time.RFC3339)): 0, "time_to=" + later.UTC().Format("2006-01-02T15:04:05"): 1,
			"verb=deploy": 2, "verb=unheard": 0, "guarantee_level=atp-1": 9, "regulation_ref=GDPR": 2, "regulation_ref=GDPR-Art-17": 0,
			"regulation_ref=Care+Code&agent_id=builder": 1, "time_from=1999-01-01&fleet_id=other": 0,
		} {
			w.call(200, audit+query, "", fmt.Sprintf(`"count":%d,`, want))
		}
		w.call(200, audit+"verb=deploy", "", `"action_id":"act-20300102-001"`, `"refused":true`, `"result_state":"FAILED"`)
		for _, bad := range []string{"time_from=noon", "limit=x", "cursor=x", "guarantee_level=atp-9"} {
			w.call(400, audit+bad, "", "detail")
		}

		listed := map[string]int{}
		for cursor, more := "", true; more; more = cursor != "" {
			page := w.call(200, audit+"limit=2&cursor="+url.QueryEscape(cursor), "")
			for _, entry := range page["entries"].([]any) {
				listed[entry.(map[string]any)["task_id"].(string)]++
			}
			cursor, _ = page["next_cursor"].(string)
		}
		for task, times := range listed {
			if times != 1 || len(listed) != 11 {
				w.t.Fatalf("task %s is listed %d times among %d, want once among 11", task, times, len(listed))
			}
		}

		for role, want := range map[string]int{api.RoleAuditor: 200, api.RoleSubmitter: 403} {
			token := w.Token(api.NewToken{Name: role, FleetID: "other", Roles: []string{role}})
			if status, body := w.Nodes[0].Fetch("GET", "/wwa/v1/audit", token, ""); status != want || strings.Contains(body, "rota") {
				w.t.Errorf("the %s of another fleet: status %d, want %d without entries: %s", role, status, want, body)
			}
		}
		w.forget(id, func() {
			w.call(200, audit+"agent_id=builder", "", `"count":1,`, `"task_available":false`, `"result_state":"COMPLETED"`, `"human_approver":"ann"`,
				`"agent_id":"builder"`, `"session_id":"sess-1"`, `"guarantee_level":"atp-3"`, `"regulation_refs":["CC-1.1","GDPR-Art-32"]`, "DPIA-2030-007")
		})
	})
}

func TestTransactionClient(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	onWard(t, func(w *ward) {
		const route = "POST /wwa/v1/transaction/"
		const create = route + "create-transaction"
		for _, name := range []string{"create-transaction", "commit", "rollback", "get-status"} {
			w.call(422, route+name, "{}", "requires")
		}
		id := w.call(202, create, careAction, `"decision":"wait"`, `"status":"INTENDED"`).At("transaction_id")
		named := "transaction_id: " + id
		w.call(422, route+"commit", named, "has not started")
		w.approve(id)
		w.call(201, create, edited(careAction, "act-2030", "again-2030"), `"decision":"go"`, `"status":"EXECUTING"`, id)
		w.call(409, create, careAction, "in_progress")
		w.Advance(10 * time.Minute)
		w.call(409, route+"commit", named+"\nagent_id: other")
		for range 2 {
			w.call(200, route+"commit", "idempotency_key: rota-v2\nresult: {release: 7}", `"status":"COMPLETED"`, `"confirmation":{"release":7}`)
		}
		w.call(200, create, careAction, `"decision":"done"`, `"confirmation":{"release":7}`)
		w.call(200, route+"rollback", named, `"status":"ROLLING_BACK"`)
		w.Register("builder", "remove:rota")
		w.complete("builder")
		w.call(200, route+"get-status", named, `"status":"ROLLED_BACK"`)
		w.call(404, route+"get-status", "action_id: unheard")

		w.call(202, create, edited(careAction, "rota-v2", "waiting"))
		for range 2 {
			w.call(200, route+"rollback", "idempotency_key: waiting", `"task_state":"cancelled"`)
		}
		w.call(201, create, "action_id: open\naction: send\ntarget: mail\nrollback: {verb: recall}")
		w.call(200, route+"rollback", "action_id: open", `"status":"ROLLING_BACK"`)
		w.call(201, create, "action_id: final\naction: send:mail")
		w.call(409, route+"rollback", "action_id: final")
		w.call(200, route+"get-status", "action_id: final", `"status":"EXECUTING"`)
		w.call(422, create, "action: send:mail\nguarantee_level: atp-2", "idempotency_key")
		const pack = `{pack: mail, version: "1", rules: [{id: ask, trigger: {verbs: ["send:*"]}, validations: [{cel: "false"}], on_violation: require_approval, message: ask}]}`
		w.ExpectCode("", nodetest.Err(w.Admin.PutPack(w.T().Context(), pack, "")))
		w.ExpectCode("", nodetest.Err(w.Admin.BindFleet(w.T().Context(), "checked", []string{"mail@1"}, "")))
		w.call(422, create, "action: send:mail\nfleet_id: checked", "needs approval")
	})
}

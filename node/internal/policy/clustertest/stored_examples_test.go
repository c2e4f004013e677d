//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	controlshard "github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// storedExample creates rows of the kinds that it names.
type storedExample struct {
	kinds  string
	create func(*tenant)
}

// fleetExamples together use every feature that stores something for a fleet.
var fleetExamples = []storedExample{
	{"fleet token ownership", func(*tenant) {}},
	{"finished_task payload idempotency_key agent agent_owner", func(w *tenant) {
		s := w.secretSpec("job")
		s.IdempotencyKey = "order-1"
		s.Input = fmt.Appendf(nil, "%q", w.secret+strings.Repeat(".", ledger.StoredPayloadBytes))
		w.start(s).settle("complete")
	}},
	{"open_task step step_index step_bytes pinned_lease outbox_message", (*tenant).runWorkflow},
	{"note note_index", func(w *tenant) {
		w.ok(w.ann.Cancel(w.t.Context(), w.submit(w.ann, w.spec("job")), w.secret))
	}},
	{"key key_state key_values key_message key_receipt run_receipt key_expiry", (*tenant).useKeys},
	{"tombstone tombstone_key", func(w *tenant) {
		s := w.secretSpec("charge")
		s.Guarantee, s.IdempotencyKey = "exactly_once", "charge-1"
		s.Verify = json.RawMessage(`{"action":"check"}`)
		a := w.start(s)
		a.settle("complete")
		w.ok(w.Admin.Bulk(w.t.Context(), api.TaskFilter{FleetID: w.fleet, Action: s.Action}, api.BulkRequest{Verb: api.BulkPurge}, nil))
	}},
	{"message", func(w *tenant) {
		a := w.start(w.spec("job"))
		w.post("/v1/messages", fmt.Sprintf(`{"fleet_id":%q,"task_id":%q,"ttl_seconds":120,"sender":{"agent_id":%q},"recipient":{"agent_id":%[3]q},
			"message":{"payload":{"text":%q}}}`, w.fleet, a.TaskID, a.agent, w.secret))
	}},
	{"reservation", func(w *tenant) {
		w.ok(w.agent.Reserve(w.t.Context(), api.NewReservation{AgentID: w.newAgent(), Name: "printer", TTLSeconds: 120}, 0))
	}},
	{"limit limit_rule limit_key limit_request", func(w *tenant) {
		w.ok(w.ann.PutLimit(w.t.Context(), api.Limit{Name: "rate", Running: 1, Starts: 5, PerSeconds: 3600}))
		s := w.spec("job")
		s.Limit = &api.TaskLimit{Name: "rate", Key: "customer"}
		w.start(s)
		w.submit(w.ann, s)
	}},
	{"schedule schedule_cursor", func(w *tenant) {
		s := w.spec("job")
		w.ok(w.ann.PutSchedule(w.t.Context(), api.Schedule{Name: "tick", Cron: "@every 1s", Task: s}))
		w.hold(w.agent, s)
		w.ok(w.ann.PauseSchedule(w.t.Context(), api.ScheduleRef{Name: "tick"}))
	}},
	{"declaration", func(w *tenant) {
		s := w.spec("job")
		handler := api.Declaration{Action: s.Action, Target: s.Target, LeaseSeconds: 60}
		w.ok(w.agent.DeclareHandlers(w.t.Context(), api.DeclareHandlersRequest{AgentID: w.start(s).agent, Declarations: []api.Declaration{handler}}))
	}},
	{"site", func(w *tenant) {
		w.ok(w.Admin.LinkConnect(w.t.Context(), api.LinkConnect{LinkRef: api.LinkRef{Site: w.fleet, FleetID: w.fleet}, Outbound: []string{"upload:*"}}))
	}},
	{"pause", func(w *tenant) {
		w.ok(w.Admin.PauseTasks(w.t.Context(), api.Pause{FleetID: w.fleet, Capability: "paused:*"}))
	}},
	{"pitfall", func(w *tenant) {
		w.ok(w.agent.ReportPitfall(w.t.Context(), api.NewPitfall{AgentID: w.newAgent(), Tool: "make", Error: "no rule", Fix: "add one"}))
	}},
	{"leadership", func(w *tenant) {
		w.ok(w.agent.StandForLeader(w.t.Context(), api.Candidacy{FleetID: w.fleet, AgentID: w.newAgent(), LeaseSeconds: 60}, 5*time.Second))
	}},
	{"identity certificate permit rating tally", (*tenant).earnStanding},
	{"blueprint", func(w *tenant) {
		w.ok(w.ann.SubmitBlueprint(w.t.Context(), "---\nname: "+w.fleet+"\nmodel: m\nos: [linux]\n---\n"))
	}},
	{"remote_agent", func(w *tenant) {
		about := fmt.Appendf(nil, `{"url":"http://%s/","agent_id":"%s-remote","dedicated":true}`, w.hookHost, w.fleet)
		w.commit(&ledger.OutletPut{Outlet: ledger.Outlet{Name: "agent/" + w.fleet + "-remote", Fleet: w.fleet, About: about, By: "ann"}})
	}},
	{"succession", func(w *tenant) {
		eve := w.ClientIn(w.fleet, "eve", api.RoleAdmin)
		w.ok(eve.PutLimit(w.t.Context(), api.Limit{Name: "inherited", Running: 1}))
		w.ok(w.Admin.Offboard(w.t.Context(), api.OffboardRequest{Name: "eve", FleetID: w.fleet, Successor: "ann"}))
	}},
	{"credential budget fleet_managed_mark budget_account customer_account budget_override legacy_budget_share cost charge cost_index call_batch", (*tenant).spend},
	{"webhook undelivered_event", func(w *tenant) {
		w.configure(fmt.Sprintf(`"kind":"webhook","name":%q,"url":"http://%s/","events":["dismiss"]`, w.fleet, w.hookHost))
		a := w.start(w.spec("job"))
		w.ok(w.agent.Settle(w.t.Context(), a.agent, []api.Settlement{{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: "fail", NoRetry: true}}))
		w.ok(w.ann.Dismiss(w.t.Context(), a.TaskID))
	}},
	{"gate retention record_retention reservation_rule autonomy certification binding imposed_setting", func(w *tenant) {
		w.configure(fmt.Sprintf(`"kind":"gate","name":%q,"capability":"a:b","expression":"true"`, w.fleet))
		w.configure(`"kind":"retention","tasks_ms":3600000,"keys_ms":7200000`)
		w.configure(`"kind":"record_retention","records_ms":7200000`)
		w.configure(`"kind":"reservation_rule","strict":true`)
		w.configure(`"kind":"autonomy","tier":"trusted"`)
		w.configure(`"kind":"certification","demands":[{"capability":"a:b","tier":"certified"}]`)
		w.configure(`"kind":"binding","packs":["refuse@1"]`)
		mark := ledger.ResourceID{Kind: ledger.ImposedResource, Fleet: w.fleet, Name: "autonomy"} // as format 3 wrote it
		w.commit(&ledger.ResourcePut{ResourceID: mark, Expect: ledger.AnyRevision, JSON: []byte("{}")})
	}},
}

// clusterExamples create the kinds that belong to no fleet, or that keep a fleet from being purged.
var clusterExamples = []storedExample{
	{"cluster node member placement checkpoint_key pack webhook_host format_time tally_log", func(*tenant) {}},
	{"failed_rollback dead_letter_count", func(w *tenant) { w.failRollback() }},
	{"early_deletion_count", func(w *tenant) {
		a := w.start(w.spec("job"))
		a.settle("complete")
		id, _ := ledger.ParseTaskID(a.TaskID)
		w.commitTo(id.Shard(), &ledger.Prune{BeforeMillis: time.Now().UnixMilli() + 1000, Effects: []ledger.EvictedEffect{{ID: id}}})
	}},
	{"removed_fleet", func(w *tenant) {
		w.ok(w.Admin.DisableFleet(w.t.Context(), "former"))
		w.ok(nil, w.Admin.RemoveFleet(w.t.Context(), "former"))
	}},
	{"purged_fleet purge_fence", func(w *tenant) {
		purged := newTenant(w.Cluster, "purged")
		purged.submit(purged.ann, purged.spec("job"))
		w.ok(w.Admin.PurgeFleet(w.t.Context(), purged.fleet))
	}},
	{"fleet_settings backup_report version_key request_cutoff replication_settings growth shard_fence clock_step", func(w *tenant) {
		w.ok(w.Admin.PutFleetSettings(w.t.Context(), api.FleetSettings{}))
		w.commit(&ledger.BackupReport{Name: "succeeded/n1", JSON: []byte("{}")})
		w.commit(&ledger.ResourcePut{ResourceID: ledger.ResourceID{Kind: "version-key", Name: "example"}, JSON: []byte("{}")})
		w.commit(&ledger.CutoffPut{Key: [16]byte{1}, Cutoff: "1"})
		w.commit(&ledger.ReplicationSet{Factor: ledger.ReplicationFactor, By: "ann"})
		w.commit(&ledger.GrowthLimit{TaskShards: 16, By: "ann"})
		w.commitTo(1, &ledger.Fence{Generations: ledger.Generations{4, 8}})
		w.commit(&ledger.ClockStep{ToMillis: time.Now().UnixMilli() + 1000})
	}},
	{"invitation", func(w *tenant) { w.ok(w.Admin.AddNode(w.t.Context(), "invited", w.NewHost().IP()+":7701")) }},
	{"history_loss restore_history removed_raft_id", func(w *tenant) { w.Restore(node.RestoreConfig{Backup: w.Backup()}, w.Nodes[0]) }},
	{"key_rotation", func(w *tenant) { w.RotateKey() }},
	{"removed_node", func(w *tenant) {
		w.AddNode()
		w.RemoveNode(w.AddNode())
	}},
}

// kindsWithoutExample names the kinds that no running cluster of this release writes, with the reason.
var kindsWithoutExample = map[string]string{
	"legacy_idempotency_key": "only the first release wrote it",
	"legacy_cost":            "only format 2 writes it",
	"lost_key_mark":          "only a rescue writes it",
}

// tenant is a team with a fleet of its own. secret is in every text that an erasure must delete.
type tenant struct {
	*team
	fleet, secret, hookHost string
}

func newTenant(c *nodetest.Cluster, fleet string) *tenant {
	w := &tenant{team: &team{Cluster: c, t: c.T()}, fleet: fleet, secret: "secret-of-" + fleet}
	w.count = 1000 * len(fleet) // agent IDs are unique in the cluster
	w.ok(c.Admin.PutFleet(w.t.Context(), api.Fleet{FleetID: fleet, Closed: true, AutoApprove: []string{"*:*"}, Quota: api.FleetQuota{MaxStoredBytes: 1 << 30}}))
	w.ann = c.ClientIn(fleet, "ann", api.RoleAdmin)
	w.agent = c.ClientIn(fleet, "workers", api.RoleAgent)
	url, host := c.Mock(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) { out.WriteHeader(http.StatusServiceUnavailable) }))
	w.hookHost = strings.TrimPrefix(url, "http://")
	w.ok(c.Admin.AllowHost(w.t.Context(), host.IP()))
	return w
}

func (w *tenant) secretSpec(action string) api.TaskSpec {
	s := w.spec(action)
	s.Input = w.secretValue()
	return s
}

func (w *tenant) secretValue() json.RawMessage { return fmt.Appendf(nil, "%q", w.secret) }

// start submits a task and leases it.
func (w *tenant) start(s api.TaskSpec) attempt {
	w.t.Helper()
	w.submit(w.ann, s)
	a := w.hold(w.agent, s)
	if a.TaskID == "" {
		w.t.Fatalf("no agent has received %s:%s", s.Action, s.Target)
	}
	return a
}

func (w *tenant) newAgent() string {
	w.count++
	m := w.Manifest(fmt.Sprint("agent", w.count), "idle:*")
	m.Heartbeat = 300
	w.ok(w.agent.Register(w.t.Context(), m))
	return m.AgentID
}

func (w *tenant) post(path, body string) {
	w.t.Helper()
	if status, response := w.Nodes[0].Fetch("POST", path, w.AdminToken, body); status >= 300 {
		w.t.Fatalf("POST %s: %d %s", path, status, response)
	}
}

// configure applies one object of the fleet.
func (w *tenant) configure(members string) {
	w.t.Helper()
	o := api.ConfigObject{Object: fmt.Appendf(nil, `{"fleet_id":%q,%s}`, w.fleet, members)}
	if strings.Contains(members, `"credential"`) || strings.Contains(members, `"webhook"`) {
		o.Values = map[string]string{"secret": "whsec_" + strings.Repeat("abcd", 8)}
	}
	w.ok(w.ann.Apply(w.t.Context(), api.ApplyRequest{Objects: []api.ConfigObject{o}}))
}

func (w *tenant) commit(c ledger.Command) {
	w.t.Helper()
	w.commitTo(ledger.ControlShard, c)
}

func (w *tenant) commitTo(shard uint32, c ledger.Command) {
	w.t.Helper()
	w.ok(w.Nodes[0].Router().Commit(w.t.Context(), shard, c, func(o ledger.Outcome) *api.Error {
		return &api.Error{Code: o.Code.String(), Detail: fmt.Sprintf("%T: %s", c, o.Detail)}
	}))
}

// runWorkflow leaves a running workflow with a value, a file, a question, a handoff and children on several shards.
func (w *tenant) runWorkflow() {
	ctx := w.t.Context()
	a := w.start(w.secretSpec("flow"))
	a.save(api.StepRequest{Name: "value", Value: w.secretValue()})
	a.save(api.StepRequest{Name: "ok", Question: &api.Question{Text: w.secret, To: "ann"}})
	w.ok(w.agent.PutFile(ctx, a.TaskID, "report", api.FileUpload{AgentID: a.agent, Epoch: a.Epoch}, strings.NewReader(w.secret)))
	for range 8 {
		child := w.secretSpec("part")
		child.IdempotencyKey = child.Target
		a.save(api.StepRequest{Name: child.Target, Task: &child})
	}
	id, _ := ledger.ParseTaskID(a.TaskID)
	w.commitTo(id.Shard(), &ledger.Pin{ID: id, Agent: a.agent, Epoch: a.Epoch, AssignedMillis: time.Now().UnixMilli()})
	other := w.start(w.secretSpec("draft"))
	w.ok(w.agent.Offer(ctx, api.Offer{TaskID: other.TaskID, AgentID: other.agent, Epoch: other.Epoch, ToPerson: "editor", Context: api.Pack{Description: w.secret}}))
}

// useKeys leaves idle keys with a state and published values, and a key with many unread messages.
func (w *tenant) useKeys() {
	s := w.spec("chat")
	send := func(key string) {
		w.ok(w.ann.SendKeyed(w.t.Context(), api.KeyedSend{Task: s, Key: key, Name: "m", Value: w.secretValue(), StateTTLSeconds: 120}))
	}
	for i := range 8 {
		send(fmt.Sprint(w.secret, i))
		a := w.hold(w.agent, s)
		a.save(api.StepRequest{Name: "m#1", Signal: true})
		a.save(api.StepRequest{Name: "!publish:1", Publish: true, Value: fmt.Appendf(nil, `{"last":%q}`, w.secret)})
		w.ok(w.agent.Settle(w.t.Context(), a.agent, []api.Settlement{{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: "complete", Result: w.secretValue()}}))
	}
	for range 40 {
		send("backlog")
	}
}

func (w *tenant) earnStanding() {
	a := w.start(w.spec("job"))
	a.settle("complete")
	var registered ledger.Agent
	w.Nodes[0].Router().Control.View(func(c *ledger.Control) { registered, _ = c.Agent(a.agent) })
	w.commit(&ledger.Certify{Agent: a.agent, Incarnation: registered.Incarnation, Tier: ledger.TierCertified, Passed: "takes work", LifeMillis: 3_600_000, By: "ann"})
	w.commit(&ledger.IdentityPut{Agent: a.agent, Key: [32]byte{byte(len(w.fleet))}, By: "ann"})
	w.commit(&ledger.AgentPermit{Agent: a.agent, Capabilities: []string{"*:*"}, By: "ann"})
	w.commit(&ledger.AgentOpinion{About: a.agent, From: w.newAgent(), Rating: 500, By: "ann"})
	w.ok(nil, w.agent.Deregister(w.t.Context(), w.newAgent()))
}

// spend records a model call as a node's proxy does.
func (w *tenant) spend() {
	w.configure(fmt.Sprintf(`"kind":"credential","name":%q,"preset":"openai","allow":["GET /a"]`, w.fleet))
	w.configure(fmt.Sprintf(`"kind":"budget","name":%q,"money_per_day":5`, w.fleet))
	plans := w.fleet + "-plans"
	w.configure(fmt.Sprintf(`"kind":"budget","name":%q,"money_per_day":5,"each_customer":true`, plans))
	w.ok(w.Admin.PutBudgetOverride(w.t.Context(), plans, "cus_81", api.BudgetOverride{Money: new(9.0)}))
	raftID, day := w.Nodes[0].Router().ID.RaftID, time.Now().Unix()/86400
	number := 1<<62 + uint64(time.Now().UnixMilli()) // above those of the node's own batches
	account := ledger.AccountID{Budget: w.fleet, Meter: ledger.MeterNano}
	w.commit(&ledger.Spending{Node: raftID, Number: number,
		Calls:   []ledger.Call{{Credential: w.fleet, Fleet: w.fleet, Method: "GET", Path: "/a", Status: 200, Nano: 5, Estimated: true}},
		Updates: []ledger.ShareUpdate{{AccountID: account, Window: day, Spent: 5}, {AccountID: controlshard.CustomerAccount(plans, ledger.MeterNano, "cus_81"), Window: day, Spent: 5}},
		Charges: []ledger.Charge{{Accounts: []ledger.AccountID{account}}}})
	w.commit(&ledger.BudgetDraw{Node: raftID, Number: number, Budget: w.fleet, Meter: ledger.MeterNano, Window: day, More: 1})
}

// oweUndo leaves a running workflow with an undo step.
func (w *tenant) oweUndo() (workflow attempt, refund api.TaskSpec) {
	workflow, refund = w.start(w.spec("order")), w.spec("refund")
	workflow.save(api.StepRequest{Name: "charge" + api.UndoSuffix, Undo: true, Task: &refund})
	workflow.save(api.StepRequest{Name: "charge", Value: json.RawMessage(`1`)})
	return workflow, refund
}

// failRollback returns the ID of a workflow whose undo task has failed.
func (w *tenant) failRollback() string {
	workflow, refund := w.oweUndo()
	fail := func(a attempt) {
		w.ok(w.agent.Settle(w.t.Context(), a.agent, []api.Settlement{{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: "fail", NoRetry: true}}))
	}
	fail(workflow)
	fail(w.hold(w.agent, refund))
	w.AwaitState(workflow.TaskID, "failed")
	return workflow.TaskID
}

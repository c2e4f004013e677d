//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// fleetKinds has an object of each kind that a fleet's admin can store, and two values for it.
var fleetKinds = map[string][3]string{
	"gate":             {`"name":"x","capability":"a:b","expression":%q`, "true", "false"},
	"limit":            {`"name":"x","running":%s`, "1", "100"},
	"budget":           {`"name":"x","money_per_day":%s`, "1", "100"},
	"credential":       {`"name":"x","preset":"openai","allow":[%q]`, "GET /a", "GET /b"},
	"webhook":          {`"name":"x","url":"https://hooks.test/","events":[%q]`, "rollback", "saga"},
	"schedule":         {`"name":"x","task":{"action":"a","target":"b"},"cron":%q`, "@yearly", "@monthly"},
	"retention":        {`"tasks_ms":%s`, "3600000", "7200000"},
	"record_retention": {`"records_ms":%s`, "7200000", "3600000"},
	"autonomy":         {`"tier":%q`, "trusted", "learning"},
	"certification":    {`"demands":[{"capability":%q,"tier":"certified"}]`, "a:b", "c:d"},
	"reservation_rule": {`"strict":%s`, "true", "false"},
	"binding":          {`"packs":[%q]`, "refuse@1", "approve@1"},
}

func (w *team) store(by *client.Client, kind string, value int) error {
	k := fleetKinds[kind]
	o := api.ConfigObject{Object: fmt.Appendf(nil, `{"kind":%q,"fleet_id":"pay",`+k[0]+"}", kind, k[value])}
	if kind == "credential" || kind == "webhook" {
		o.Values = map[string]string{"secret": "whsec_" + strings.Repeat("abcd", 8)}
	}
	return nodetest.Err(by.Apply(w.t.Context(), api.ApplyRequest{Objects: []api.ConfigObject{o}}))
}

func (w *team) apply(by *client.Client, prune bool, object string) (api.ApplyResult, error) {
	return by.Apply(w.t.Context(), api.ApplyRequest{Prune: prune, Objects: []api.ConfigObject{{Object: json.RawMessage(object)}}})
}

// expectOwner takes "" for an object that must not exist.
func (w *team) expectOwner(kind, want string) {
	w.t.Helper()
	list, err := w.Admin.Objects(w.t.Context(), api.ObjectFilter{FleetID: "pay"})
	w.ok(nil, err)
	got := ""
	if i := slices.IndexFunc(list.Objects, func(x api.StoredObject) bool { return x.Kind == kind }); i >= 0 {
		got = list.Objects[i].Owner.Name
	}
	if got != want {
		w.t.Errorf("the owner of the %s is %q, want %q", kind, got, want)
	}
}

func TestEveryKindMeetsChangePruneRevokeAndRemove(t *testing.T) {
	for _, k := range catalog.New(nil).Kinds() {
		if k.Has("fleet_id") && k.Name != "fleet" {
			t.Run(k.Name, func(t *testing.T) { inTeam(t, func(w *team) { w.crossKind(k.Name) }) })
		}
	}
}

func (w *team) crossKind(kind string) {
	ctx, root := w.t.Context(), w.ClientIn("", "root", api.RoleAdmin)
	const nothing = `{"kind":"prune_scope","fleets":["pay"]}`
	w.ok(w.apply(root, false, `{"kind":"webhook_host","host":"hooks.test"}`))
	w.ok(nil, w.store(root, kind, 1))
	if e, _ := w.store(w.ann, kind, 2).(*api.Error); e == nil || e.Status != 403 {
		w.t.Errorf("the team changes the platform's object: %v", e)
	}
	w.ok(w.apply(w.ann, true, nothing))
	w.expectOwner(kind, "root")
	w.ok(w.apply(root, true, nothing))
	w.expectOwner(kind, "")

	w.ok(nil, w.store(w.sam, kind, 1))
	w.ok(nil, w.store(w.ann, kind, 2))
	w.ok(w.apply(root, true, nothing))
	w.expectOwner(kind, "ann")
	log, _ := root.Audit(ctx, api.AuditFilter{Person: "ann", Shard: -1})
	if !slices.ContainsFunc(log.Records, func(r api.Record) bool {
		return strings.HasPrefix(r.Object, kind+"/") && r.TokenID != "" && r.Old != r.New && json.Valid([]byte(r.Old)) && json.Valid([]byte(r.New))
	}) {
		w.t.Errorf("no record has the old and new value: %+v", log.Records)
	}

	left, err := root.Offboard(ctx, api.OffboardRequest{Name: "ann", FleetID: "pay", End: true})
	if err != nil || len(left.Objects) != 1 || left.Objects[0].Kind != kind || left.Objects[0].Deleted != (kind == "schedule" || kind == "webhook") {
		w.t.Errorf("ann leaves %+v, %v", left, err)
	}

	w.ok(nil, w.store(w.sam, kind, 1))
	w.ExpectCode("fleet_in_use", root.RemoveFleet(ctx, "pay"))
	w.ok(root.PurgeFleet(ctx, "pay"))
	if kind != "record_retention" {
		w.expectOwner(kind, "")
	}
}

func TestOffboardingFollowsTokensAndQuestions(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx, ci := w.t.Context(), w.mint(w.mint(w.ann, "deputy", api.RoleAdmin), "ci", api.RoleSubmitter)
		w.ok(ci.PutSchedule(ctx, api.Schedule{Name: "x", Cron: "@yearly", Task: w.spec("job")}))
		w.ok(w.Admin.PauseSchedule(ctx, api.ScheduleRef{Name: "x", FleetID: "pay"}))
		w.ExpectCode("schedule_protected", nodetest.Err(w.ann.ResumeSchedule(ctx, api.ScheduleRef{Name: "x"})))
		w.ok(w.apply(w.Admin, true, `{"kind":"prune_scope","fleets":["pay"]}`))
		w.expectOwner("schedule", "ci")
		a := sources["submission"](w, w.spec("job"))
		question := api.StepRequest{Name: "ok", Question: &api.Question{Text: "Ship?", To: "ann"}}
		a.save(question)
		w.ok(nil, w.Admin.RevokeToken(ctx, w.Task(a.TaskID).Provenance.TokenID))
		if doctor, _ := w.Admin.Doctor(ctx); !strings.Contains(fmt.Sprint(doctor), "ann (token)") {
			w.t.Errorf("doctor: %+v", doctor)
		}
		w.ok(w.Admin.Offboard(ctx, api.OffboardRequest{Name: "ann", FleetID: "pay", End: true, To: "sam"}))
		w.expectOwner("schedule", "")
		w.ExpectCode("token_refused", nodetest.Err(ci.Fleets(ctx)))
		w.ok(w.sam.Signal(ctx, a.TaskID, api.SignalRequest{Name: "ok"}))
		if replayed := a.save(question); replayed.By != "sam" {
			w.t.Errorf("got %+v", replayed)
		}
	})
}

func TestDisabledFleetStopsAndRemovedFleetStaysClosed(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx, s := w.t.Context(), w.spec("job")
		s.FleetID = "pay"
		id := w.submit(w.ann, s)
		w.ok(w.Admin.DisableFleet(ctx, "pay"))
		w.ok(w.apply(w.Admin, false, `{"kind":"fleet","fleet_id":"pay","closed":true,"pools":["gpu"]}`))
		w.ExpectCode("fleet_disabled", nodetest.Err(w.ann.Fleets(ctx)))
		w.ExpectCode("fleet_disabled", nodetest.Err(w.Admin.Submit(ctx, s)))
		if w.hold(w.pool, s).TaskID != "" {
			w.t.Error("a disabled fleet's task starts")
		}
		w.ok(w.Admin.EnableFleet(ctx, "pay"))
		w.hold(w.agent, s).enter()
		sources["hook"](w, w.spec("job")).settle("complete")
		w.ok(w.Admin.PurgeFleet(ctx, "pay"))
		w.Restore(node.RestoreConfig{Backup: w.Backup()})
		w.ExpectCode("task_not_found", nodetest.Err(w.Admin.Task(ctx, id, 0)))
		w.ExpectCode("fleet_closed", nodetest.Err(w.ClientIn("", "shared", api.RoleAgent).Submit(ctx, s)))
	})
}

func TestOmittedFieldIsNeverTheUnsafeValue(t *testing.T) {
	inTeam(t, func(w *team) {
		for _, object := range []string{`{"kind":"fleet","fleet_id":"pay","weight":2}`, `{"kind":"retention","fleet_id":"pay","keys_ms":60000}`} {
			w.ExpectCode("invalid_object", nodetest.Err(w.apply(w.Admin, false, object)))
		}
		w.ok(w.apply(w.Admin, false, `{"kind":"fleet","fleet_id":"pay","closed":false}`))
		w.ok(w.apply(w.Admin, false, `{"kind":"retention","fleet_id":"*","tasks_ms":60000}`))
		w.ExpectCode("managed_by_cluster", nodetest.Err(w.ann.SetRetention(w.t.Context(), api.Retention{FleetID: "pay", TasksMillis: 60000})))
	})
}

func TestSuccessorTakesOverWithoutAnOutage(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx, ci := w.t.Context(), w.mint(w.ann, "ci", api.RoleSubmitter)
		w.ok(ci.PutSchedule(ctx, api.Schedule{Name: "x", Cron: "@yearly", Task: w.spec("job")}))
		a := sources["submission"](w, w.spec("job"))
		a.save(api.StepRequest{Name: "ok", Question: &api.Question{Text: "Ship?", To: "ann"}})
		w.ok(nil, w.Admin.RevokeToken(ctx, w.Task(a.TaskID).Provenance.TokenID))
		for _, successor := range []string{"nobody", "ann", "trainers"} {
			w.ExpectCode("bad_parameter", nodetest.Err(w.sam.Offboard(ctx, api.OffboardRequest{Name: "ann", Successor: successor})))
		}
		w.ok(w.Admin.Offboard(ctx, api.OffboardRequest{Name: "ann", FleetID: "pay", Successor: "sam"}))
		if doctor := fmt.Sprint(w.Admin.Doctor(ctx)); strings.Contains(doctor, "offboarding") {
			w.t.Errorf("doctor still warns: %s", doctor)
		}
		w.ok(w.sam.Signal(ctx, a.TaskID, api.SignalRequest{Name: "ok"}))

		eve := w.ClientIn("pay", "eve", api.RoleAdmin)
		w.ok(eve.Offboard(ctx, api.OffboardRequest{Name: "sam", Successor: "eve"}))
		for _, former := range []string{"ann", "sam"} {
			w.ok(eve.Offboard(ctx, api.OffboardRequest{Name: former, End: true}))
		}
		w.expectOwner("schedule", "ci")
		if got := w.Task(w.submit(ci, w.spec("job"))).Provenance.Creators; !slices.Equal(got, []string{"ann"}) {
			w.t.Errorf("the token counts as %v, want its creator ann", got)
		}
		w.ok(w.Admin.Offboard(ctx, api.OffboardRequest{Name: "eve", FleetID: "pay", End: true}))
		w.expectOwner("schedule", "")
	})
}

//go:build integration

package clustertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestLinkCopiesATaskAndItsResult(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "k")
		s.Priority, s.SessionID, s.Context, s.AttemptTimeoutSeconds = "high", "visit", json.RawMessage(`{"till":2}`), 600
		s.Compliance = json.RawMessage(`{"data_classification":"pii"}`)
		began := time.Now()
		id := w.origin.Submit(s)
		l := w.work(w.plain)
		if string(l.Input) != `{"n":1}` || string(l.Context) != `{"till":2}` || l.IdempotencyKey != "k" || l.Priority != "high" || l.SessionID != "visit" || l.AttemptTimeoutSeconds != 600 {
			t.Errorf("the copy is %+v", l)
		}
		if class := w.receiver.Task(l.TaskID).Provenance.DataClass; class != "pii" {
			t.Errorf("the copy has the class %q", class)
		}
		if held := w.expectState(id, "running"); !held.AwaitsLink || held.LeaseExpires != nil {
			t.Errorf("the original is %+v", held)
		}
		w.complete(l, `{"total":3}`)
		if done := w.expectResult(id, `{"total":3}`); done.Attempts != 1 || time.Since(began) > time.Second {
			t.Errorf("it took %d attempts and %v", done.Attempts, time.Since(began))
		}
		w.expectDone()
	})
}

func TestLinkedTaskOutlastsAnOutage(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "k")
		s.RetryPolicy, s.LeaseSeconds, s.AttemptTimeoutSeconds = &api.RetryPolicy{MaxRetries: new(0)}, 20, 30
		s.Deadline = new(time.Now().Add(time.Minute))
		plain, effect := w.origin.Submit(s), w.origin.Submit(w.spec(w.effect, "e"))
		leases := []api.Lease{w.receiver.Lease("clerk"), w.receiver.Lease("clerk")}
		w.cut()
		for _, l := range leases {
			w.complete(l, `"done"`)
		}
		w.origin.RestartAll()
		w.hub.Advance(4 * time.Minute)
		before := commitsOf(w.hub) + commitsOf(w.site)
		w.hub.Advance(3 * time.Minute)
		if writes := commitsOf(w.hub) + commitsOf(w.site) - before; writes != 0 {
			t.Errorf("the outage caused %d log entries", writes)
		}
		w.expectState(plain, "running")
		w.expectState(effect, "running")
		w.check(w.stop())
		w.reconnect()
		w.start()
		for _, id := range []string{plain, effect} {
			if done := w.expectResult(id, `"done"`); done.Attempts != 1 {
				t.Errorf("it took %d attempts", done.Attempts)
			}
		}
		w.expectDone()
	})
}

func TestLinkedTaskEndsAsItsCopy(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		for _, action := range []string{w.plain, w.effect} {
			cancelled := w.origin.Submit(w.spec(action, "cancelled-"+action))
			w.check(nodetest.Err(w.receiver.Admin.Cancel(t.Context(), w.awaitCopy("cancelled-"+action).TaskID, "closed today")))
			if task := w.origin.AwaitState(cancelled, "cancelled"); !strings.Contains(task.LastError, "closed today") {
				t.Errorf("the error is %q", task.LastError)
			}

			s := w.spec(action, "late-"+action)
			s.Deadline = new(time.Now().Add(10 * time.Second))
			late := w.origin.Submit(s)
			w.origin.AwaitState(late, "timed_out")

			failed := w.origin.Submit(w.spec(action, "failed-"+action))
			w.receiver.Settle("clerk", w.work(action), api.Settlement{Verdict: api.VerdictFail, Error: "out of paper", NoRetry: true, NotDone: true})
			if task := w.origin.AwaitState(failed, "failed"); !strings.Contains(task.LastError, "out of paper") {
				t.Errorf("the error is %q", task.LastError)
			}

			for _, id := range []string{cancelled, late, failed} {
				w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
				l := w.work(action)
				if want := w.origin.Task(id).IdempotencyKey; l.IdempotencyKey != want {
					t.Errorf("the retry has the key %s, want %s", l.IdempotencyKey, want)
				}
				w.complete(l, `"again"`)
				w.expectResult(id, `"again"`)
			}
		}
		w.expectDone()
	})
}

func TestLinkCancelsACopy(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		for _, action := range []string{w.plain, w.effect} {
			id := w.origin.Submit(w.spec(action, action))
			copied := w.awaitCopy(action)
			w.hub.Advance(3 * time.Minute)
			began := time.Now()
			w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
			w.receiver.AwaitState(copied.TaskID, "cancelled")
			w.origin.AwaitState(id, "cancelled")
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("the cancellation took %v", took)
			}
		}
		w.expectDone()
	})
}

// The verifier runs at the origin here, and would see nothing.
func TestEffectCancelledInAnOutageWaitsForItsLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		submit := func(key string) string {
			s := w.spec(w.effect, key)
			s.Verify = json.RawMessage(`{"action":"ask"}`)
			return w.origin.Submit(s)
		}
		ran := submit("ran")
		l := w.work(w.effect)
		w.cut()
		neverArrived := submit("never-arrived")
		w.hub.Advance(time.Second) // the link has read the task, and is blocked by the outage
		w.expectState(neverArrived, "running")
		for _, id := range []string{ran, neverArrived} {
			w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		}
		w.complete(l, `"paid"`)
		w.hub.Advance(3 * time.Minute)
		for _, id := range []string{ran, neverArrived} {
			if task := w.expectState(id, "unknown"); task.VerifyTaskID != "" || !task.AwaitsLink {
				t.Errorf("the task is %+v", task)
			}
		}
		w.reconnect()
		w.expectResult(ran, `"paid"`)
		w.origin.AwaitState(neverArrived, "cancelled")
		w.expectDone()
	})
}

// A node grants a link's lease in one log entry, and delegates it in the next.
func TestEffectCancelledBeforeItsLeaseIsDelegated(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.check(w.stop())
		w.hub.Advance(time.Second)
		s := w.spec(w.effect, "e")
		s.Verify = json.RawMessage(`{"person":"*"}`)
		id := w.origin.Submit(s)
		w.origin.Lease(api.LinkAgentPrefix + shop)
		w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		w.expectState(id, "unknown")
		w.start()
		w.origin.AwaitState(id, "cancelled")
		w.expectDone()
	})
}

func TestCancelledCopyInDoubtIsReportedOnce(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		s := w.spec(w.effect, "e")
		s.Verify = json.RawMessage(`{"person":"*"}`)
		id := w.origin.Submit(s)
		w.work(w.effect)
		w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		w.hub.Advance(3 * time.Minute)
		before := w.expectState(id, "unknown").Checkpoint.Version
		w.hub.Advance(2 * time.Minute)
		if after := w.expectState(id, "unknown").Checkpoint.Version; after != before {
			t.Errorf("the link saved its mark %d more times", after-before)
		}
	})
}

func TestUnknownCopyIsVerifiedWhereItRan(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.effect, "e"))
		l := w.work(w.effect)
		w.cut()
		w.receiver.Settle("clerk", l, api.Settlement{Verdict: api.VerdictUnknown, Error: "no response"})
		w.complete(w.work(w.effect+".verify"), `{"happened":true,"result":"found"}`)
		w.reconnect()
		w.expectResult(id, `"found"`)
		w.expectDone()
	})
}

func TestCopyInDoubtIsResolvedAtTheHub(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		s := w.spec(w.effect, "e")
		s.Verify = json.RawMessage(`{"person":"*"}`)
		id := w.origin.Submit(s)
		doubtAndResolve := func(as string) {
			t.Helper()
			w.receiver.Settle("clerk", w.work(w.effect), api.Settlement{Verdict: api.VerdictUnknown, Error: "valve is silent"})
			if task := w.origin.AwaitState(id, "unknown"); !strings.Contains(task.LastError, "valve is silent") {
				t.Errorf("the error is %q", task.LastError)
			}
			w.check(nodetest.Err(w.origin.Admin.Resolve(t.Context(), id, api.Resolution{As: as, Evidence: "the meter"})))
		}
		doubtAndResolve("not-done")
		doubtAndResolve("completed")
		w.expectDone()
		if copied := w.awaitCopy("e"); copied.State != "completed" || copied.Attempts != 2 {
			t.Errorf("the copy is %s after %d attempts", copied.State, copied.Attempts)
		}
	})
}

func TestRollbackCrossesTheLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.effect, "e")
		s.Rollback = json.RawMessage(`{"action":"` + w.plain + `"}`)
		id := w.origin.Submit(s)
		effect := w.work(w.effect)
		w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		w.cut()
		w.check(nodetest.Err(w.origin.Admin.Rollback(t.Context(), id, "ann", "")))
		w.reconnect()
		w.hub.Advance(2 * time.Minute)
		verifier := w.work(w.effect + ".verify") // the rollback must wait for the outcome of the copy
		if more, err := w.receiver.Admin.Lease(t.Context(), api.LeaseRequest{AgentID: "clerk"}); err != nil || len(more.Tasks) > 0 {
			t.Fatalf("%+v overtook the effect %s: %v", more.Tasks, effect.TaskID, err)
		}
		w.complete(verifier, `true`)
		undo := w.work(w.plain)
		if !strings.Contains(string(undo.Context), `"idempotency_key":"e"`) {
			t.Errorf("the rollback's context is %s", undo.Context)
		}
		w.complete(undo, `null`)
		w.origin.AwaitState(id, "rolled_back")
		w.expectDone()
	})
}

func TestLinkCopiesDeclarations(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		declared := api.Declaration{Action: w.effect, Target: "*", Guarantee: "exactly_once", Verify: json.RawMessage(`{"action":"` + w.effect + `.verify"}`), Priority: "high"}
		w.check(nodetest.Err(w.receiver.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "clerk", Declarations: []api.Declaration{declared}})))
		w.hub.Advance(2 * time.Second)
		id := w.origin.Submit(api.TaskSpec{FleetID: w.fleet, Action: w.effect, Target: "it"})
		if task := w.origin.Task(id); task.Guarantee != "exactly_once" || task.Priority != "high" {
			t.Errorf("the task is %+v", task.TaskSpec)
		}
		if l := w.work(w.effect); l.Guarantee != "exactly_once" {
			t.Errorf("the copy is %+v", l)
		}
	})
}

func TestLinkWaivesOnlyTheSitesDefaultApproval(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		down, up := l.down(), l.up()
		local := down.spec(down.effect, "local")
		local.FleetID = ""
		l.site.AwaitState(l.site.Submit(local), "awaiting_approval")

		fleet, err := l.hub.Admin.Fleet(t.Context(), shop)
		l.check(err)
		fleet.AutoApprove = []string{"dose:*"}
		l.check(nodetest.Err(l.hub.Admin.PutFleet(t.Context(), fleet)))
		named := api.Declaration{Action: "dose", Target: "it", Approval: json.RawMessage(`{"approvers":1}`)}
		l.check(nodetest.Err(l.site.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "clerk", Declarations: []api.Declaration{named}})))
		for _, w := range []way{down, up} {
			id := w.origin.Submit(w.spec(w.effect, w.effect))
			copied := w.awaitCopy(w.effect)
			w.origin.Eventually("the original to show the wait", func() error {
				if progress := string(w.origin.Task(id).Progress); !strings.Contains(progress, copied.TaskID+" awaits approval") {
					return errors.New(progress)
				}
				return nil
			})
			w.check(nodetest.Err(w.receiver.Admin.Approve(t.Context(), copied.TaskID, api.Judgement{By: "ann"})))
			w.receiver.AwaitState(copied.TaskID, "ready")
		}
	})
}

func TestEffectThatTheHubDidNotKnowAsOneNeedsAnApproval(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		l.check(l.stop())
		var declared []api.Declaration
		for _, action := range []string{"count", "dose"} { // the hub auto-approves only dose
			l.hub.Submit(api.TaskSpec{FleetID: shop, Action: action, Target: "it", IdempotencyKey: action})
			declared = append(declared, api.Declaration{Action: action, Target: "it", Guarantee: "exactly_once", Verify: json.RawMessage(`{"person":"*"}`)})
		}
		l.check(nodetest.Err(l.site.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "clerk", Declarations: declared})))
		l.start()
		for key, want := range map[string]string{"count": "awaiting_approval", "dose": "ready"} {
			if copied := w.awaitCopy(key); copied.State != want {
				t.Errorf("the copy of %s is %s, want %s", key, copied.State, want)
			}
		}
	})
}

func TestReceiversRulesJudgeTheCopyButNotItsCarrier(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		const pack = "pack: strict\nversion: \"1\"\nrules:\n  - id: needs-n\n    trigger: {verbs: [\"*:*\"]}\n    validations: [{field: input.n, exists: true}]\n    message: every task needs n\n"
		w.check(nodetest.Err(w.receiver.Admin.PutPack(t.Context(), pack, "ann")))
		w.check(nodetest.Err(w.receiver.Admin.BindFleet(t.Context(), w.receiverFleet, []string{"strict@1"}, "ann")))
		greedy := nodetest.Manifest("clerk", 0, "*:*")
		greedy.FleetID, greedy.Dedicated = map[bool]string{true: "hq", false: api.DefaultFleet}[w.receiver == w.hub], true
		w.check(nodetest.Err(w.receiver.Admin.Register(t.Context(), greedy)))

		bad := w.spec(w.plain, "bad")
		bad.Input = json.RawMessage(`{}`)
		if task := w.origin.AwaitState(w.origin.Submit(bad), "failed"); !strings.Contains(task.LastError, "every task needs n") {
			t.Errorf("the error is %q", task.LastError)
		}
		good := w.origin.Submit(w.spec(w.plain, "good"))
		l := w.work(w.plain)
		w.check(w.stop())
		w.complete(l, `1`)
		if more, err := w.receiver.Admin.Lease(t.Context(), api.LeaseRequest{AgentID: "clerk", WaitSeconds: 2}); err != nil || len(more.Tasks) > 0 {
			t.Fatalf("a wildcard got %+v: %v", more.Tasks, err)
		}
		w.start()
		w.expectResult(good, `1`)
	})
}

func TestResultBringsItsDataClass(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.plain, "k"))
		l := w.work(w.plain)
		record := w.receiver.Submit(api.TaskSpec{FleetID: w.receiverFleet, Action: w.plain, Target: "record", Compliance: json.RawMessage(`{"data_classification":"phi"}`)})
		w.complete(w.work(w.plain), `"diagnosis"`)
		w.check(nodetest.Err(w.receiver.Admin.Task(api.WithCreator(t.Context(), l.TaskID), record, 0)))
		w.complete(l, `"diagnosis"`)
		if p := w.expectResult(id, `"diagnosis"`).Provenance; p == nil || !slices.Contains(p.Classes, "phi") {
			t.Errorf("the provenance is %+v", p)
		}
	})
}

func TestGateAtTheOriginGetsANewCopy(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "k")
		s.Gate = json.RawMessage(`{"expression":"result == 2"}`)
		id := w.origin.Submit(s)
		w.complete(w.work(w.plain), `1`)
		w.complete(w.work(w.plain), `2`)
		w.expectResult(id, `2`)
		w.expectDone()
	})
}

func TestCancelledCarrierIsReplaced(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		for _, action := range []string{w.plain, w.effect} {
			id := w.origin.Submit(w.spec(action, action))
			w.check(nodetest.Err(w.receiver.Admin.Cancel(t.Context(), w.awaitCopy(action).ParentTaskID, "")))
			w.hub.Advance(time.Minute)
			w.expectState(id, "running")
			w.complete(w.work(action), `1`)
			w.expectResult(id, `1`)
		}
		w.expectDone()
	})
}

func TestNoCarrierKeepsAResult(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		id := w.origin.Submit(w.spec(w.plain, "k"))
		l := w.work(w.plain)
		w.complete(l, `"personal"`)
		w.expectResult(id, `"personal"`)
		w.hub.Advance(time.Second)
		w.receiver.ExpectCode("task_not_found", nodetest.Err(w.receiver.Admin.Task(t.Context(), l.ParentTaskID, 0)))
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), l.TaskID, "on request")))
	})
}

func TestRetryOutlastsTheReceiversRetention(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	eachWay(t, func(t *testing.T, w way) {
		w.check(nodetest.Err(w.receiver.Admin.SetRetention(t.Context(), api.Retention{FleetID: w.receiverFleet, TasksMillis: 60_000, KeysMillis: 60_000, DeadLettersMillis: new(int64(120_000))})))
		for _, action := range []string{w.plain, w.effect} {
			id := w.origin.Submit(w.spec(action, action))
			first := w.work(action)
			w.receiver.Settle("clerk", first, api.Settlement{Verdict: api.VerdictFail, Error: "out of paper", NoRetry: true, NotDone: true})
			w.origin.AwaitState(id, "failed")
			w.hub.Advance(100 * time.Second)
			w.receiver.AwaitState(first.TaskID, "failed") // it is kept like a dead letter
			w.receiver.Eventually("the copy to be deleted", func() error {
				if _, err := w.receiver.Admin.Task(t.Context(), first.TaskID, 0); err == nil {
					return errors.New("it exists")
				}
				return nil
			})
			w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
			w.complete(w.work(action), `1`)
			w.expectResult(id, `1`)
		}
	})
}

// The original's workflow may have rolled back, or repeated the work under another key.
func TestFailedCopyIsRetriedOnlyThroughItsOriginal(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "k")
		s.Rollback = json.RawMessage(`{"action":"undo"}`)
		id := w.origin.Submit(s)
		l := w.work(w.plain)
		w.receiver.Settle("clerk", l, api.Settlement{Verdict: api.VerdictFail, Error: "out of paper", NoRetry: true})
		if !w.origin.AwaitState(id, "failed").DeadLetter || !w.receiver.Task(l.TaskID).DeadLetter {
			t.Error("want a dead letter in both clusters")
		}
		w.hub.Advance(time.Second)
		err := nodetest.Err(w.receiver.Admin.Retry(t.Context(), l.TaskID))
		if nodetest.Code(err) != "failure_handled" || !strings.Contains(err.Error(), "retry the original") {
			t.Errorf("got %v, want the advice to retry the original", err)
		}
	})
}

func TestCopyOutlastsAnOutageOfItsService(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		id := w.origin.Submit(w.spec(w.plain, "k"))
		for range 7 {
			w.receiver.Settle("clerk", w.work(w.plain), api.Settlement{Verdict: api.VerdictFail, Error: "503", Outage: true})
		}
		w.complete(w.work(w.plain), `1`)
		w.expectResult(id, `1`)
	})
}

func TestResolutionAppliesToOneAttemptOfTheCopy(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		s := w.spec(w.effect, "e")
		s.Verify = json.RawMessage(`{"person":"*"}`)
		id := w.origin.Submit(s)
		doubt, notDone := api.Settlement{Verdict: api.VerdictUnknown, Error: "silence"}, api.Resolution{As: "not-done", Evidence: "the meter"}
		first := w.work(w.effect)
		w.receiver.Settle("clerk", first, doubt)
		w.origin.AwaitState(id, "unknown")
		w.check(w.stop())
		w.check(nodetest.Err(w.origin.Admin.Resolve(t.Context(), id, notDone)))
		w.check(nodetest.Err(w.receiver.Admin.Resolve(t.Context(), first.TaskID, notDone)))
		w.receiver.Settle("clerk", w.work(w.effect), doubt)
		w.start()
		w.hub.Advance(time.Minute)
		w.expectState(id, "unknown")
		if copied := w.awaitCopy("e"); copied.State != "unknown" {
			t.Errorf("the copy is %s", copied.State)
		}
	})
}

func TestOriginVerifiesOnlyAfterTheCopysWorkerCanNoLongerAct(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.effect, "e")
		s.Verify = json.RawMessage(`{"action":"ask"}`)
		id := w.origin.Submit(s)
		w.work(w.effect)
		w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		w.hub.Advance(50 * time.Second)
		if task := w.origin.Task(id); task.VerifyTaskID != "" {
			t.Fatal("the verifier started while the worker had its lease")
		}
		w.hub.Advance(90 * time.Second)
		if task := w.origin.Task(id); task.VerifyTaskID == "" {
			t.Error("the verifier has not started")
		}
	})
}

func TestPoolsDeclarationAppliesToAnUpload(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		named := api.Declaration{Action: "store", Target: "*", Approval: json.RawMessage(`{"approvers":1}`)}
		l.check(nodetest.Err(l.hub.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "clerk", Declarations: []api.Declaration{named}})))
		l.site.Submit(w.spec(w.plain, "k"))
		if copied := w.awaitCopy("k"); copied.State != "awaiting_approval" {
			t.Errorf("the copy is %s", copied.State)
		}
	})
}

func TestManyLargeResultsCrossTheLink(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		result := `"` + strings.Repeat("x", 200<<10) + `"`
		var ids []string
		var leases []api.Lease
		for i := range 16 {
			ids = append(ids, w.origin.Submit(w.spec(w.effect, fmt.Sprint("e", i))))
			leases = append(leases, w.work(w.effect))
		}
		w.check(w.stop())
		for i, id := range ids {
			w.complete(leases[i], result)
			w.check(nodetest.Err(w.origin.Admin.Cancel(t.Context(), id, "")))
		}
		w.start()
		for _, id := range ids {
			w.expectResult(id, result)
		}
	})
}

// drain completes the receiver's tasks with their inputs until it has seen count different keys, each once.
func (w way) drain(count int) {
	w.t.Helper()
	seen := map[string]bool{}
	w.receiver.Eventually(fmt.Sprint(count, " copies"), func() error {
		got, err := w.receiver.Admin.Lease(w.t.Context(), api.LeaseRequest{AgentID: "clerk", Max: 500})
		w.check(err)
		var list []api.Settlement
		for _, l := range got.Tasks {
			if seen[l.IdempotencyKey] {
				w.t.Fatalf("%s ran twice", l.IdempotencyKey)
			}
			seen[l.IdempotencyKey] = true
			list = append(list, api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete, Result: l.Input})
		}
		if len(list) > 0 {
			w.check(nodetest.Err(w.receiver.Admin.Settle(w.t.Context(), "clerk", list)))
		}
		if len(seen) < count {
			return fmt.Errorf("got %d", len(seen))
		}
		return nil
	})
}

func (w way) count(states ...string) int {
	w.t.Helper()
	got, err := w.origin.Admin.CountTasks(w.t.Context(), api.TaskCountRequest{TaskFilter: api.TaskFilter{Action: w.plain, States: states}})
	w.check(err)
	return got.Count
}

func (w way) awaitCount(want int, state string) {
	w.t.Helper()
	w.origin.Eventually(fmt.Sprint(want, " tasks to be ", state), func() error {
		if got := w.count(state); got != want {
			return fmt.Errorf("got %d", got)
		}
		return nil
	})
}

func TestLinkHoldsALimitedNumberOfTasks(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		w.origin.Nodes[0].MustSubmitMany(api.MaxLinkHeld+50, w.spec(w.plain, ""))
		w.awaitCount(api.MaxLinkHeld, "running")
		w.hub.Advance(10 * time.Second)
		if waiting := w.count("ready"); waiting != 50 {
			t.Errorf("%d tasks wait, want 50", waiting)
		}

		down := l.down()
		id := down.origin.Submit(down.spec(down.plain, "k"))
		down.complete(down.work(down.plain), `1`)
		down.expectResult(id, `1`)

		w.drain(api.MaxLinkHeld + 50)
		w.awaitCount(api.MaxLinkHeld+50, "completed")
	})
}

func TestFullReceiverSlowsTheSender(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		fleet, _ := w.receiver.Admin.Fleet(t.Context(), w.receiverFleet) // the site has no record
		fleet.FleetID, fleet.Quota = w.receiverFleet, api.FleetQuota{MaxWaitingTasks: 10}
		w.check(nodetest.Err(w.receiver.Admin.PutFleet(t.Context(), fleet)))
		w.origin.Nodes[0].MustSubmitMany(150, w.spec(w.plain, ""))
		w.hub.Advance(30 * time.Second)
		if w.count("ready") == 0 {
			t.Error("the link has taken every task")
		}
		w.drain(150)
		w.awaitCount(150, "completed")
		w.expectDone()
	})
}

func TestLargePayloadsCrossTheLink(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.plain, "")
		s.Input = json.RawMessage(`"` + strings.Repeat("x", api.LinkBatchBytes*2/3) + `"`)
		w.check(w.stop())
		ids := w.origin.Nodes[0].MustSubmitMany(6, s)
		w.start()
		w.drain(len(ids))
		for _, id := range ids {
			w.expectResult(id, string(s.Input))
		}
	})
}

func TestIdleLinkSendsLittle(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		const period, day = 10 * time.Minute, 24 * time.Hour
		l.hub.Advance(3 * time.Minute)
		sent := func() int { return l.uplink.Sent() + l.hub.Nodes[0].Host.Sent() }
		before, written := sent(), commitsOf(l.hub)+commitsOf(l.site)
		l.hub.Advance(period)
		perDay := (sent() - before) * int(day/period)
		t.Logf("%d bytes a day", perDay)
		if perDay == 0 || perDay > 2e6 { // packet headers and TCP keepalives need the rest of 5 MB
			t.Errorf("an idle link sends %d bytes a day", perDay)
		}
		if writes := commitsOf(l.hub) + commitsOf(l.site) - written; writes != 0 {
			t.Errorf("an idle link caused %d log entries", writes)
		}
	})
}

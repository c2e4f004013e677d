//go:build integration

package clustertest_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func taskKeyOf(token string, l api.Lease) string {
	return fmt.Sprintf("%s~%s~%d", token, l.TaskID, l.Epoch)
}

// keyCluster is a cluster whose agent b1 calls a model through the last node.
type keyCluster struct{ metered }

func runKeyCluster(t *testing.T, test func(*testing.T, keyCluster)) {
	origin := func(w http.ResponseWriter, r *http.Request) {
		if request, _ := httputil.DumpRequest(r, false); strings.Contains(string(request), "qrt_") {
			t.Errorf("the origin has received a key: %s", request)
		}
		faultyProvider(w, r)
	}
	runMeteredWith(t, nodetest.Options{Nodes: 3, Shards: 4, Secure: true, Latency: time.Millisecond}, origin, func(t *testing.T, m metered) { test(t, keyCluster{m}) })
}

func (k keyCluster) start(node int, spec api.TaskSpec) api.Lease {
	spec.Action = "do"
	spec.Target = "it"
	spec.LeaseSeconds = 3600
	k.Submit(spec)
	l := k.Nodes[node].MustLease("b1")
	k.ExpectCode("", nodetest.Err(k.Nodes[node].Start(k.T().Context(), l.TaskID, api.Claim{AgentID: "b1", Epoch: l.Epoch})))
	return l
}

func (k keyCluster) key(l api.Lease) string { return taskKeyOf(k.token, l) }

func (k keyCluster) call(key string, header ...string) (int, string) {
	return k.Nodes[2].Fetch("POST", "/v1/proxy/models/v1/messages?key="+key, "", `{"model":"m","max_tokens":100}`, append(header, "X-Api-Key", key)...)
}

func (k keyCluster) expect(status int, key string, header ...string) {
	k.T().Helper()
	if got, body := k.call(key, header...); got != status {
		k.T().Errorf("key TOKEN%s with %q: got %d %s, want %d", strings.TrimPrefix(key, k.token), header, got, body, status)
	}
}

// expectCalls checks the cost report. The task "" has the calls of no task.
func (k keyCluster) expectCalls(want map[string]uint64) {
	k.T().Helper()
	var total uint64
	for _, calls := range want {
		total += calls
	}
	got := map[string]uint64{}
	for _, row := range awaitCosts(k.Cluster, api.CostFilter{By: "task"}, total).Costs {
		got[row.TaskID] = row.Calls
	}
	if !maps.Equal(got, want) {
		k.T().Errorf("the calls by task are %v, want %v", got, want)
	}
}

func (k keyCluster) limitTasks(money float64) {
	k.ExpectCode("", nodetest.Err(k.Admin.PutBudget(k.T().Context(), api.Budget{Name: "each", TaskMoney: money})))
}

func TestTaskKeyOfARevokedLeaseSpendsNothing(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		expectAll := func(status int, l api.Lease) {
			t.Helper()
			k.expect(status, k.key(l))
			k.expect(status, k.key(l)+"~r")
			k.expect(status, k.token, "X-Quorate-Task", l.TaskID)
		}
		cancelled := k.start(0, api.TaskSpec{})
		expectAll(http.StatusOK, cancelled)
		k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), cancelled.TaskID, "")))
		expectAll(http.StatusForbidden, cancelled)

		k.limitTasks(5)
		other := k.start(0, api.TaskSpec{})
		expectAll(http.StatusForbidden, cancelled)
		overdue := k.start(0, api.TaskSpec{AttemptTimeoutSeconds: 1})
		k.Advance(3 * time.Second)
		expectAll(http.StatusForbidden, overdue)
		retried := k.Nodes[0].MustLease("b1")
		k.expect(http.StatusOK, k.key(retried))
		k.expect(http.StatusForbidden, k.key(overdue))
		k.expect(http.StatusForbidden, k.key(overdue)+"~r", "X-Quorate-Task", overdue.TaskID)
		expectAll(http.StatusOK, other)
		k.expectCalls(map[string]uint64{cancelled.TaskID: 3, retried.TaskID: 1, other.TaskID: 3})
	})
}

func TestTaskKeyOfACachedClientServesLaterTasks(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		k.put(api.NewCredential{While: api.WhileTask})
		first := k.start(0, api.TaskSpec{})
		cached := k.key(first) + "~r"
		second := k.start(0, api.TaskSpec{})
		k.expect(http.StatusOK, cached, "X-Quorate-Task", second.TaskID)
		k.expect(http.StatusOK, k.key(first), "X-Quorate-Task", second.TaskID)

		k.Nodes[0].MustSettle("b1", first, api.VerdictRelease)
		k.AwaitState(first.TaskID, "ready")
		k.expect(http.StatusForbidden, k.key(first))
		k.expect(http.StatusOK, cached, "X-Quorate-Task", first.TaskID)
		retried := k.Nodes[0].MustLease("b1")
		k.expect(http.StatusOK, cached, "X-Quorate-Task", first.TaskID)
		k.Nodes[0].MustSettle("b1", retried, api.VerdictComplete)
		k.expect(http.StatusForbidden, k.key(retried))
		k.expect(http.StatusOK, cached)
		k.expect(http.StatusOK, k.token, "X-Quorate-Task", first.TaskID)
		k.expectCalls(map[string]uint64{first.TaskID: 2, second.TaskID: 4})
		k.ExpectCode("", nodetest.Err(k.Nodes[0].ClientWith(cached).Register(t.Context(), nodetest.Manifest("b2", 0, "other:work"))))

		k.put(api.NewCredential{While: api.WhileRegistered})
		k.Nodes[0].MustSettle("b1", second, api.VerdictComplete)
		k.expect(http.StatusForbidden, cached)
	})
}

func TestTaskKeysSeparateConcurrentTasks(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		if advice := k.put(api.NewCredential{DataClasses: []string{"internal"}}).Advice; !strings.Contains(advice, "--while lease") {
			t.Errorf("the advice is %q, want --while lease", advice)
		}
		k.limitTasks(5)
		personal := k.start(0, api.TaskSpec{Compliance: []byte(`{"data_classification":"personal"}`)})
		var held []api.Lease
		for i := range 12 {
			held = append(held, k.start(i%3, api.TaskSpec{Compliance: []byte(`{"data_classification":"internal"}`)}))
		}
		want := map[string]uint64{}
		for _, l := range slices.Concat(held, slices.Repeat(held[:1], 8)) {
			k.expect(http.StatusOK, k.key(l))
			want[l.TaskID]++
		}
		k.expect(http.StatusForbidden, k.key(personal))
		k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), personal.TaskID, "")))
		k.expect(http.StatusForbidden, k.key(personal)+"~r")
		k.expectCalls(want)
	})
}

func TestTaskKeyGrantsNothingByItself(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		l := k.start(0, api.TaskSpec{})
		k.expect(http.StatusOK, k.key(l))
		other := k.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, Agents: []string{"other"}})
		k.expect(http.StatusForbidden, taskKeyOf(other, l))
		k.expect(http.StatusForbidden, taskKeyOf(other, l)+"~r")
		k.expect(http.StatusForbidden, k.key(l)+"0")
		k.expect(http.StatusForbidden, k.token+"~nonsense~1")
		for _, suffix := range []string{"~", "~~1", "~" + l.TaskID, "~" + l.TaskID + "~0", "~" + l.TaskID + "~x", "~" + l.TaskID + "~1~x"} {
			k.expect(http.StatusUnauthorized, k.token+suffix)
		}
		k.put(api.NewCredential{Agents: []string{"b2"}})
		k.expect(http.StatusForbidden, k.key(l))
		k.put(api.NewCredential{Agents: []string{"b1"}, FleetID: "other"})
		k.expect(http.StatusForbidden, k.key(l))
	})
}

func TestTaskKeyFollowsItsLeaseToAnotherNode(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		for shard := range uint32(5) {
			k.TransferLeader(shard, k.Nodes[0])
		}
		var held []api.Lease
		for range 4 {
			held = append(held, k.start(0, api.TaskSpec{}))
		}
		k.Nodes[0].Kill()
		want := map[string]uint64{}
		for _, l := range held {
			switch status, body := k.call(k.key(l)); status {
			case http.StatusOK:
				want[l.TaskID]++
			case http.StatusServiceUnavailable:
			default:
				t.Errorf("before the renewal: got %d %s, want success or a retryable error", status, body)
			}
			k.ExpectCode("", nodetest.Err(k.Nodes[1].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "b1", Epoch: l.Epoch})))
			k.expect(http.StatusOK, k.key(l))
			want[l.TaskID]++
		}
		k.expectCalls(want)
	})
}

func TestTaskKeyCostsOneRoundTrip(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		l := k.start(0, api.TaskSpec{})
		shard := k.ShardOf(l.TaskID)
		timeWithLeader := func(node int) (took time.Duration) {
			k.Eventually("a call before the balancer moves the leadership back", func() error {
				k.TransferLeader(shard, k.Nodes[node])
				k.Advance(1100 * time.Millisecond) // the last confirmation expires
				k.expect(http.StatusOK, k.key(l))  // confirms the lease for a second
				took = k.timeCall(k.key(l))
				if leader := k.Leader(shard); leader != k.Nodes[node] {
					return fmt.Errorf("%s leads the shard", leader.ID)
				}
				return nil
			})
			return took
		}
		local, remote := timeWithLeader(2), timeWithLeader(1)
		k.Nodes[0].MustSettle("b1", l, api.VerdictComplete)
		k.expect(http.StatusOK, k.token)
		if base := k.timeCall(k.token); local > base || remote > base+2*time.Millisecond {
			t.Errorf("a call takes %v at the shard's leader and %v elsewhere, want %v and one round trip more", local, remote, base)
		}
	})
}

func TestUnnamedCallIsChargedOnlyToASoleTask(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		root := k.start(0, api.TaskSpec{})
		k.expect(http.StatusOK, k.token)
		for node := range 2 {
			other := k.start(node, api.TaskSpec{})
			k.expect(http.StatusOK, k.token)
			k.Nodes[node].MustSettle("b1", other, api.VerdictComplete)
		}
		k.expectCalls(map[string]uint64{root.TaskID: 1, "": 2})

		k.limitTasks(0.009) // two calls
		k.start(0, api.TaskSpec{ParentTaskID: root.TaskID})
		k.expect(http.StatusOK, k.token)
		k.expectCalls(map[string]uint64{root.TaskID: 1, "": 3})
		k.call(k.token)
		k.expect(http.StatusTooManyRequests, k.token)
	})
}

// Any call may take a few round trips to the majority: the node confirms a lease once a second, and returns an unused
// concurrency slot twice a second. The fastest of several calls needs no such round trip.
func TestUnnamedCallDoesNotWaitForOtherNodes(t *testing.T) {
	const (
		calls    = 5
		maxTime  = 100 * time.Millisecond // a request to a silent node takes 250 ms
		maxAdded = 2 * time.Millisecond   // the proxy's payerWait
	)
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		for shard := range uint32(5) {
			k.TransferLeader(shard, k.Nodes[2])
		}
		k.ExpectCode("", nodetest.Err(k.Admin.PutBudget(t.Context(), api.Budget{Name: "serial", Open: 1})))
		l := k.start(2, api.TaskSpec{})
		limit := slices.Min(k.timeCalls(calls, k.key(l))) + maxAdded
		k.Partition(k.Nodes[1])
		for _, state := range []string{"silent", "down"} {
			if took := k.timeCalls(calls, k.token); slices.Min(took) > limit || slices.Max(took) > maxTime {
				t.Errorf("with a node %s, calls take %v, want the fastest within %v and all within %v", state, took, limit, maxTime)
			}
			k.Advance(15 * time.Second)
		}
		k.expectCalls(map[string]uint64{l.TaskID: 3 * calls})
	})
}

// timeCalls makes successive calls, and returns their durations.
func (k keyCluster) timeCalls(count int, key string) (took []time.Duration) {
	for range count {
		took = append(took, k.timeCall(key))
	}
	return took
}

func (k keyCluster) timeCall(key string) time.Duration {
	began := time.Now()
	k.expect(http.StatusOK, key)
	return time.Since(began)
}

func TestTaskKeyOfACachedClientOutlastsATimeout(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		other := k.start(0, api.TaskSpec{})
		overdue := k.start(0, api.TaskSpec{AttemptTimeoutSeconds: 1})
		k.Advance(3 * time.Second)
		k.Nodes[0].MustSettle("b1", k.Nodes[0].MustLease("b1"), api.VerdictComplete)
		k.expect(http.StatusOK, k.key(overdue)+"~r")
		k.expect(http.StatusOK, k.token, "X-Quorate-Task", overdue.TaskID)

		late := k.start(0, api.TaskSpec{Deadline: new(time.Now().Add(time.Second))})
		k.AwaitState(late.TaskID, "timed_out")
		k.expect(http.StatusForbidden, k.key(late)+"~r")
		report := api.Settlement{TaskID: late.TaskID, Epoch: late.Epoch, Verdict: api.VerdictFail}
		k.ExpectCode("", nodetest.Err(k.Nodes[0].Settle(t.Context(), "b1", []api.Settlement{report})))
		k.expect(http.StatusOK, k.key(late)+"~r")
		k.expect(http.StatusForbidden, k.key(late))
		k.expectCalls(map[string]uint64{other.TaskID: 3})
	})
}

func TestWhileLeaseRefusesUnnamedCalls(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		expectAdvice := func(want bool, update api.NewCredential) {
			t.Helper()
			advice := k.put(update).Advice
			report, err := k.Admin.Doctor(t.Context())
			doctor := slices.ContainsFunc(report.Checks, func(c api.DoctorCheck) bool { return strings.Contains(c.Hint, "--while lease") })
			if err != nil || doctor != want || strings.Contains(advice, "--while lease") != want {
				t.Errorf("got advice %q, from doctor %t, error %v; want advice: %t", advice, doctor, err, want)
			}
		}
		expectAdvice(false, api.NewCredential{})
		k.limitTasks(5)
		expectAdvice(true, api.NewCredential{})
		expectAdvice(false, api.NewCredential{While: api.WhileLease})
		k.put(api.NewCredential{Secret: upstreamSecret})
		k.RestartAll()

		done := k.start(0, api.TaskSpec{})
		k.Nodes[0].MustSettle("b1", done, api.VerdictComplete)
		l := k.start(0, api.TaskSpec{})
		k.expect(http.StatusForbidden, k.token)
		k.expect(http.StatusForbidden, k.key(done)+"~r")
		k.expect(http.StatusForbidden, k.token, "X-Quorate-Task", done.TaskID)
		k.expect(http.StatusOK, k.key(l))
		k.expect(http.StatusOK, k.token, "X-Quorate-Task", l.TaskID)
	})
}

func TestWhileLeaseAndItsSiblingSettingsAreValidated(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format6 }}
	runMeteredWith(t, o, http.NotFound, func(t *testing.T, m metered) {
		masking := func(names ...string) api.NewCredential {
			return api.NewCredential{MCP: true, MaskedArguments: names}
		}
		for code, updates := range map[string][]api.NewCredential{
			"upgrade_not_finished": {{While: api.WhileLease}, {ResultClass: "personal"}, masking("pin")},
			"invalid_credential": {{While: "leased"}, {ResultClass: "a,b"}, {MaskedArguments: []string{"pin"}},
				masking(""), masking("pin*"), masking(slices.Repeat([]string{"pin"}, 65)...)},
		} {
			for _, update := range updates {
				update.Name = "new"
				update.Origin = "https://example.org"
				update.Header = "X-Key: @-"
				update.Secret = upstreamSecret
				update.Allow = []string{"* /**"}
				m.ExpectCode(code, nodetest.Err(m.Admin.PutCredential(t.Context(), update)))
			}
		}
	})
}

func TestTaskKeysSeparateToolCalls(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", While: api.WhileLease}))
		expect := func(l api.Lease, tool, arguments, want string) string {
			t.Helper()
			request := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":%s}}`, tool, arguments)
			_, body := m.Nodes[1].Fetch("POST", "/v1/proxy/crm/mcp", taskKeyOf(m.token, l), request, "Accept", "application/json, text/event-stream")
			if !strings.Contains(body, want) {
				t.Fatalf("%s: got %s, want %q", tool, body, want)
			}
			return body
		}
		session := m.connect(0, nil) // without a task
		m.ok(session.ListTools(t.Context(), nil))
		first, second := m.hold(0, ""), m.hold(0, "")
		m.expect(session, "search", `{}`, "error: ", "task key")

		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "other"}))
		m.ok(m.Admin.PauseTasks(t.Context(), api.Pause{FleetID: "other"}))
		expect(first, "search", `{"to":"ann@example.org"}`, "ran search")
		expect(second, "send", `{"to":"bob@example.org"}`, "ran send")

		request := taskToApprove.FindStringSubmatch(expect(second, "refund", `{"amount":500}`, "quorate task approve"))[1]
		third := m.hold(2, "")
		m.approve(request)
		expect(third, "refund", `{"amount":500}`, "quorate task approve")
		expect(second, "refund", `{"amount":500}`, "ran refund")

		erased, kept := m.awaitActions("search", "completed")[0], m.awaitActions("send", "completed")[0]
		m.Nodes[0].MustSettle("b1", first, api.VerdictComplete)
		expect(first, "search", `{}`, "credential_not_yours")
		m.ok(m.Admin.Erase(t.Context(), first.TaskID, "request 7"))
		if got := string(m.Task(erased.TaskID).Input) + string(m.Task(kept.TaskID).Input); strings.Contains(got, "ann@") || !strings.Contains(got, "bob@") {
			t.Errorf("the stored arguments are %s, want only those of the task that was not erased", got)
		}
	})
}

func TestTaskKeyOfACancelledTaskIsRefusedAfterAPurge(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		cancelled, completed := k.start(2, api.TaskSpec{}), k.start(2, api.TaskSpec{})
		other := k.start(2, api.TaskSpec{})
		k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), cancelled.TaskID, "")))
		k.Nodes[2].MustSettle("b1", completed, api.VerdictComplete)
		purged, err := k.Admin.Bulk(t.Context(), api.TaskFilter{}, api.BulkRequest{Verb: api.BulkPurge, All: true}, nil)
		if err != nil || purged.Done != 2 {
			t.Fatalf("the purge returned %+v, %v; want two purged tasks", purged, err)
		}
		k.expect(http.StatusForbidden, k.key(cancelled)+"~r")
		k.expect(http.StatusForbidden, k.token, "X-Quorate-Task", cancelled.TaskID)
		k.expect(http.StatusOK, k.key(completed)+"~r")
		k.expectCalls(map[string]uint64{other.TaskID: 1})
	})
}

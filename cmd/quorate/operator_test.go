package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// cannedNode serves fixed responses by path, and returns its URL. Any other request fails the test.
func cannedNode(t *testing.T, responses map[string]any) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, ok := responses[r.URL.Path]
		if !ok {
			t.Errorf("unexpected request %s %s", r.Method, r.URL)
		}
		if e, ok := response.(*api.Error); ok {
			w.WriteHeader(e.Status)
		}
		_ = json.NewEncoder(w).Encode(response) // the client cancels the probes that it no longer needs
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// viewFrom returns a node's view of the nodes n1, n2 and so on. Each letter of states is a (alive) or u (unreachable).
func viewFrom(node, leader, states string) api.Cluster {
	v := api.Cluster{NodeID: node, Phase: "member", Shards: []api.ShardStatus{{Leader: leader}}}
	for i, letter := range states {
		state := map[rune]string{'a': "alive", 'u': "unreachable"}[letter]
		v.Nodes = append(v.Nodes, api.NodeStatus{NodeID: "n" + string(rune('1'+i)), State: state, Role: "member"})
	}
	return v
}

func expectCommand(t *testing.T, line string, code int, pattern string) {
	t.Helper()
	var out, errs strings.Builder
	got := run(strings.Fields(line), strings.NewReader(""), &out, &errs)
	if text := out.String() + errs.String(); got != code || !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("%s: exit %d, want %d and %q in:\n%s", line, got, code, pattern, text)
	}
}

func TestCommandsAvoidCutOffNode(t *testing.T) {
	t.Parallel()
	report := func(status string) api.Doctor {
		return api.Doctor{Healthy: status == "warn", Checks: []api.DoctorCheck{{Layer: 2, Name: api.CheckPeers, Status: status, Detail: "not reachable"}}}
	}
	noLeader := api.Errorf(503, 5, "no_leader", api.RetryLater, "no leader")
	cutOff := cannedNode(t, map[string]any{"/readyz": noLeader, "/v1/cluster": viewFrom("n1", "", "auu"), "/v1/doctor": report("fail")})
	healthy := cannedNode(t, map[string]any{"/readyz": nil, "/v1/cluster": viewFrom("n2", "n2", "uaa"), "/v1/doctor": report("warn"),
		"/v1/nodes": api.NodeList{Nodes: []api.ClusterNode{{NodeID: "n3"}}}})
	for _, addresses := range []string{cutOff + "," + healthy, healthy + "," + cutOff} {
		expectCommand(t, "status --api "+addresses, exitDone, `(?s)^cluster.*answered by n2.*n1 is running, but cut off`)
		expectCommand(t, "doctor --api "+addresses, exitMissing, `n1 is running, but cut off`)
		expectCommand(t, "node list --api "+addresses, exitDone, `n3`)
	}
	expectCommand(t, "doctor --api "+healthy+","+healthy, exitMissing, `not reachable`)
	expectCommand(t, "doctor --api "+cutOff+","+cutOff, exitRefused, `broken layer`)
}

func TestRemovalWarning(t *testing.T) {
	for _, c := range []struct {
		states string
		factor int
		node   string
		warns  bool
	}{
		{"aaa", 3, "n1", true},
		{"uaa", 3, "n1", true},
		{"aaa", 3, "n9", false},
		{"aa", 3, "n1", false},
		{"aaaa", 3, "n1", false},
		{"uaaa", 3, "n1", false},
		{"uaaa", 3, "n2", true},
		{"aaaaa", 5, "n1", false},
		{"uaaaa", 5, "n2", true},
	} {
		v := viewFrom("n2", "n2", c.states)
		v.Replication = &api.ReplicationStatus{Factor: c.factor}
		if got := removalWarning(&v, c.node); (got != "") != c.warns {
			t.Errorf("%+v: the warning is %q", c, got)
		}
	}
}

func TestAgentListMeasuresLoad(t *testing.T) {
	t.Parallel()
	var agents api.AgentPage
	var held api.TaskPage
	for _, a := range []api.Agent{
		{Manifest: api.Manifest{AgentID: "full", Metadata: []byte(`{"slots":1}`)}},
		{Manifest: api.Manifest{AgentID: "limited", MaxTasks: 4}},
		{Manifest: api.Manifest{AgentID: "older"}},
		{Manifest: api.Manifest{AgentID: "reports", MaxTasks: 2}, Load: 0.3},
	} {
		agents.Agents = append(agents.Agents, a)
		held.Tasks = append(held.Tasks, api.Task{AgentID: a.AgentID}, api.Task{AgentID: a.AgentID})
	}
	url := cannedNode(t, map[string]any{"/v1/agents": agents, "/v1/tasks": held})
	expectCommand(t, "agent list --api "+url, exitDone, `full .* 1\.00 .*\nlimited .* 0\.50 .*\nolder .* 2/\? .*\nreports .* 0\.30 `)
}

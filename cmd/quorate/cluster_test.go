package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// TestHealthExitCodes checks the exit codes for an unformed cluster, a leaderless shard, a broken
// layer, dead letters and a missing node.
func TestHealthExitCodes(t *testing.T) {
	if testing.Short() {
		t.Skip("waits several seconds for real timeouts")
	}
	t.Parallel()
	for _, c := range []struct {
		command string
		answer  any
		code    int
		first   string // prefix of the output
	}{
		{"status", api.Cluster{Cluster: "q", Shards: []api.ShardStatus{{Leader: "n1"}, {Shard: 1, Leader: "n2"}}}, exitDone, "cluster q"},
		{"status", api.Cluster{Cluster: "q", Shards: []api.ShardStatus{{Leader: "n1"}, {Shard: 1}, {Shard: 2}}}, exitRefused, "NO QUORUM for shard 1, 2"},
		{"status", api.Cluster{Cluster: "q", Phase: "forming", Waiting: "one of three nodes is here"}, exitRefused, "cluster q"},
		{"status", api.Cluster{Cluster: "q", Phase: "member", Shards: []api.ShardStatus{{Leader: "n1"}}}, exitDone, "cluster q"},
		{"doctor", api.Doctor{Healthy: true, Checks: []api.DoctorCheck{{Layer: 5, Name: "disks", Status: "warn"}}}, exitDone, "L5"},
		{"doctor", api.Doctor{Healthy: true, Checks: []api.DoctorCheck{{Layer: 2, Name: api.CheckPeers, Status: "warn"}}}, exitMissing, "L2"},
		{"doctor", api.Doctor{Healthy: true, Checks: []api.DoctorCheck{{Layer: 2, Name: api.CheckPeers, Status: "warn"}, {Layer: 5, Name: api.CheckDeadLetters, Status: "warn"}}}, exitMissing, "L2"},
		{"doctor", api.Doctor{Healthy: true, Checks: []api.DoctorCheck{{Layer: 5, Name: api.CheckDeadLetters, Status: "warn"}}}, exitDeadLetters, "L5"},
		{"doctor", api.Doctor{Checks: []api.DoctorCheck{{Layer: 5, Name: api.CheckDeadLetters, Status: "warn"}}}, exitRefused, "L5"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if err := json.NewEncoder(w).Encode(c.answer); err != nil {
				t.Error(err)
			}
		}))
		var out, errs strings.Builder
		if code := run([]string{c.command, "--api", server.URL}, strings.NewReader(""), &out, &errs); code != c.code || !strings.HasPrefix(out.String(), c.first) {
			t.Errorf("%s of %+v: exit %d, want %d\n%s%s", c.command, c.answer, code, c.code, out.String(), errs.String())
		}
		server.Close()
	}
}

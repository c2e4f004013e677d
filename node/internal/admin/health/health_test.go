package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestDoctorOnReplicas(t *testing.T) {
	for _, c := range []struct {
		shards []api.ShardStatus
		status string
		says   string
	}{
		{[]api.ShardStatus{{Shard: 1}, {Shard: 2}}, "ok", "no replica"},
		{[]api.ShardStatus{{Shard: 1}, {Shard: 2, Diverged: []string{"n3"}}}, "fail", "shard 2 (n3)"},
	} {
		got := 0
		checkReplicas(&api.Cluster{Shards: c.shards}, func(layer int, name, status, hint, format string, args ...any) {
			got++
			if layer != 5 || status != c.status || !strings.Contains(fmt.Sprintf(format, args...), c.says) || (hint == "") != (status == "ok") {
				t.Errorf("%d %s %s %q %q", layer, name, status, hint, fmt.Sprintf(format, args...))
			}
		})
		if got != 1 {
			t.Errorf("%d checks", got)
		}
	}
}

func TestDoctorOnDisks(t *testing.T) {
	for _, c := range []struct {
		disk         *api.DiskStatus
		status, says string
	}{
		{nil, "ok", "has free space"},
		{&api.DiskStatus{FreeBytes: -1}, "ok", "has free space"},
		{&api.DiskStatus{FreeBytes: 5 << 20, ReserveBytes: 8 << 20, Low: true}, "fail", "n2 (5 MiB free, 8 MiB reserved)"},
		{&api.DiskStatus{Stalled: true}, "warn", "are stalled on n2"},
	} {
		got := 0
		checkDisks(&api.Cluster{Nodes: []api.NodeStatus{{NodeID: "n1"}, {NodeID: "n2", Disk: c.disk}}}, func(layer int, name, status, hint, format string, args ...any) {
			got++
			if says := fmt.Sprintf(format, args...); layer != 5 || status != c.status || !strings.Contains(says, c.says) || (hint == "") != (status == "ok") {
				t.Errorf("%d %s %s %q %q", layer, name, status, hint, says)
			}
		})
		if got != 1 {
			t.Errorf("%d checks", got)
		}
	}
}

package control

import (
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestGrowthStepsKeepTheirOrder(t *testing.T) {
	newMembersFixture(t, shard.Format3, 6).want(shard.UpgradeNotFinished, &Grow{8, GrowthPlace})
	newMembersFixture(t, shard.Format4, 3).want(shard.NotDue, &Grow{8, GrowthPlace})
	f := newMembersFixture(t, shard.Format4, 6)
	f.want(shard.OK, &GrowthLimit{TaskShards: 16})
	for _, c := range []Grow{{0, GrowthPlace}, {1, GrowthPlace}, {6, GrowthPlace}, {32, GrowthPlace}, {8, GrowthAnnounce}} {
		f.want(shard.NotDue, &c)
	}
	for i, shards := range []uint32{2, 9, 9} {
		step := GrowthStep(i + 1)
		f.want(shard.NotDue, &Grow{8, step + 1})
		f.want(shard.OK, &Grow{8, step})
		f.restart()
		f.want(shard.NotDue, &Grow{8, step})
		if step != GrowthOpen {
			f.want(shard.NotDue, &Grow{16, GrowthPlace})
		}
		if g := f.Growth(); f.Cluster().Shards != shards || len(g.Founders[8]) != 3 || g.Founders[1] != nil {
			t.Fatalf("after step %d: %+v, %+v", step, f.Cluster(), g)
		}
	}
	f.want(shard.Invalid, &GrowthLimit{TaskShards: 4})
	f.want(shard.OK, &Grow{16, GrowthPlace})
	f.want(shard.OK, &shard.ClusterRestored{ClusterID: [16]byte{9}, From: [16]byte{1}, Name: "c", Shards: 9, Members: []shard.Node{{RaftID: 99, NodeID: "m"}}})
	if g := f.Growth(); !reflect.DeepEqual(g, Growth{Generations: shard.Generations{1, 8}, Limit: 16}) {
		t.Errorf("after a restore: %+v", g)
	}
}

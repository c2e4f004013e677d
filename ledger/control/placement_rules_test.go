package control

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

// placedCluster returns three founders with the given number of task shards, and then adds one node at a time.
// Each character of zones is the zone of a node; "-" means none.
func placedCluster(t *testing.T, format uint8, shards int, zones string) *controlFixture {
	f := newMembersFixture(t, format, 3)
	for shard := 2; shard <= shards; shard++ {
		f.placements = append(f.placements, Placement{Shard: uint32(shard)})
	}
	f.replan()
	for i, zone := range zones {
		id := uint64(i + 1)
		if id > 3 {
			f.want(shard.OK, &NodeAdmit{NodeID: fmt.Sprint("n", id)})
			f.want(shard.OK, &NodeJoin{RaftID: id, NodeID: fmt.Sprint("n", id)})
		}
		if zone != '-' {
			f.want(shard.OK, &NodeZone{RaftID: id, Zone: string(zone)})
		}
		f.want(shard.OK, &NodeState{RaftID: id, State: MemberActive})
	}
	return f
}

// replicaSets returns the voters of each task shard, and the number of task shards on each node.
func (f *controlFixture) replicaSets() (sets []string, load map[uint64]int) {
	load = map[uint64]int{}
	for _, p := range f.placements[1:] {
		sets = append(sets, fmt.Sprint(slices.Sorted(slices.Values(p.Voters))))
		for _, id := range p.Voters {
			load[id]++
		}
	}
	return sets, load
}

func TestPlacementUsesFewReplicaSets(t *testing.T) {
	for _, c := range []struct {
		zones        string
		shards, sets int
	}{{"------", 8, 2}, {"------", 16, 2}, {"aaaaaa", 4, 2}, {"---------", 12, 3}, {"-------", 14, 5}} {
		f := placedCluster(t, shard.Format4, c.shards, c.zones)
		for range 2 {
			sets, load := f.replicaSets()
			if slices.Sort(sets); len(slices.Compact(sets)) != c.sets {
				t.Errorf("%+v: replica sets %v", c, sets)
			}
			for id, shards := range load {
				if shards != 3*c.shards/len(c.zones) {
					t.Errorf("%+v: node %d has %d shards", c, id, shards)
				}
			}
			f.want(shard.OK, &NodeState{RaftID: 2, State: MemberAway})
			f.want(shard.OK, &NodeState{RaftID: 2, State: MemberActive})
		}
	}
}

func TestPlacementOfAddedShardsMovesNoOther(t *testing.T) {
	for _, zones := range []string{"------", "abcabc"} {
		f := placedCluster(t, shard.Format4, 1, zones)
		before, _ := f.replicaSets()
		for shard := uint32(2); shard <= 8; shard++ {
			f.placements = append(f.placements, Placement{Shard: shard})
		}
		f.replan()
		sets, load := f.replicaSets()
		for _, shards := range load {
			if shards != 4 || sets[0] != before[0] {
				t.Fatalf("%s: %v became %v", zones, before, sets)
			}
		}
	}
}

func TestGrowthWithZonesAddsNoReplicaSet(t *testing.T) {
	for _, shards := range []int{2, 4} {
		f := placedCluster(t, shard.Format4, shards, "abcabc")
		before, _ := f.replicaSets()
		f.placeShards(8)
		after, _ := f.replicaSets()
		for _, set := range after {
			if !slices.Contains(before, set) {
				t.Fatalf("%v became %v", before, after)
			}
		}
	}
}

func TestPlacementSurvivesRandomChanges(t *testing.T) {
	for seed := range uint64(400) {
		r := testseed.Rand(seed, 0)
		zones := make([]byte, 4+r.IntN(10))
		names := []string{"-", "-", "ab-", "abc", "aaabcd"}[seed%5]
		for i := range zones {
			zones[i] = names[r.IntN(len(names))]
		}
		f := placedCluster(t, shard.Format4, 1+r.IntN(20), string(zones))
		for range 10 {
			f.nodeState(&NodeState{RaftID: uint64(1 + r.IntN(len(zones))), State: []MemberState{MemberActive, MemberAway}[r.IntN(2)]})
			f.wantNoZoneMajority()
			before, _ := f.replicaSets()
			f.replan()
			if after, _ := f.replicaSets(); !slices.Equal(before, after) {
				t.Fatalf("seed %d: without a change, %v became %v", seed, before, after)
			}
		}
	}
}

func (f *controlFixture) wantNoZoneMajority() {
	f.t.Helper()
	zones := map[string]bool{}
	for _, m := range f.Members() {
		if m.holdsReplicas() && m.Zone != "" {
			zones[m.Zone] = true
		}
	}
	for _, p := range f.placements {
		used := map[string]int{}
		for _, id := range p.Voters {
			m, _ := f.Member(id)
			used[m.Zone]++
			if len(p.Voters) < f.factor() || !m.holdsReplicas() || len(zones) >= 3 && 2*used[m.Zone] >= len(p.Voters) {
				f.t.Fatalf("shard %d has %v of %+v", p.Shard, &p, f.Members())
			}
		}
	}
}

func TestPlacementByZone(t *testing.T) {
	newMembersFixture(t, shard.Format3, 3).want(shard.UpgradeNotFinished, &NodeZone{RaftID: 1, Zone: "a"})
	placedCluster(t, shard.Format4, 1, "aaabc").wantVoters(3, 3)
	f := placedCluster(t, shard.Format4, 1, "aaabbcc")
	f.want(shard.NotFound, &NodeZone{RaftID: 9, Zone: "a"})
	f.restart()
	if m, _ := f.Member(4); m.Zone != "b" {
		t.Errorf("after a restart: %+v", m)
	}
	for _, factor := range []uint8{5, 3} {
		f.want(shard.OK, &ReplicationSet{Factor: factor})
		f.wantVoters(5, int(factor))
		f.wantNoZoneMajority()
	}
}

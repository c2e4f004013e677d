package bootstrap

import (
	"strings"
	"testing"
	"time"
)

// alone returns a node that would bootstrap a single-node cluster.
func alone() *core {
	k := answering()
	k.expect = 1
	return k
}

// A silent seed may belong to a cluster, so bootstrap waits for its response.
func TestSeedsComeBeforeFounding(t *testing.T) {
	k := alone()
	for range 3 * othersRounds {
		if out := k.round(nil, "first:7702"); len(out) > 0 || k.me.formed() {
			t.Fatalf("%+v, %+v", out, k.me)
		}
	}
	if !strings.Contains(k.waiting, "first:7702") {
		t.Errorf("it waits for %q", k.waiting)
	}
	if k.round(nil); !k.me.formed() || k.me.Joined {
		t.Errorf("%+v", k.me)
	}
}

// Gossip may predate a cluster's bootstrap, so the node queries its peers directly.
func TestStaleClusterGossip(t *testing.T) {
	first := Candidate{RaftID: 7, NodeID: "first", PeerAddr: "first:7701"}
	k := alone()
	out := k.round([]Candidate{first})
	if len(out) != 1 || out[0].addr != first.PeerAddr || out[0].msg.Kind != askKind || k.me.formed() {
		t.Fatalf("%+v, %+v", out, k.me)
	}
	formed := message{Version: messageVersion, Kind: formedKind, Cluster: "c", From: 7, FromNode: "first", To: 5, ClusterID: ID{3}, Shards: 2, Voters: []Voter{{7, "first", "a"}}}
	if k.reply(&out[0], &formed); !k.me.Joined || k.me.ClusterID != formed.ClusterID {
		t.Fatalf("%+v", k.me)
	}

	k = alone()
	free := message{Version: messageVersion, Kind: freeKind, Cluster: "c", From: 7, FromNode: "first", To: 5}
	for range freeTimes {
		if out = k.round([]Candidate{first}); len(out) != 1 {
			t.Fatalf("%+v, %+v", out, k.me)
		}
		k.reply(&out[0], &free)
	}
	if k.round([]Candidate{first}); !k.me.formed() || k.me.Joined {
		t.Errorf("the others are free, and it founds nothing: %+v", k.me)
	}

	k = alone() // a departed node still in gossip does not block bootstrap forever
	rounds := 0
	for ; !k.me.formed() && rounds < 100; rounds++ {
		k.round([]Candidate{first})
	}
	if rounds != othersRounds+1 {
		t.Errorf("founded after %d rounds", rounds)
	}
}

// The wait for silent seeds times out if some seed responded or other founders must promise. A node
// that reached none of its seeds never bootstraps alone.
func TestSeedTimeout(t *testing.T) {
	for _, x := range []struct {
		expect, silent, seeds int
		want                  int // seeds still awaited after the timeout
	}{{3, 2, 3, 0}, {3, 3, 3, 0}, {1, 2, 3, 0}, {1, 3, 3, 3}, {1, 0, 3, 0}} {
		f := Bootstrapper{cfg: Config{Expect: x.expect, Seeds: x.seeds, SeedTimeout: time.Second, Silent: func() []string { return make([]string, x.silent) }}}
		if got := len(f.silent(time.Millisecond)); got != x.silent {
			t.Errorf("%+v: waits for %d at first", x, got)
		}
		if got := len(f.silent(time.Minute)); got != x.want {
			t.Errorf("%+v: waits for %d", x, got)
		}
	}
}

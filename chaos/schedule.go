package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/ledger"
)

// fault is one step of a fault schedule.
type fault struct {
	wait    time.Duration // delay after the previous step, with all nodes up
	kind    faultKind
	shard   uint32 // the fault hits the leader of this shard
	down    time.Duration
	node    int           // index of the node to upgrade
	format  uint8         // ledger format that formatBarrier waits for
	offset  time.Duration // error of a wrong clock
	inbound bool          // a one-way partition blocks traffic to the node instead of from it
}

type faultKind string

const (
	killLeader    faultKind = "kill"    // SIGKILL, then start again
	stopLeader    faultKind = "stop"    // SIGTERM, then start again
	freezeLeader  faultKind = "pause"   // SIGSTOP, then SIGCONT: resumes as a stale leader
	killTwo       faultKind = "kill2"   // kill two of the three nodes, so there is no quorum until they restart
	killAll       faultKind = "kill3"   // kill all nodes
	upgradeNode   faultKind = "upgrade" // SIGTERM, then start the other release
	formatBarrier faultKind = "format"  // not a fault: wait mid-upgrade until all shards use a format
	staleCopy     faultKind = "copy"    // restore a stale copy of the data directory
	damageLog     faultKind = "damage"  // SIGKILL, then flip a bit near the end of the log

	powerCut     faultKind = "power"    // SIGKILL, and unsynced writes are lost
	powerCutAll  faultKind = "power3"   // the same on all nodes at once
	flipBit      faultKind = "flip"     // SIGKILL, then flip a bit in any file
	truncateFile faultKind = "truncate" // SIGKILL, then truncate any file

	partition   faultKind = "partition" // cut the node off from its peers; clients still reach it
	oneWay      faultKind = "oneway"    // a partition in one direction
	unplugNode  faultKind = "unplug"    // cut the node off from peers and clients
	rotateKey   faultKind = "rotate"    // the cluster key is replaced
	replaceNode faultKind = "replace"   // a new node joins, and this one is removed

	wrongClock  faultKind = "clock"  // SIGKILL, boot with a wrong clock, then correct it
	wrongClocks faultKind = "clock3" // the same on all nodes
	fullDisk    faultKind = "full"   // the disk has no free space
	thinLink    faultKind = "thin"   // the links to its peers carry thinLinkBytes per second
)

// faultRound lists the faults of one round. Each round injects them in an order determined by the seed.
var faultRound = []faultKind{
	killLeader, killLeader, freezeLeader, stopLeader, killTwo, killAll, staleCopy, damageLog,
	partition, oneWay, unplugNode, rotateKey, replaceNode, wrongClock, wrongClocks, fullDisk, thinLink,
	powerCut, powerCutAll, flipBit, truncateFile,
}

const thinLinkBytes = 1_000_000 / 8

// silent reports whether other hosts can detect this kind of fault only through a timeout.
func (k faultKind) silent() bool {
	return k == freezeLeader || k == partition || k == oneWay || k == unplugNode
}

// victims returns the number of nodes that this kind of fault hits.
func (k faultKind) victims() int {
	switch k {
	case killAll, powerCutAll, wrongClocks:
		return 3
	case killTwo:
		return 2
	}
	return 1
}

// checkFaults validates a comma-separated list of kinds.
func checkFaults(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		if list != "" && !slices.Contains(faultRound, faultKind(name)) {
			return fmt.Errorf("chaos: unknown fault %q; use any of %v", name, slices.Compact(slices.Sorted(slices.Values(faultRound))))
		}
	}
	return nil
}

// Bounds of the delays in a schedule.
const (
	minFaultWait, maxFaultWait = 500 * time.Millisecond, 3 * time.Second
	minFaultDown, maxFaultDown = 200 * time.Millisecond, 4 * time.Second
	// A silent fault lasts longer than an election plus the time that the new leader waits for leases.
	minSilentDown, maxSilentDown = 4 * time.Second, 6 * time.Second
)

// schedule returns enough complete rounds of faults to last at least the given duration. The same seed and
// shard count give the same faults.
func schedule(seed uint64, shards uint32, duration time.Duration) (out []fault) {
	rng := rand.New(rand.NewPCG(seed, seedNemesis))
	between := func(lo, hi time.Duration) time.Duration {
		return lo + time.Duration(rng.Int64N(int64(hi-lo)))
	}
	for duration > 0 {
		for _, i := range rng.Perm(len(faultRound)) {
			f := fault{kind: faultRound[i], wait: between(minFaultWait, maxFaultWait), down: between(minFaultDown, maxFaultDown),
				shard: rng.Uint32N(shards), inbound: rng.IntN(2) == 0}
			if f.kind == wrongClock || f.kind == wrongClocks {
				f.offset = clockOffsets[rng.IntN(len(clockOffsets))]
			}
			if f.kind == wrongClocks && f.offset > 0 {
				f.offset = max(f.offset, minDetectableOffset)
			}
			if f.kind.silent() || f.kind == fullDisk || f.kind == thinLink {
				f.down = between(minSilentDown, maxSilentDown)
			}
			duration -= f.wait
			out = append(out, f)
		}
	}
	return out
}

// release is a previous version of the binary and the highest ledger format version it supports.
type release struct {
	binary string
	format uint8
}

// drawUpgradeOrder returns the order in which to upgrade the nodes, determined by the seed. If the run has
// two earlier releases, the second node in that order starts on the older release and the others on the
// later one. Three builds then run side by side after the first upgrade, and the shards can move to the
// later release's ledger format after the second.
func (r *run) drawUpgradeOrder() []int {
	nodes := r.cluster.Nodes()
	order := rand.New(rand.NewPCG(r.cfg.Seed, seedNemesis)).Perm(len(nodes))
	if r.cfg.later.binary != "" {
		for i, node := range order {
			if i != 1 {
				nodes[node].Binary = r.cfg.later.binary
			}
		}
	}
	return order
}

// upgrade returns a schedule that upgrades the nodes in order. After each upgrade it kills a leader,
// whichever release that leader runs. If format is nonzero, all shards must reach that ledger format before
// the last node is upgraded.
func upgrade(seed uint64, shards uint32, order []int, format uint8) []fault {
	rng := rand.New(rand.NewPCG(seed, seedNemesis))
	var out []fault
	for i, node := range order {
		if format > 0 && i == len(order)-1 {
			out = append(out, fault{kind: formatBarrier, format: format})
		}
		out = append(out, fault{wait: time.Second, kind: upgradeNode, node: node},
			fault{wait: time.Second, kind: killLeader, shard: rng.Uint32N(shards), down: minFaultDown})
	}
	return out
}

// afterUpgrade returns the faults for an upgraded cluster: it kills the leaders of two task shards.
func afterUpgrade(seed uint64, shards uint32) (out []fault) {
	rng := rand.New(rand.NewPCG(seed, seedNemesis))
	for range 2 {
		out = append(out, fault{wait: time.Second, kind: killLeader, shard: 1 + rng.Uint32N(shards-1), down: minFaultDown})
	}
	return out
}

// awaitFormat waits until every shard uses the given ledger format. Leaders raise the format
// automatically once all nodes support it.
func (r *run) awaitFormat(ctx context.Context, format uint8) error {
	want := fmt.Sprint("format ", format)
	return driver.Until(ctx, "every shard has "+want, func(ctx context.Context) (bool, error) {
		v, err := r.nodes[0].Cluster(ctx)
		if err != nil {
			return false, err
		}
		records, err := r.nodes[0].Audit(ctx, ledger.VerbFormat)
		raised := map[uint32]bool{}
		for _, rec := range records {
			if rec.Detail == want {
				raised[rec.Shard] = true
			}
		}
		if err == nil && len(raised) != len(v.Shards) {
			err = fmt.Errorf("only %d of %d shards have it", len(raised), len(v.Shards))
		}
		return err == nil, err
	})
}

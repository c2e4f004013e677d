package chaos

import (
	"math/rand/v2"
	"time"
)

// fault is one step of a schedule of faults.
type fault struct {
	wait    time.Duration // after the step before, with all nodes up
	kind    faultKind
	shard   uint32 // the fault hits the leader of this shard
	down    time.Duration
	node    int   // whom an upgrade hits
	format  uint8 // that a rise waits for
	inbound bool  // a one-way partition cuts traffic to the node, not from it
}

type faultKind string

const (
	killLeader faultKind = "kill"    // SIGKILL, then start again
	stopLeader faultKind = "stop"    // SIGTERM, then start again
	hangLeader faultKind = "pause"   // SIGSTOP, then SIGCONT: it comes back believing that it leads
	killTwo    faultKind = "kill2"   // two of three: no quorum until they return
	killAll    faultKind = "kill3"   // the power fails
	renewNode  faultKind = "upgrade" // SIGTERM, then start the other release
	awaitRise  faultKind = "format"  // no fault: all shards get a ledger format in the middle of an upgrade
	putBack    faultKind = "copy"    // an older copy of its data directory is put back
	damageLog  faultKind = "damage"  // SIGKILL, and a bit of its log's end is another one

	partition   faultKind = "partition" // cut off from its peers; clients still reach it
	oneWay      faultKind = "oneway"    // the same in one direction
	unplugNode  faultKind = "unplug"    // cut off from peers and clients
	rotateKey   faultKind = "rotate"    // the cluster key is replaced
	replaceNode faultKind = "replace"   // a new node joins, and this one is removed
)

// faultRound lists the faults of one round, which runs them in a seeded order.
var faultRound = []faultKind{
	killLeader, killLeader, hangLeader, stopLeader, killTwo, killAll, putBack, damageLog,
	partition, oneWay, unplugNode, rotateKey, replaceNode,
}

// silent reports whether others notice the fault only by a timeout.
func (k faultKind) silent() bool {
	return k == hangLeader || k == partition || k == oneWay || k == unplugNode
}

// Bounds of a schedule's waits.
const (
	minFaultWait, maxFaultWait = 500 * time.Millisecond, 3 * time.Second
	minFaultDown, maxFaultDown = 200 * time.Millisecond, 4 * time.Second
	// A silent fault outlasts an election and the new leader's wait for leases.
	minSilentDown, maxSilentDown = 4 * time.Second, 6 * time.Second
)

// schedule draws whole rounds of faults that take at least duration. The same
// seed and shards give the same faults.
func schedule(seed uint64, shards uint32, duration time.Duration) (out []fault) {
	rng := rand.New(rand.NewPCG(seed, seedNemesis))
	between := func(lo, hi time.Duration) time.Duration {
		return lo + time.Duration(rng.Int64N(int64(hi-lo)))
	}
	for duration > 0 {
		for _, i := range rng.Perm(len(faultRound)) {
			f := fault{kind: faultRound[i], wait: between(minFaultWait, maxFaultWait), down: between(minFaultDown, maxFaultDown),
				shard: rng.Uint32N(shards), inbound: rng.IntN(2) == 0}
			if f.kind.silent() {
				f.down = between(minSilentDown, maxSilentDown)
			}
			duration -= f.wait
			out = append(out, f)
		}
	}
	return out
}

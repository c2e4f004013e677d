package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/ledger"
)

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

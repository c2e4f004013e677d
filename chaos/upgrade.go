package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// release is a previous version of the binary and the highest ledger format version it supports.
type release struct {
	binary string
	format uint8
}

// drawUpgradeOrder returns a seeded node upgrade order. With two earlier releases, the second node starts
// on the older one and the others on the later one. Three builds then run side by side, followed by
// the later release and the current build on the later release's format.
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

// upgrade returns a schedule that upgrades each node in order and kills a leader, on any release,
// after each. If format is set, all shards must reach it before the last node is upgraded.
func upgrade(seed uint64, shards uint32, order []int, format uint8) []fault {
	rng := rand.New(rand.NewPCG(seed, seedNemesis))
	var out []fault
	for i, node := range order {
		if format > 0 && i == len(order)-1 {
			out = append(out, fault{kind: awaitRise, format: format})
		}
		out = append(out, fault{wait: time.Second, kind: upgradeNode, node: node},
			fault{wait: time.Second, kind: killLeader, shard: rng.Uint32N(shards), down: minFaultDown})
	}
	return out
}

// awaitRaised waits until every shard uses the given ledger format. Leaders raise the format
// automatically once all nodes support it.
func (r *run) awaitRaised(ctx context.Context, format uint8) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Drain)
	defer cancel()
	for {
		v, err := r.nodes[0].Cluster(ctx)
		raised := map[uint32]bool{}
		if err == nil {
			var records []api.Record
			records, err = r.nodes[0].Audit(ctx, ledger.VerbFormat)
			for _, rec := range records {
				if rec.Detail == fmt.Sprintf("format %d", format) {
					raised[rec.Shard] = true
				}
			}
		}
		if err == nil && len(raised) == len(v.Shards) {
			return nil
		}
		if !pause(ctx, restPoll) {
			return fmt.Errorf("chaos: %d of %d shards have format %d after %v: %v", len(raised), len(v.Shards), format, r.cfg.Drain, err)
		}
	}
}

package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/node"
)

// snapshotLag is long enough for a node to miss more entries than the logs of full nodes keep.
const snapshotLag = 10 * time.Second

// bulkPayloadBytes admits the large results, which exceed the limit of the edge preset.
const bulkPayloadBytes = 1 << 20

// prunes reports whether the run has a pruning phase. That phase comes last, because the other checks need the whole
// history.
func (r *run) prunes() bool { return r.processes != nil && r.cfg.fullLength() }

// prune restarts the nodes with the smallest disk budget, and exceeds it while they fail.
func (n *nemesis) prune(ctx context.Context) error {
	n.progress.Printf("filling the disk budget until tasks are pruned")
	n.cfg.Spare = false // the restore has ended the spared process
	for _, id := range n.ids {
		n.target.Kill(id)
		v := n.cluster.Node(id)
		v.Args = append(v.Args, "--disk-policy", "prune", "--disk-budget", fmt.Sprint(node.MinDiskBudget), "--max-payload", fmt.Sprint(bulkPayloadBytes))
		if err := n.target.Start(id); err != nil {
			return err
		}
	}
	faults := []fault{
		{kind: killLeader, shard: 1, wait: minFaultWait, down: maxFaultDown},
		{kind: powerCutAll, wait: maxFaultWait, down: minFaultDown},
		{kind: freezeLeader, wait: snapshotLag, down: snapshotLag}, // last, because a restart would rebuild its state
	}
	err := n.workload.AcrossPruning(ctx, func() error { return n.inject(ctx, faults, len(faults), time.Now()) })
	if err != nil {
		return fmt.Errorf("chaos: pruning: %w", err)
	}
	ledgers, err := driver.VerifyLedgers(ctx, n.nodes, headsWait)
	if err == nil && (!ledgers.Valid() || !ledgers.Equal()) {
		n.log.Report(RuleLedger, "after pruning, the audit logs differ or do not verify: %+v", ledgers)
	}
	return err
}

//go:build integration

package clustertest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// write submits and finishes tasks with the given total input size. No task may be rejected, and no node may exceed
// its budget. It returns the last task.
func write(c *nodetest.Cluster, n *nodetest.Node, total, size int) (last string) {
	t, batch := c.T(), min(8*inputBytes/size, 128)
	t.Helper()
	for written := 0; written < total; written += batch * size {
		ids, code := submit(t, n, "default", batch, size)
		if code != "" {
			t.Fatalf("%s after %d MiB, with %d MiB used", code, written>>20, usedBytes(t, n)>>20)
		}
		finish(t, n, ids)
		last = ids[len(ids)-1]
		c.Advance(500 * time.Millisecond)
		for _, m := range c.Running() {
			if used := m.Router().Store.Space().UsedBytes; used > budget {
				t.Fatalf("%s uses %d bytes after %d MiB", m.ID, used, written>>20)
			}
		}
	}
	return last
}

// A cluster takes ten times its budget, faster than it may prune. It keeps unfinished tasks and the keys of effects.
// The remaining audit log verifies on a node that was away, after a restart and after a restore.
func TestTenBudgets(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	nodetest.Run(t, small(3, node.DiskPrune), func(t *testing.T, c *nodetest.Cluster) {
		away := c.Follower(1)
		n := c.Running(away)[0]
		waiting := n.MustSubmit(api.TaskSpec{Action: "wait", Target: "long", Input: randomInput(inputBytes)})
		paid := n.ExpectDecision(payment("invoice-1"), api.DecisionGo)
		n.MustComplete("payer", api.Lease{TaskID: paid.TaskID, Epoch: paid.Epoch}, `"paid"`)
		signedBy(c, n, 3)
		away.Stop()
		c.Advance(5 * time.Second)

		last := write(c, n, 10*budget, inputBytes)
		if task := n.MustTask(waiting); task.State != "ready" || len(task.Input) != inputBytes {
			t.Errorf("the waiting task is %s, with %d bytes of input", task.State, len(task.Input))
		}
		n.MustTask(last)
		if _, err := n.Task(t.Context(), paid.TaskID, 0); err == nil {
			t.Error("the oldest finished task was not pruned")
		}
		if again := n.MustDeclare(payment("invoice-1")); again.Decision == api.DecisionGo || again.TaskID != paid.TaskID {
			t.Errorf("the payment can be repeated: %+v", again)
		}
		if check := diskCheck(t, n, "disk_policy"); check.Status != "ok" {
			t.Errorf("%+v", check)
		}

		away.Restart()
		c.AwaitReady()
		verifyRemainder(c, last)
		c.RestartAll()
		verifyRemainder(c, last)
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		verifyRemainder(c, last)
	})
}

// With small tasks, audit records and their hashes take most of the space. The oldest records reach an archive outside
// the data directory before they are pruned.
func TestSmallTasksAndArchive(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	const tinyBudget = 8 << 20
	o := small(1, node.DiskPrune, func(c *node.Config) { c.DiskBudgetBytes, c.ArchiveDir = tinyBudget, "/archive" })
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		last := write(c, n, 24_000*64, 64)
		c.Advance(15 * time.Second)
		if used := usedBytes(t, n); used > tinyBudget*3/4 {
			t.Errorf("%d bytes are used", used)
		}
		verifyRemainder(c, last)
		page, err := n.Archived(t.Context())
		if err != nil || page.Archived[0].File == "" {
			t.Fatalf("%+v, %v", page, err)
		}
		names, err := n.FS.List("/archive")
		if err != nil || !strings.Contains(fmt.Sprint(names), "0001-000000000001-") {
			t.Errorf("the first archive is missing: %v, %v", names, err)
		}
	})
}

// signedBy returns a checkpoint with the given number of signatures, and the keys.
func signedBy(c *nodetest.Cluster, n *nodetest.Node, signers int) (cp proof.Signed, keys []string) {
	c.T().Helper()
	c.Eventually("every node signs", func() error {
		text, err := n.AuditKeys(c.T().Context())
		if keys, _ = proof.ReadKeys(text); err != nil {
			return err
		}
		signed, err := n.Checkpoint(c.T().Context())
		if err == nil {
			cp, err = proof.Open(signed, keys, signers)
		}
		return err
	})
	return cp, keys
}

// verifyRemainder checks every node's pruned log: verification, export, proofs and the errors for pruned records.
func verifyRemainder(c *nodetest.Cluster, task string) {
	t := c.T()
	t.Helper()
	c.VerifyLedgers()
	for _, n := range c.Running() {
		cp, keys := signedBy(c, n, len(c.Running()))
		page, err := n.Audit(t.Context(), api.AuditFilter{Shard: 1, TaskID: task})
		if err != nil || len(page.Records) == 0 || len(page.Archived) != 1 || page.Archived[0].Pruned == 0 {
			t.Fatalf("%s: %+v, %v", n.ID, page, err)
		}
		gone := page.Archived[0]
		behind, err := proof.Open([]byte(gone.Checkpoint), keys, len(c.Nodes)/2+1)
		then, _ := behind.Head(1)
		if err != nil || then.Size < gone.Pruned {
			t.Fatalf("%s pruned %d records behind %+v: %v", n.ID, gone.Pruned, then, err)
		}
		p, err := n.Prove(t.Context(), 1, 0, then.Size)
		if err != nil || p.(proof.ConsistencyProof).FromRoot != fmt.Sprintf("%x", then.Root[:]) {
			t.Errorf("%s: consistency: %+v, %v", n.ID, p, err)
		}
		p, err = n.Prove(t.Context(), 1, gone.Records+1, 0)
		if b, _ := json.Marshal(p); err == nil {
			_, _, err = proof.VerifyRecord(b, nil, keys, 0)
		}
		if err != nil {
			t.Errorf("%s: inclusion: %v", n.ID, err)
		}
		sizes, export := map[uint32]uint64{}, new(bytes.Buffer)
		for _, h := range cp.Shards {
			sizes[h.Shard] = h.Size
		}
		if err = n.Node.Export(t.Context(), sizes, export); err == nil {
			_, err = proof.Verify(export, &cp.Checkpoint)
		}
		if err != nil {
			t.Errorf("%s: export: %v", n.ID, err)
		}
		c.ExpectCode("records_archived", nodetest.Err(n.Prove(t.Context(), 1, 3, 0)))
		c.ExpectCode("records_archived", nodetest.Err(n.Prove(t.Context(), 1, 0, 3)))
	}
}

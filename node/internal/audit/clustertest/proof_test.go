//go:build integration

package clustertest_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Concurrent checkpoint requests all succeed, and the stored checkpoint stays valid.
func TestConcurrentCheckpoints(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		createRecords(c, n, 2)
		signedCheckpoint(c, n)
		text, err := n.AuditKeys(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		keys, _ := proof.ReadKeys(text)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 20 {
					if _, err := n.Checkpoint(t.Context()); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		file, err := n.FS.Open(nodetest.DataDir + "/audit/checkpoint")
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		b, err := io.ReadAll(file)
		if err == nil {
			_, err = proof.Open(b, keys, 1)
		}
		if err != nil {
			t.Errorf("%q: %v", b, err)
		}
	})
}

// With five nodes and three replicas per shard, every node can sign, export, query and prove the
// records of every shard.
func TestAuditOfRemoteShards(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.AddNode()
		c.AddNode()
		c.AwaitPlacement()
		var lacking *nodetest.Node
		missing := uint32(0)
		c.Eventually("a node that lacks a shard", func() error {
			for _, n := range c.Nodes {
				k := n.Router()
				for shard := range k.Shards() {
					if shard != spec.ControlShard && k.Store.Journal(shard) == nil {
						lacking, missing = n, shard
						return nil
					}
				}
			}
			return errors.New("every node has every shard")
		})
		shards := lacking.Router().Shards()
		var keys []string
		c.Eventually("five keys", func() error {
			text, err := lacking.AuditKeys(t.Context())
			if keys = strings.Fields(text); len(keys) != 5 {
				return fmt.Errorf("%q, %w", text, errors.Join(err))
			}
			return err
		})
		for round := range 3 { // each round needs a consistency proof from the previous one
			for i := range 40 {
				lacking.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", SessionID: fmt.Sprint("s", round, i%4)})
			}
			for _, n := range c.Nodes {
				c.Eventually(n.ID+": five signatures", func() error {
					signed, err := n.Checkpoint(t.Context())
					if err != nil {
						return err
					}
					cp, err := proof.Open(signed, keys, 5)
					if err == nil && len(cp.Shards) != int(shards) {
						err = fmt.Errorf("%d shards of %d", len(cp.Shards), shards)
					}
					return err
				})
			}
		}
		checkExportOfAllShards(t, c, lacking, keys)
		checkQueriesOfAllShards(t, c, lacking, missing, keys)
	})
}

// checkExportOfAllShards checks that a node without a replica of one shard exports all shards.
func checkExportOfAllShards(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, keys []string) {
	t.Helper()
	var b bytes.Buffer
	signed, err := n.Checkpoint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cp, err := proof.Open(signed, keys, 3)
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[uint32]uint64{}
	for _, h := range cp.Shards {
		sizes[h.Shard] = h.Size
	}
	c.Eventually("export", func() error { b.Reset(); return n.Node.Export(t.Context(), sizes, &b) })
	if rep, err := proof.Verify(&b, &cp.Checkpoint); err != nil || rep.Records < 120 {
		t.Fatalf("%+v, %v", rep, err)
	}
	if err := n.Node.Export(t.Context(), nil, new(bytes.Buffer)); err != nil {
		t.Error(err)
	}
}

// checkQueriesOfAllShards checks that pages of any size include every shard, and that a record of a remote shard
// can be proved.
func checkQueriesOfAllShards(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, missing uint32, keys []string) {
	t.Helper()
	for _, limit := range []int{1, 7, 1000} {
		count, elsewhere := 0, uint64(0)
		for f := (api.AuditFilter{Shard: -1, Verb: "submit", Limit: limit}); ; {
			p, err := n.Audit(t.Context(), f)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range p.Records {
				if count++; r.Shard == missing {
					elsewhere = r.Seq
				}
			}
			if f.Cursor = p.NextCursor; f.Cursor == "" {
				break
			}
		}
		if count != 120 || elsewhere == 0 {
			t.Fatalf("limit %d: %d records found, %d of shard %d", limit, count, elsewhere, missing)
		}
		p, err := n.Prove(t.Context(), missing, elsewhere, 0)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := json.Marshal(p)
		if _, _, err := proof.VerifyRecord(b, nil, keys, 3); err != nil {
			t.Error(err)
		}
	}
	if _, err := n.Prove(t.Context(), missing, 1<<40, 0); problem.From(err).Code != "no_record" {
		t.Errorf("missing record: %v", err)
	}
	if _, err := n.Prove(t.Context(), missing, 0, 1); err != nil {
		t.Error(err)
	}
	if _, err := n.Prove(t.Context(), 1<<20, 1, 0); problem.From(err).Code != "no_shard" {
		t.Errorf("missing shard: %v", err)
	}
}

// createRecords creates audit records and waits until every node has them.
func createRecords(c *nodetest.Cluster, n *nodetest.Node, count int) {
	c.T().Helper()
	for i := range count {
		id := n.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", FleetID: []string{"eu", "us"}[i%2]})
		if _, err := n.Cancel(c.T().Context(), id, "alice", "x"); err != nil {
			c.T().Fatal(err)
		}
	}
	c.VerifyLedgers()
}

// signedCheckpoint returns a checkpoint that all nodes have signed.
func signedCheckpoint(c *nodetest.Cluster, n *nodetest.Node) (cp proof.Signed) {
	c.T().Helper()
	c.Eventually("a checkpoint signed by all", func() error {
		text, err := n.AuditKeys(c.T().Context())
		if err != nil {
			return err
		}
		signed, err := n.Checkpoint(c.T().Context())
		if err == nil {
			keys, _ := proof.ReadKeys(text)
			cp, err = proof.Open(signed, keys, len(c.Nodes))
		}
		return err
	})
	return cp
}

//go:build e2e

package e2etest_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
)

// journalFrames returns a journal file's contents and the offset of each frame: length, checksum
// and record.
func journalFrames(t *testing.T, path string) (b []byte, at []int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i+8 < len(b) && binary.LittleEndian.Uint32(b[i:]) > 0; i += 8 + int(binary.LittleEndian.Uint32(b[i:])) {
		at = append(at, i)
	}
	return b, at
}

func overwrite(t *testing.T, path string, at int, b ...byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(b, int64(at))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// forge changes the last byte of a record and updates its checksum.
func forge(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	record := b[at+8 : at+8+int(binary.LittleEndian.Uint32(b[at:]))]
	record[len(record)-1] ^= 1
	sum := crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli))
	overwrite(t, path, at+4, append(binary.LittleEndian.AppendUint32(nil, sum), record...)...)
}

// A damaged or forged audit journal is repaired from the other replicas, and damaged hashes are
// rebuilt.
func TestJournalIsRepaired(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	fill(c, c.Nodes[0], 30)
	n := c.Nodes[1]
	core := realtime.CoreOf(n)
	if _, err := core.Audit.MerkleLog(1); err != nil { // computes the hashes
		t.Fatal(err)
	}
	journal, audit := filepath.Join(realtime.ConfigOf(n).DataDir, "journal", "0001.qj"), core.Audit.MerkleLogs.Dir
	whole := func(after string) {
		t.Helper()
		core.Audit.MerkleLogs.RepairLimit.Lock()
		clear(core.Audit.MerkleLogs.RepairLimit.Next) // skips the repair backoff
		core.Audit.MerkleLogs.RepairLimit.Unlock()
		c.Eventually("the repair after "+after, func() error {
			v, err := n.VerifyLedger(t.Context())
			if err == nil && !v.OK {
				err = fmt.Errorf("%+v", v.Bad)
			}
			return err
		})
		c.EqualLedgers()
	}
	b, at := journalFrames(t, journal)
	if len(at) < 10 {
		t.Fatalf("%d records", len(at))
	}
	overwrite(t, journal, at[3]+20, b[at[3]+20]^1) // a record
	overwrite(t, journal, at[5], 0xff, 0xff)       // a length, which invalidates all later frames
	overwrite(t, journal, at[8]+5, b[at[8]+5]^4)   // a checksum
	if _, err := n.Audit(t.Context(), api.AuditFilter{Shard: 1}); realtime.Code(err) != "ledger_corrupt" || !strings.Contains(problem.From(err).Hint, "quorate node remove n2") {
		t.Errorf("read: %v", err)
	}
	whole("damage")

	forge(t, journal, at[4])
	if v, err := n.VerifyLedger(t.Context()); err != nil || v.OK || v.Bad[0].Seq != 5 {
		t.Errorf("a forged record: %+v, %v", v, err)
	}
	whole("a forgery")
	c.Eventually("a copy of the forged record", func() error {
		kept, err := filepath.Glob(filepath.Join(audit, "altered-0001-*"))
		if len(kept) != 1 {
			return fmt.Errorf("%d files, %w", len(kept), errors.Join(err))
		}
		return err
	})

	overwrite(t, filepath.Join(audit, "0001.hashes"), 32*7, 1, 2, 3)
	if v, err := n.VerifyLedger(t.Context()); err != nil || !v.OK {
		t.Errorf("with a damaged hash: %+v, %v", v, err)
	}
	whole("a damaged hash")
	for seq := range uint64(9) {
		if _, err := core.Audit.LeafHere(t.Context(), route.ShardRequest{Shard: 1, From: seq + 1, To: 10}); err != nil {
			t.Errorf("record %d is not proved: %v", seq+1, err)
		}
	}
}

// checkNewSigningKey checks that one of three nodes has a new signing key and that an old checkpoint still
// verifies.
func checkNewSigningKey(c *realtime.Cluster, old []byte) {
	t := c.T
	t.Helper()
	var keys []string
	c.Eventually("its new key", func() error {
		text, err := c.Nodes[0].AuditKeys(t.Context())
		current := 0
		if keys, current = proof.ReadKeys(text); current != 3 || len(keys) != 4 {
			return fmt.Errorf("%d of %d keys are current: %w", current, len(keys), errors.Join(err))
		}
		return err
	})
	if _, err := proof.Open(old, keys, 0); err != nil {
		t.Errorf("old checkpoint: %v", err)
	}
}

// A node with a damaged directory repairs it from its peers, or fails with a remedy.
func TestDamagedDirectory(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	fill(c, c.Nodes[0], 30)
	opened(c, c.Nodes[0])
	old, err := c.Nodes[0].Checkpoint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cfg := realtime.ConfigOf(c.Nodes[1])
	if err := c.Nodes[1].Close(); err != nil {
		t.Fatal(err)
	}
	again := func() (*node.Node, *strings.Builder, error) {
		var log strings.Builder
		n, err := node.Open(node.Config{DataDir: cfg.DataDir, NodeID: "n2", Cluster: cfg.Cluster, Join: []string{c.Nodes[0].GossipAddr()}, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
		return n, &log, err
	}
	path := func(name string) string { return filepath.Join(cfg.DataDir, filepath.FromSlash(name)) }
	for _, err := range []error{os.Truncate(path("journal/0001.qj"), 700), os.Remove(path("journal/0002.qj")), os.Remove(path("audit/key")), os.WriteFile(path("audit/0001.tree"), []byte("{"), 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	n, log, err := again()
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[1] = n
	c.Eventually("the repair", func() error {
		if err := n.Ready(); err != nil {
			return err
		}
		v, err := n.VerifyLedger(t.Context())
		if err == nil && !v.OK {
			err = fmt.Errorf("%+v", v.Bad)
		}
		return err
	})
	c.EqualLedgers()
	checkNewSigningKey(c, old)
	opened(c, c.Nodes[0])
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes[:1], c.Nodes[2])
	for _, want := range []string{"audit journal repaired", "has been replaced", "rebuilding them from the records"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}

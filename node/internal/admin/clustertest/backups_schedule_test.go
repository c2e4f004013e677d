//go:build integration

package clustertest_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const interval = 2 * time.Minute

// scheduled gives every node the same schedule.
func scheduled(dir string, nodes int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Config: func(c *node.Config) { c.BackupDir, c.BackupInterval, c.BackupKeep = dir, interval, 2 }}
}

// sequences returns the last part of the names of the backups in dir, sorted.
func sequences(dir string) string {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.qbk*"))
	for i, p := range paths {
		paths[i] = strings.TrimSuffix(p[strings.LastIndexAny(p, "-/")+1:], ".qbk")
	}
	slices.Sort(paths)
	return strings.Join(paths, " ")
}

func awaitFiles(c *nodetest.Cluster, dir, want string) {
	c.T().Helper()
	c.Eventually("backups "+want, func() error {
		if got := sequences(dir); got != want {
			return errors.New(got)
		}
		return nil
	})
}

func pathOf(t *testing.T, dir string, seq int) string {
	paths, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("*-%d.qbk", seq)))
	if len(paths) != 1 {
		t.Fatalf("backup %d: %q", seq, paths)
	}
	return paths[0]
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func metric(n *nodetest.Node, name string) (v float64) {
	_, body := n.Fetch("GET", "/metrics", "", "")
	_, rest, _ := strings.Cut(body, "\nquorate_l5_backup_"+name+" ")
	_, _ = fmt.Sscan(rest, &v) // a missing metric is 0
	return v
}

func awaitCheck(c *nodetest.Cluster, n *nodetest.Node, status, detail string) {
	c.T().Helper()
	c.Eventually("the health check", func() error {
		d, err := n.Doctor(c.T().Context())
		for _, x := range d.Checks {
			if x.Name == "backups" && (x.Status != status || !strings.Contains(x.Detail, detail)) {
				return fmt.Errorf("%+v", x)
			}
		}
		return err
	})
}

func records(c *nodetest.Cluster, verb string) int {
	page, err := c.Admin.Audit(c.T().Context(), api.AuditFilter{Verb: verb, Shard: -1})
	must(c.T(), err)
	return len(page.Records)
}

// Three nodes that share a directory take one backup per interval, and delete only complete backups of their own.
func TestScheduleAndRetention(t *testing.T) {
	dir := t.TempDir()
	nodetest.Run(t, scheduled(dir, 3), func(t *testing.T, c *nodetest.Cluster) {
		awaitFiles(c, dir, "1")
		first := pathOf(t, dir, 1)
		whole, err := os.ReadFile(first)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, "manual.qbk"), whole, 0o600))
		must(t, os.WriteFile(strings.Replace(first, "-1.qbk", "-2.qbk.12345.partial", 1), whole[:9], 0o600))
		must(t, os.Truncate(first, int64(len(whole)-1)))
		awaitFiles(c, dir, "1 3 manual")
		c.Advance(2*interval + 10*time.Second)
		if got := sequences(dir); got != "1 4 5 manual" {
			t.Fatalf("after two more intervals: %s", got)
		}
		before := metric(c.Nodes[1], "last_success_timestamp_seconds")
		c.RestartAll()
		c.Advance(20 * time.Second)
		if got, after := sequences(dir), metric(c.Nodes[1], "last_success_timestamp_seconds"); got != "1 4 5 manual" || after != before || after == 0 {
			t.Errorf("after a restart: %s, last success %v, before %v", got, after, before)
		}
		if got := records(c, "backup"); got != 4 || !strings.Contains(c.Log(), "backup complete") {
			t.Errorf("%d audit records, want 4 and a log line", got)
		}
		awaitCheck(c, c.Nodes[2], "ok", "-5.qbk")

		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Advance(10 * interval)
		for _, n := range c.Nodes {
			n.Restart()
		}
		c.Advance(interval / 2)
		if got := sequences(dir); got != "1 5 6 manual" {
			t.Errorf("after downtime: %s", got)
		}
		c.Restore(node.RestoreConfig{Backup: pathOf(t, dir, 6)})
		awaitFiles(c, dir, "1 1 5 6 manual") // the restored cluster has another ID
	})
}

func TestFailureIsVisibleAndRetried(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	parent := filepath.Join(t.TempDir(), "mount")
	must(t, os.WriteFile(parent, nil, 0o600))
	dir := filepath.Join(parent, "backups")
	o := scheduled(dir, 3)
	all := o.Config
	o.Config = func(c *node.Config) {
		if c.NodeID == "n2" {
			all(c)
		}
	}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		awaitCheck(c, c.Nodes[0], "warn", "the scheduled backup on n2 failed")
		if metric(c.Nodes[1], "failing") != 1 || metric(c.Nodes[0], "last_failure_timestamp_seconds") == 0 || records(c, "backup_failed") == 0 {
			t.Error("the failure is missing from the metrics or the audit log")
		}
		must(t, os.Remove(parent))
		awaitCheck(c, c.Nodes[0], "ok", "-1.qbk on n2")
		if metric(c.Nodes[1], "failing") != 0 {
			t.Error("still failing")
		}
		c.Nodes[1].Kill()
		c.Advance(interval)
		awaitCheck(c, c.Nodes[0], "warn", "the last backup is 4m")
		if age := metric(c.Nodes[0], "age_seconds"); age < 2*interval.Seconds() {
			t.Errorf("age %v s", age)
		}
	})
}

// A backup that was taken under a clock far in the future neither blocks the schedule nor outlives newer ones.
func TestBackupFromTheFuture(t *testing.T) {
	dir := t.TempDir()
	var on atomic.Bool
	o := scheduled(dir, 1)
	all := o.Config
	o.Config = func(c *node.Config) {
		if on.Load() {
			all(c)
		}
	}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		awaitCheck(c, c.Nodes[0], "off", "no backup")
		v, err := c.Admin.Cluster(t.Context())
		must(t, err)
		name := fmt.Sprintf("%s-20990101T000000Z-%s-1.qbk", v.Cluster, v.ClusterID[:8])
		_, _, err = backup.Write(t.Context(), c.Admin, filepath.Join(dir, name), time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC))
		must(t, err)
		on.Store(true)
		c.RestartAll()
		c.Advance(interval / 2)
		if got := sequences(dir); got != "1 2" {
			t.Fatalf("after the start: %s", got)
		}
		awaitFiles(c, dir, "2 3")
	})
}

// Every node serves a whole backup and every member's verification, also without a replica of each shard.
func TestThroughOneNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 3, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		var id string
		for range 6 { // several chunks
			var text strings.Builder
			for text.Len() < 500_000 {
				text.WriteString(rand.Text())
			}
			id = c.Submit(api.TaskSpec{Action: "a", Target: "b", Input: []byte(`"` + text.String() + `"`)})
		}
		var stream bytes.Buffer
		var only *client.Client
		for _, n := range c.Nodes {
			only = c.Client(client.Config{URLs: []string{n.URL}, OnlyURLs: true, Patience: 3 * time.Second})
			stream.Reset()
			_, err := backup.Stream(t.Context(), only, &stream, t.TempDir(), time.Now())
			must(t, err)
			v, err := only.VerifyLedgerOf(t.Context(), "n1")
			if err != nil || !v.OK || v.NodeID != "n1" {
				t.Fatalf("n1 through %s: %+v, %v", n.ID, v, err)
			}
			if h, err := only.LedgerHeadOf(t.Context(), "n1", v.Heads[0].Shard, v.Heads[0].Size); err != nil || h.Hash != v.Heads[0].Hash {
				t.Errorf("head %+v, want %+v: %v", h, v.Heads[0], err)
			}
		}
		if got := records(c, "backup"); got != len(c.Nodes) {
			t.Errorf("%d audit records", got)
		}
		c.Nodes[0].Kill()
		c.ExpectCode("node_unreachable", nodetest.Err(only.VerifyLedgerOf(t.Context(), "n1")))
		c.ExpectCode("bad_parameter", nodetest.Err(only.VerifyLedgerOf(t.Context(), "n9")))
		path := filepath.Join(t.TempDir(), "streamed.qbk")
		must(t, os.WriteFile(path, stream.Bytes(), 0o600))
		c.Restore(node.RestoreConfig{Backup: path})
		c.AwaitState(id, "ready")
	})
}

// Verification names the cause, wherever a file is cut or changed.
func TestVerifyNamesTheCause(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	var whole []byte
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		var err error
		whole, err = os.ReadFile(c.Backup())
		must(t, err)
	})
	expect := func(what string, b []byte, cause string) {
		t.Helper()
		if _, err := backup.CheckReader(bytes.NewReader(b), "f"); !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), cause) {
			t.Fatalf("%s: %v, want %q", what, err, cause)
		}
	}
	expect("empty", nil, "it is empty")
	expect("text", []byte("hello, world"), "not a Quorate backup")
	expect("gzip", []byte{0x1f, 0x8b, 8, 0, 0, 0}, "decompress")
	expect("longer", append(slices.Clone(whole), 0), "altered")
	for i := 4; i < len(whole); i++ {
		expect(fmt.Sprint("cut at ", i), whole[:i], "it is truncated")
		changed := slices.Clone(whole)
		changed[i] ^= 0x10
		expect(fmt.Sprint("changed at ", i), changed, "altered")
	}
	if _, err := backup.CheckReader(io.MultiReader(bytes.NewReader(whole[:99]), failingReader{}), "f"); err == nil || errors.Is(err, backup.ErrDamaged) {
		t.Errorf("a read error: %v", err)
	}
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, os.ErrPermission }

func TestInvalidSchedule(t *testing.T) {
	data := t.TempDir()
	for says, c := range map[string]node.Config{
		"set --backup-dir": {BackupInterval: time.Hour},
		"at least 1s":      {BackupDir: "b", BackupInterval: time.Millisecond},
		"to keep":          {BackupDir: "b", BackupKeep: -1},
		"outside":          {BackupDir: filepath.Join(data, "b"), DiskBudgetBytes: 1 << 30},
	} {
		c.DataDir, c.APIAddr, c.PeerAddr, c.GossipAddr = data, "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
		n, err := node.Open(c)
		if err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
}

// A backup stays possible during an upgrade, and says what it lacks.
func TestBackupWithoutTrustScoresWarns(t *testing.T) {
	var format atomic.Uint32
	format.Store(2)
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		via := c.Follower(0)
		c.Admin = c.ClientOf(via)
		began := time.Now()
		c.Backup()
		awaitCheck(c, via, "warn", "trust scores are missing")
		format.Store(3)
		c.Advance(time.Minute)
		c.Eventually("the report", func() error {
			return c.ClientOf(via).RecordBackup(t.Context(), api.BackupReport{StartedAt: began, File: "during.qbk"})
		})
		for _, n := range c.Nodes {
			awaitCheck(c, n, "warn", "during.qbk; trust scores are missing")
		}
		c.Backup()
		for _, n := range c.Nodes {
			awaitCheck(c, n, "ok", "")
		}
	})
}

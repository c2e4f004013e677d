package node

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
)

// Nodes that share a cluster key form a cluster. Each stores the key and prefers it to a different
// one that is configured later. A node without the key cannot join and logs why.
func TestClusterKey(t *testing.T) {
	t.Parallel()
	key := NewClusterKey()
	var log syncBuffer
	var configs []Config
	c := startCluster(t, 3, func(cfg *Config) {
		cfg.ClusterKey, cfg.Logger = key, slog.New(slog.NewTextHandler(&log, nil))
		configs = append(configs, *cfg)
	})
	c.register(c.nodes[0], "a", "do:it")
	id := c.submit(c.nodes[1], api.TaskSpec{Action: "do", Target: "it"})
	if v := c.settle(c.nodes[0], "a", c.lease(c.nodes[0], "a", 10), "complete"); v.Error != nil {
		t.Fatalf("%+v", v.Error)
	}
	if x := c.task(c.nodes[2], id); x.State != "completed" {
		t.Errorf("%+v", x)
	}
	kept := filepath.Join(configs[2].DataDir, secretFile)
	if st, err := os.Stat(kept); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the copy: %v, %v", st, err)
	}

	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	again := configs[2]
	again.ClusterKey = NewClusterKey() // a wrong key; the stored one wins
	n, err := Open(again)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[2] = n
	c.eventually("it is a member again", n.Ready)
	if !strings.Contains(log.String(), "is not this cluster's") {
		t.Error("the wrong key was not logged")
	}

	var outside syncBuffer
	stranger, err := Open(Config{DataDir: t.TempDir(), NodeID: "n9", Cluster: again.Cluster, BootstrapExpect: 1, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Join: []string{c.nodes[0].GossipAddr()}, Logger: slog.New(slog.NewTextHandler(&outside, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	c.eventually("a log message about encrypted gossip", func() error {
		if s := outside.String(); !strings.Contains(s, "encrypt") {
			return errors.New(s)
		}
		return nil
	})
	if stranger.Ready() == nil {
		t.Error("the node without the key formed its own cluster")
	}
	if strings.Contains(log.String()+outside.String(), string(bytes.TrimSpace(key))[30:40]) {
		t.Error("the key is in the log")
	}
}

// With a cluster key, a node joins through the peer port and needs no API.
func TestJoinWithKey(t *testing.T) {
	t.Parallel()
	key := NewClusterKey()
	c := startCluster(t, 3, func(cfg *Config) { quickHealth(cfg); cfg.ClusterKey = key })
	for _, n := range c.nodes {
		if err := n.server.Close(); err != nil {
			t.Fatal(err)
		}
	}
	cfg := Config{DataDir: filepath.Join(c.dir, "n4"), NodeID: "n4", Cluster: c.name(), ClusterKey: key, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Join: []string{c.nodes[0].GossipAddr()}, Logger: memberLogger(t)}
	quickHealth(&cfg)
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	c.eventually("the join to be refused", func() error {
		if s := n.joinBlockedReason.Load(); s == nil || !strings.Contains(*s, "admit") {
			return errors.New("not yet")
		}
		return nil
	})
	c.eventually("it is admitted", func() error {
		_, err := c.nodes[0].AddNode(t.Context(), "n4", "", "ann")
		return err
	})
	c.eventually("it is a member", n.Ready)
}

// Without InsecureListen, no combination of options exposes an unauthenticated or unencrypted
// listener outside loopback.
func TestListenerSecurity(t *testing.T) {
	old := t.TempDir() // a member of a cluster without a key
	if _, err := bootstrap.Open(files.FS{}, old, "n1", "quorate"); err != nil {
		t.Fatal(err)
	}
	id, err := bootstrap.Load(files.FS{}, old)
	if err != nil {
		t.Fatal(err)
	}
	id.ClusterID, id.Shards, id.Voters = bootstrap.ID{1}, 2, []bootstrap.Voter{{RaftID: id.RaftID, NodeID: "n1"}}
	if err := id.Save(files.FS{}, old); err != nil {
		t.Fatal(err)
	}
	for mix := range 1 << 6 {
		has := func(bit int) bool { return mix>>bit&1 == 1 }
		key, auth, cert, ca, insecure, older := has(0), has(1), has(2), has(3), has(4), has(5)
		cfg := Config{DataDir: t.TempDir(), APIAddr: "0.0.0.0:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Auth: auth, InsecureListen: insecure}
		if older {
			cfg.DataDir = old
		}
		if key {
			cfg.ClusterKey = NewClusterKey()
		}
		if cert {
			cfg.TLSCert, cfg.TLSKey = "cert", "key"
		}
		if ca {
			cfg.TLSCA = "ca"
		}
		asked := auth || key && !older // whether tokens are required
		safe := insecure || ca || (key || cert) && asked
		if ca && !cert {
			safe = false // a CA without a certificate is invalid
		}
		cfg = cfg.withDefaults()
		if err := cfg.validate(); (err == nil) != safe {
			t.Errorf("key %t, auth %t, certificate %t, CA %t, insecure %t, older cluster %t: %v", key, auth, cert, ca, insecure, older, err)
		}
		cfg.APIAddr, cfg.PeerAddr = "127.0.0.1:0", "0.0.0.0:0"
		if err := cfg.validate(); (err == nil) != ((key || insecure) && (cert || !ca)) {
			t.Errorf("peers: key %t, insecure %t: %v", key, insecure, err)
		}
	}
	_, err = Open(Config{DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", ClusterKey: []byte("no key")})
	if err == nil || !strings.Contains(err.Error(), "quorate keygen") {
		t.Errorf("%v", err)
	}
}

// A rolling restart adds a key to a cluster that had none, and keeps its data.
func TestClusterGetsAKey(t *testing.T) {
	t.Parallel()
	key := NewClusterKey()
	var configs []Config
	c := startCluster(t, 3, func(cfg *Config) { configs = append(configs, *cfg) })
	before := c.submit(c.nodes[0], api.TaskSpec{Action: "do", Target: "it"})
	for i := range c.nodes {
		if err := c.nodes[i].Close(); err != nil {
			t.Fatal(err)
		}
		configs[i].ClusterKey = key
		for k, n := range c.nodes {
			if k != i {
				configs[i].Join = append(configs[i].Join, n.GossipAddr())
			}
		}
		n, err := Open(configs[i])
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[i] = n
		if i == 1 { // the first node was waiting for a quorum
			c.eventually("two nodes with the key to be ready", func() error { return errors.Join(c.nodes[0].Ready(), c.nodes[1].Ready()) })
		}
	}
	c.eventually("all are ready", func() error { return errors.Join(c.nodes[0].Ready(), c.nodes[1].Ready(), c.nodes[2].Ready()) })
	if x := c.task(c.nodes[2], before); x.State != "ready" {
		t.Errorf("%+v", x)
	}
}

package node

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
)

// Open reports all configuration errors together.
func TestConfigErrors(t *testing.T) {
	_, err := Open(Config{NodeID: "-x-", APIAddr: "0.0.0.0:1", PeerAddr: "non sense", Join: []string{"n1:x"}, Advertise: "0.0.0.0", BootstrapExpect: 2, Shards: 100, Cluster: "a b"})
	for _, want := range []string{"data directory is missing", `node ID "-x-"`, "outside loopback", `peer address "non sense" is not an address`, `join address: "n1:x"`, `advertise address: "0.0.0.0"`, "bootstrap-expect 2", "shards 100", `cluster name "a b"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not contain %q", err, want)
		}
	}
}

func TestInvalidAutoApprove(t *testing.T) {
	if _, err := Open(Config{AutoApprove: []string{"deploy"}}); err == nil || !strings.Contains(err.Error(), `auto-approve: pattern "deploy" is not ACTION:TARGET`) {
		t.Errorf("a node's configuration: %v", err)
	}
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

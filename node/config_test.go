package node

import (
	"strings"
	"testing"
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

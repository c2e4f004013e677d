//go:build integration

package clustertest_test

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// requireClosed fails if a node serves a caller without a token.
func requireClosed(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	for _, n := range c.Running() {
		resp, err := c.NewHost().HTTP().Get(strings.Replace(n.URL, "https", "http", 1) + "/v1/tokens")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s answers %s without a token", n.ID, resp.Status)
		}
	}
}

func readKey(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile("../security/testdata/" + name + ".key")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Release 688a257 wrote these backups of one secure cluster: when it was new, and after
// it got a token, a credential and a rotated key.
func TestReleasedBackupsComeBackSecure(t *testing.T) {
	for _, x := range []struct {
		name, key             string
		needsKey, verifiesKey bool
	}{{"bare", "first", false, false}, {"tokens", "first", true, false}, {"secret", "first", true, true}, {"rotated", "rotated", true, true}} {
		t.Run(x.name, func(t *testing.T) {
			var key []byte
			nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.ClusterKey = key }}, func(t *testing.T, c *nodetest.Cluster) {
				if key = readKey(t, x.key); !x.verifiesKey {
					key = node.NewClusterKey() // a mistake that the next start corrects
				}
				r := c.Restore(node.RestoreConfig{Backup: "../security/testdata/688a257-" + x.name + ".qbk"})
				requireClosed(t, c)
				key = readKey(t, x.key)
				c.Nodes[0].Restart()
				c.AwaitReady()
				requireClosed(t, c)

				s, err := security.Dir{Path: r.Nodes[0].DataDir}.Load() // as the restore left it
				if err != nil {
					t.Fatal(err)
				}
				if _, err := security.Decide(s, security.Options{}); (err != nil) != x.needsKey {
					t.Errorf("start without a key: %v", err)
				}
				if _, err := security.Decide(s, security.Options{Key: node.NewClusterKey()}); (err != nil) != x.verifiesKey {
					t.Errorf("start with a wrong key: %v", err)
				}
				d, err := security.Decide(s, security.Options{Key: key, API: "0.0.0.0:1"})
				if err != nil {
					t.Fatal(err)
				}
				if v, err := c.Nodes[0].Cluster(t.Context()); err != nil || v.Authority != d.Ring.Authority() {
					t.Errorf("the node uses key %s: %v", v.Authority, err)
				}
				if v, err := c.Nodes[0].Credential(t.Context(), "svc"); x.verifiesKey && (err != nil || v.Problem != "") {
					t.Errorf("credential: %+v, %v", v, err)
				}
			})
		})
	}
}

func TestSurvivorAndNewNodeStaySecure(t *testing.T) {
	original := node.NewClusterKey()
	key := original
	nodetest.Run(t, nodetest.Options{Secure: true, Config: func(c *node.Config) { c.ClusterKey = key }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Token(api.NewToken{Name: "viewer", Roles: []string{api.RoleViewer}})
		survivor := c.Leader(0)
		survivor.Kill() // the tokens are in its log, not in a checkpoint
		key = nil
		if r := c.Restore(node.RestoreConfig{Survivor: survivor.Export()}); len(r.Tokens) != 2 || !r.KeyStored {
			t.Errorf("%+v", r)
		}
		key = original
		added := c.AddNode()
		requireClosed(t, c)
		if !bytes.Equal(added.Router().CursorKey, survivor.Router().CursorKey) {
			t.Error("the new node would reject the other nodes' cursors")
		}
	})
}

func TestAuthFlagIsRememberedAndInherited(t *testing.T) {
	auth := true
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.Auth = auth }}, func(t *testing.T, c *nodetest.Cluster) {
		auth = false
		c.Nodes[0].Restart()
		c.AddNode()
		requireClosed(t, c)
	})
}

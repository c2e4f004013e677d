package node

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/join"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/files"
)

func (c *Config) securityDir() security.Dir {
	return security.Dir{FS: files.FS{FS: c.FS}, Path: c.DataDir}
}

func (c *Config) securityOptions() security.Options {
	return security.Options{Key: c.ClusterKey, AcceptNewKey: c.AcceptNewKey, Auth: c.Auth, NoAuth: c.NoAuth, ServerCert: c.TLSCert != "",
		ClientCerts: c.TLSCA != "", InsecureListen: c.InsecureListen, API: c.APIAddr, Peer: c.PeerAddr, Gossip: c.GossipAddr}
}

// decideSecurity chooses the security settings from the configuration and the data directory. It writes nothing.
func (c *Config) decideSecurity() (security.Decision, error) {
	s, err := c.securityDir().Load()
	if err != nil {
		return security.Decision{}, err
	}
	return security.Decide(s, c.securityOptions())
}

// enforce saves the security settings d in the data directory and applies them to the API.
func (n *Node) enforce(d security.Decision) error {
	if err := n.cfg.securityDir().Save(d.State); err != nil {
		return err
	}
	for _, w := range d.Warnings {
		n.cfg.Logger.Warn("check this node's security settings", "layer", "L2", "reason", w)
	}
	if n.cfg.FirstToken != nil && !d.Tokens {
		n.cfg.Logger.Warn("a first token is set, but the API accepts callers without a token; add --cluster-key or --auth", "layer", "L2")
	}
	n.requireToken.Store(d.Tokens)
	n.authMode.Store(&d.Authentication)
	return nil
}

// setupSecurity sets up authentication of callers and peers before any listener opens.
func (n *Node) setupSecurity(d security.Decision) error {
	if err := n.enforce(d); err != nil || d.Ring == nil {
		return err
	}
	if !d.Member {
		n.id.Asks = true // saved when the cluster forms; earlier releases read only this field
	}
	s, err := pki.NewNode(d.Ring, n.cfg.Cluster, n.id.NodeID)
	if err != nil {
		return err
	}
	n.cfg.ring, err = keyring.Open(n.cfg.securityDir(), *d.Ring, s)
	return err
}

// adoptSecurity adopts the authentication mode and the sealing key of the cluster that admits this
// node. It runs once, before the node opens its store.
func (n *Node) adoptSecurity(id bootstrap.Identity, a join.Response) error {
	if n.cfg.ring != nil && a.Seal != nil {
		if err := n.cfg.ring.SetSeal(a.Seal); err != nil {
			return err
		}
	}
	s, err := n.cfg.securityDir().Load()
	if err != nil {
		return err
	}
	d, err := security.Join(s, n.cfg.securityOptions(), a.Mode())
	if err != nil {
		return err
	}
	if id.Asks && d.Authentication != api.AuthToken {
		id.Asks = false
		if err := id.Save(files.FS{FS: n.cfg.FS}, n.cfg.DataDir); err != nil {
			return err
		}
	}
	return n.enforce(d)
}

// NewClusterKey generates a key for Config.ClusterKey.
func NewClusterKey() []byte { return []byte(pki.NewKey().Text() + "\n") }

// ClusterCA returns the PEM certificate of the CA that is derived from a cluster key. The file
// cluster.key of a node has two keys during a rotation; the result then has two certificates.
func ClusterCA(key []byte) ([]byte, error) {
	r, err := pki.ReadRing(key)
	if err != nil {
		return nil, err
	}
	return r.PEM()
}

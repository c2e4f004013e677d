package node

import (
	"context"
	"crypto/tls"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/enrol"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/problem"
)

// InviteNode creates a single-use invitation for an admitted node. The node's host uses the invitation to
// fetch the cluster key.
func (n *Node) InviteNode(ctx context.Context, nodeID, by string) (api.Invitation, error) {
	return on(n, func(c *core) (api.Invitation, error) {
		if n.cfg.ring == nil {
			return api.Invitation{}, problem.NoClusterKey()
		}
		token, end, err := c.tokenService.Invite(as(ctx, by), nodeID)
		if err != nil {
			return api.Invitation{}, err
		}
		text, err := enrol.Invitation{Authority: n.cfg.ring.Authority(), API: c.APIAddrs(), Token: token}.Encode()
		return api.Invitation{NodeID: nodeID, Token: text, ExpiresAt: end}, err
	})
}

// EnrolNode returns the cluster key, node ID and join addresses to an invited host.
func (n *Node) EnrolNode(ctx context.Context) (api.Enrolment, error) {
	return on(n, func(c *core) (api.Enrolment, error) {
		id, err := c.tokenService.Enrol(ctx)
		if err != nil {
			return api.Enrolment{}, err
		}
		e := api.Enrolment{Cluster: n.cfg.Cluster, NodeID: id}
		for _, m := range n.members() {
			if !m.Meta.Gateway {
				e.Join = append(e.Join, m.Addr)
			}
		}
		r := n.cfg.ring.Now()
		e.ClusterKey = r.Text()
		return e, nil
	})
}

// Enrol initializes a new node's data directory from an invitation created by InviteNode. Open then
// needs no NodeID, ClusterKey or Join.
func Enrol(ctx context.Context, dir, text string) (api.Enrolment, error) {
	return EnrolWithCertificate(ctx, dir, text, nil)
}

// EnrolWithCertificate is like [Enrol], for a cluster whose API requires a client certificate
// (Config.TLSCA).
func EnrolWithCertificate(ctx context.Context, dir, text string, certs []tls.Certificate) (api.Enrolment, error) {
	return enrol.Accept(ctx, dir, text, certs)
}

// applyEnrolment fills in the cluster name and join addresses from the data directory.
func (c *Config) applyEnrolment() {
	disk := files.FS{FS: c.FS}
	if id, err := bootstrap.Load(disk, c.DataDir); err == nil && c.Cluster == "" {
		c.Cluster = id.Cluster
	}
	if len(c.Join) == 0 {
		c.Join = seeds(enrol.Seeds(disk, c.DataDir))
	}
}

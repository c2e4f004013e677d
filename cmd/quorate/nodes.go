package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type nodeCmd struct {
	List     nodeListCmd     `cmd:"" help:"List nodes."`
	Add      nodeAddCmd      `cmd:"" help:"Admit a new node and print the command to run on its host."`
	Join     nodeJoinCmd     `cmd:"" help:"Create a new node's data directory from an invitation on standard input."`
	Promote  nodePromoteCmd  `cmd:"" help:"Make a node a full member now. Also cancels maintenance, a drain or an unfinished removal."`
	Maintain nodeMaintainCmd `cmd:"" help:"Put a node in maintenance, so that its replicas are not moved while it is down."`
	Drain    nodeDrainCmd    `cmd:"" help:"Move a node's replicas and leaderships to other nodes."`
	Remove   nodeRemoveCmd   `cmd:"" help:"Permanently remove a node, running or not. Several dead nodes can be removed concurrently."`
}

// Help returns the details that --help prints.
func (*nodeCmd) Help() string {
	return `A node that is unreachable for --repair-after (5 minutes) is marked away until
it returns. Its replicas move to other nodes, if at least as many remain as
the replication factor.

A removed node cannot return with its data directory, nor a known node with an
empty one unless it has --rejoin. Either exits with the reason.`
}

type nodeListCmd struct {
	clusterView `embed:""`
}

// Help returns the details that --help prints.
func (*nodeListCmd) Help() string {
	return `The list includes nodes that await admission. A new node is a learner until it
has caught up and been healthy for 5 s. Shards are then rebalanced onto it.`
}

func (c *nodeListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Nodes(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	printMembers(con, v.Nodes)
	return nil
}

func printMembers(con console, nodes []api.ClusterNode) {
	printList(con.out, "NODE STATE REACHABLE SHARDS SHOULD-LEAD API PEER RAFT-ID", nodes, func(n api.ClusterNode) []string {
		reach := paint(con.out, green, "yes")
		if !n.Reachable {
			reach = paint(con.out, red, "no")
		}
		if n.State == "admitted" || n.State == "removed" {
			reach = "-"
		}
		var shards []string
		for _, s := range n.Shards {
			shards = append(shards, strconv.Itoa(int(s)))
		}
		return []string{n.NodeID, n.State, reach, dash(strings.Join(shards, ",")), strconv.Itoa(n.Leads), dash(n.APIAddr), dash(n.PeerAddr), dash(n.RaftID)}
	})
	for _, n := range nodes {
		if n.State == api.NotAdmitted {
			printToAdmit(con, n.NodeID)
		}
	}
}

// printToAdmit prints the command that an operator runs to admit a node that is waiting to join.
func printToAdmit(con console, nodeID string) {
	say(con.out, "%s is waiting to be admitted: quorate node add --node-id %s\n", nodeID, nodeID)
}

type nodeAddCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" optional:"" help:"ID of the new node."`
	NodeID   string `name:"node-id" help:"ID of the new node, as an alternative to the argument."`
	Peer     string `help:"Peer address that the node must use (default port 7701)." placeholder:"ADDR"`
	ReuseID  bool   `name:"reuse-id" env:"-" help:"Accept the ID of a removed node. The new node needs an empty data directory."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*nodeAddCmd) Help() string {
	return `The invitation is valid once, for that node, for one hour. "quorate node add"
issues another. A new node can reuse a removed node's address.

A node that joins a cluster that requires authentication requires it too. If
the cluster does not, a node with a key still requires tokens, unless its API
is on loopback or it has --insecure-listen.`
}

func (c *nodeAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if _, err := api.Address(c.Peer, api.PeerPort); err != nil && c.Peer != "" {
		return usageError{fmt.Errorf("--peer %w", err)}
	}
	if (c.ID == "") == (c.NodeID == "") {
		return usageError{errors.New("specify the new node's ID, either as an argument or with --node-id")}
	}
	c.NodeID += c.ID
	add := cl.AddNode
	if c.ReuseID {
		add = cl.ReadmitNode
	}
	n, err := add(ctx, c.NodeID, c.Peer)
	if err != nil || c.JSON {
		return asJSON(con, n, err)
	}
	printForecast(con, c.NodeID, n.WillHold)
	switch x, err := cl.InviteNode(ctx, c.NodeID); {
	case err == nil:
		return say(con.out, "node %s is admitted. Within an hour, run this on its host, followed by quorate start with the same --data-dir:\n\n  echo %s | quorate node join --data-dir /var/lib/quorate\n", c.NodeID, x.Token)
	case !slices.Contains([]string{"no_cluster_key", "no_such_resource"}, problem(err).Code): // older releases do not support invitations
		return err
	}
	return say(con.out, "node %s is admitted; if it is not running yet, start it with --node-id %s --join ADDRESS (a member's gossip address)\n", c.NodeID, c.NodeID)
}

type nodeJoinCmd struct {
	DataDir string `required:"" placeholder:"DIR" help:"Data directory of the new node."`
	TLSCert string `name:"tls-cert" placeholder:"FILE" help:"Client certificate (PEM), if the members require one." env:"QUORATE_TLS_CERT"`
	TLSKey  string `name:"tls-key" placeholder:"FILE" help:"Private key (PEM) for --tls-cert." env:"QUORATE_TLS_KEY"`
}

// Help returns the details that --help prints.
func (*nodeJoinCmd) Help() string {
	return `The new host verifies the cluster with the CA fingerprint in the invitation
before it sends anything, and then downloads the cluster key and the members'
addresses. The new host must be able to reach the members' API addresses.

A node that is not yet a member cannot forward requests to members that
require client certificates.`
}

// Run reads an invitation from standard input and uses it to initialize the data directory.
func (c *nodeJoinCmd) Run(ctx context.Context, con console) error {
	b, err := io.ReadAll(io.LimitReader(con.in, maxInvitation))
	if err != nil {
		return err
	}
	certs, err := logins.TLS{Cert: c.TLSCert, Key: c.TLSKey}.Certificates()
	if err != nil {
		return usageError{err}
	}
	e, err := node.EnrolWithCertificate(ctx, c.DataDir, string(b), certs)
	if err != nil {
		return err
	}
	return say(con.out, "%s is ready for node %s of cluster %s; run `quorate start --data-dir %s` with the node's listen addresses\n", c.DataDir, e.NodeID, e.Cluster, c.DataDir)
}

// maxInvitation limits the size of an invitation.
const maxInvitation = 64 << 10

type nodePromoteCmd struct{ nodeChange }

// Help returns the details that --help prints.
func (*nodePromoteCmd) Help() string {
	return `A removal can be cancelled until "quorate node list" shows the node as
removed.`
}

func (c *nodePromoteCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.change(ctx, con, cl, "promote", func(*api.ClusterNode) bool { return true })
}

type nodeMaintainCmd struct{ nodeChange }

func (c *nodeMaintainCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.change(ctx, con, cl, "maintenance", func(*api.ClusterNode) bool { return true })
}

type nodeDrainCmd struct{ nodeChange }

// Help returns the details that --help prints.
func (*nodeDrainCmd) Help() string {
	return `Only one node can drain at a time, but removals can run concurrently. If a
node dies while it is receiving replicas, remove it too.`
}

func (c *nodeDrainCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.change(ctx, con, cl, "drain", func(n *api.ClusterNode) bool { return n.Hosts == 0 })
}

type nodeRemoveCmd struct {
	nodeChange
	Yes bool `short:"y" env:"-" help:"Do not ask for confirmation."`
}

func (*nodeRemoveCmd) Help() string {
	return `The node's replicas move first. It then drains its clients as on SIGTERM, is removed, and exits. Until then, "quorate node promote" cancels the removal; a node that has begun to drain restarts itself.

If the cluster will survive no further failure, the command prints a warning. At a terminal, it also asks for confirmation.`
}

func (c *nodeRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := c.resolveHost(ctx, cl); err != nil {
		return err
	}
	if err := c.confirm(ctx, con, cl); err != nil {
		return err
	}
	if err := c.change(ctx, con, cl, "remove", func(n *api.ClusterNode) bool { return n.State == "removed" }); err != nil || c.JSON {
		return err
	}
	if _, err := cl.KeyRotation(ctx); err != nil {
		return nil //nolint:nilerr // the cluster has no key, or runs an older release
	}
	return say(con.err, "%s keeps the cluster key if it has received it; run `quorate cluster rotate-key` once the removal completes\n", c.ID)
}

// nodeChange has the flags of promote, maintain, drain and remove.
type nodeChange struct {
	apiFlags `embed:""`
	ID       string        `arg:"" help:"Node ID, or the host name in a default ID: n2 for n2-5f3a9c01."`
	Wait     time.Duration `help:"Wait up to this long for the change to complete." placeholder:"DURATION"`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *nodeChange) change(ctx context.Context, con console, cl *client.Client, verb string, done func(*api.ClusterNode) bool) error {
	if err := c.resolveHost(ctx, cl); err != nil {
		return err
	}
	n, err := c.await(ctx, cl, verb, done)
	if err != nil || c.JSON {
		return asJSON(con, n, err)
	}
	if n.NodeID == "" {
		return say(con.out, "node %s is no longer admitted\n", c.ID)
	}
	printMembers(con, []api.ClusterNode{n})
	return nil
}

// await requests a change to the node. With --wait, it then polls until the function done returns true.
func (c *nodeChange) await(ctx context.Context, cl *client.Client, verb string, done func(*api.ClusterNode) bool) (api.ClusterNode, error) {
	n, err := cl.ChangeNode(ctx, c.ID, verb)
	if err != nil {
		return n, err
	}
	defer explainWait(ctx, "the cluster to %s node %s", verb, c.ID)()
	for deadline := time.Now().Add(c.Wait); c.Wait > 0 && !done(&n); {
		if time.Now().After(deadline) {
			return n, api.Errorf(504, 5, "still_under_way", api.RetryLater, "node %s is still %s after %v", c.ID, n.State, c.Wait).
				WithHint("the change continues in the background; check it with `quorate node list`")
		}
		if !ctxtime.Sleep(ctx, 500*time.Millisecond) {
			return n, ctx.Err()
		}
		list, err := cl.Nodes(ctx)
		if err != nil {
			return n, err
		}
		for _, x := range list.Nodes {
			if x.NodeID == c.ID {
				n = x
			}
		}
	}
	return n, nil
}

package members

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/address"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// The operations in this file change cluster membership. The loop in admin.go then moves the replicas.

// nodesRequest is a membership operation. It runs on the control shard's leader, because only the
// leader knows the learners' progress.
type nodesRequest struct {
	Verb     string          `json:"verb"` // list, local, add, promote, drain, remove, join
	NodeID   string          `json:"node_id,omitempty"`
	PeerAddr string          `json:"peer_addr,omitempty"`
	By       string          `json:"by,omitempty"`
	Join     api.JoinRequest `json:"join"`
	Reuse    bool            `json:"reuse,omitempty"`  // add and join: the node ID may have belonged to another raft ID
	Damaged  Damaged         `json:"damaged,omitzero"` // join
}

type nodesResponse struct {
	Nodes   []api.ClusterNode `json:"nodes,omitempty"`
	Joined  api.JoinAnswer    `json:"joined"`
	Failing []string          `json:"failing,omitempty"` // local: the changes that keep failing
}

func (n *Members) onNodes(ctx context.Context, q nodesRequest) (nodesResponse, error) {
	return route.QueryLeader(ctx, n.Router, spec.ControlShard, route.MethodNodes, q, n.nodesHere)
}

// Nodes lists the cluster's nodes: members, admitted nodes that have not joined yet, and
// removed ones.
func (n *Members) Nodes(ctx context.Context) (api.NodeList, error) {
	a, err := n.onNodes(ctx, nodesRequest{Verb: "list"})
	return api.NodeList{Nodes: a.Nodes}, err
}

// AddNode admits a node ID, so that the node can join when it starts.
func (n *Members) AddNode(ctx context.Context, in api.AddNode) (api.ClusterNode, error) {
	if n.NoListen {
		return api.ClusterNode{}, problem.ChangeRefused(errors.New("no node can join, because this one runs with NoListen")).WithHint("open the same data directory without NoListen")
	}
	nodeID, peerAddr := in.NodeID, in.PeerAddr
	if !IsNodeID(nodeID) {
		return api.ClusterNode{}, problem.InvalidNodeID(nodeID, WantNodeID)
	}
	if peerAddr != "" {
		var err error
		if peerAddr, err = address.ParseAdvertised(peerAddr, api.PeerPort); err != nil {
			return api.ClusterNode{}, problem.InvalidAddress(nodeID, err)
		}
	}
	if in.ReuseID {
		if err := n.RequireFormat(ctx, ledger.Format3, "reusing a node ID"); err != nil {
			return api.ClusterNode{}, err
		}
	}
	if err := n.AwaitControl(ctx); err != nil {
		return api.ClusterNode{}, err
	}
	forecast := n.forecast(nodeID) // a running node joins at once, and would then be counted twice
	x, err := n.changeNode(ctx, nodesRequest{Verb: "add", NodeID: nodeID, PeerAddr: peerAddr, Reuse: in.ReuseID})
	if err == nil && n.AwaitControl(ctx) == nil {
		x.WillHold = forecast
	}
	return x, err
}

// PromoteNode immediately makes a joining node a full member, or cancels a drain.
func (n *Members) PromoteNode(ctx context.Context, nodeID string) (api.ClusterNode, error) {
	return n.changeNode(ctx, nodesRequest{Verb: "promote", NodeID: nodeID})
}

// DrainNode starts moving a node's replicas and leaderships to other nodes.
func (n *Members) DrainNode(ctx context.Context, nodeID string) (api.ClusterNode, error) {
	return n.changeNode(ctx, nodesRequest{Verb: "drain", NodeID: nodeID})
}

// MaintainNode puts a node in maintenance: its replicas do not move, however long it is down.
// PromoteNode ends maintenance.
func (n *Members) MaintainNode(ctx context.Context, nodeID string) (api.ClusterNode, error) {
	return n.changeNode(ctx, nodesRequest{Verb: "maintenance", NodeID: nodeID})
}

// RemoveNode permanently removes a node. For a node that has not joined yet, it revokes the
// admission.
func (n *Members) RemoveNode(ctx context.Context, nodeID string) (api.ClusterNode, error) {
	return n.changeNode(ctx, nodesRequest{Verb: "remove", NodeID: nodeID})
}

func (n *Members) changeNode(ctx context.Context, q nodesRequest) (api.ClusterNode, error) {
	q.By = api.CallerOf(ctx).Name
	a, err := n.onNodes(ctx, q)
	if err != nil || len(a.Nodes) == 0 { // the node had not joined yet
		return api.ClusterNode{State: "removed", Shards: []uint32{}}, err
	}
	return a.Nodes[0], nil
}

// Join handles a node's join request; see join.go in package node.
func (n *Members) Join(ctx context.Context, j api.JoinRequest) (api.JoinAnswer, error) {
	a, err := n.onNodes(ctx, nodesRequest{Verb: "join", Join: j})
	return a.Joined, err
}

// nodesHere runs an operation on the control shard's leader. Any node responds to "local" with its own view.
func (n *Members) nodesHere(ctx context.Context, q nodesRequest) (nodesResponse, error) {
	if e := spec.CheckBy(q.By); e != nil {
		return nodesResponse{}, e
	}
	if e := spec.CheckNames("a node's ID", q.NodeID, q.Join.NodeID); e != nil {
		return nodesResponse{}, e
	}
	if q.Verb == "local" {
		return nodesResponse{Nodes: n.listNodes(q.NodeID), Failing: n.failed.describe(n.Cfg.Now())}, nil
	}
	if _, err := n.Store.ReadIndex(ctx, spec.ControlShard); err != nil {
		return nodesResponse{}, err
	}
	unplaced := false
	n.Control.View(func(c *control.Control) { unplaced = c.Cluster().Name != "" && len(c.Members()) == 0 })
	if unplaced { // a new or restored cluster is ready before the administrator's first pass
		n.beginPlacement()
	}
	var cmd ledger.Command
	var err error
	switch q.Verb {
	case "list":
		return nodesResponse{Nodes: n.listNodes("")}, nil
	case "join":
		return n.joinHere(ctx, q.Join, q.Reuse, q.Damaged)
	case "add":
		cmd = &control.NodeAdmit{NodeID: q.NodeID, PeerAddr: q.PeerAddr, By: q.By}
		if q.Reuse {
			cmd = &control.NodeReadmit{NodeID: q.NodeID, PeerAddr: q.PeerAddr, By: q.By}
		}
		err = n.decideWithinLimit(ctx, q.NodeID, cmd)
	default:
		err = n.changeState(ctx, q)
	}
	if err != nil {
		return nodesResponse{}, err
	}
	return nodesResponse{Nodes: n.listNodes(q.NodeID)}, nil
}

// lockMembership orders the commands that depend on the current members. It is held from reading them until the
// command is applied. Only the leader of the control shard proposes such commands.
func (n *Members) lockMembership(ctx context.Context) error {
	select {
	case n.deciding <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *Members) unlockMembership() { <-n.deciding }

// changeState changes a member's state as q requests.
func (n *Members) changeState(ctx context.Context, q nodesRequest) error {
	if err := n.lockMembership(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	cmd, err := n.stateCommand(ctx, q)
	if err != nil {
		return err
	}
	return n.decideNode(ctx, cmd)
}

// decideNode proposes a membership command to the control shard, and returns a rejection as an
// error.
func (n *Members) decideNode(ctx context.Context, cmd ledger.Command) error {
	a := n.DoLocal(ctx, spec.ControlShard, []ledger.Command{cmd})[0]
	if a.Err != nil {
		return a.Err
	}
	if a.Outcome.Code == ledger.OK {
		return nil
	}
	e := problem.RefusedChange(a.Outcome)
	if a.Outcome.Code != ledger.LastMembers {
		return e
	}
	var members []control.Member
	n.Control.View(func(c *control.Control) { members = c.Members() })
	for _, m := range members {
		if m.State == control.MemberRemoving {
			e = e.WithHint("%s; or, if %s still runs, cancel its removal with `quorate node promote %s`", e.Hint, m.NodeID, m.NodeID)
		}
	}
	if factor, _ := n.Replication(); factor > control.ReplicationFactor {
		return e.WithHint("%s; or run `quorate cluster replication %d` first", e.Hint, control.ReplicationFactor)
	}
	return e
}

// stateCommand returns the ledger command that changes a member's state as q requests.
func (n *Members) stateCommand(ctx context.Context, q nodesRequest) (ledger.Command, error) {
	var m control.Member
	invited, retired := false, false
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Members() {
			if x.NodeID == q.NodeID {
				m = x
			}
		}
		invited = slices.ContainsFunc(c.Invites(), func(v control.Invite) bool { return v.NodeID == q.NodeID })
		retired = slices.ContainsFunc(c.Retired(), func(v control.RemovedNode) bool { return v.NodeID == q.NodeID })
	})
	switch {
	case m.RaftID == 0 && invited && q.Verb == "remove":
		return &control.NodeUninvite{NodeID: q.NodeID, By: q.By}, nil
	case m.RaftID == 0 && invited:
		return nil, problem.NotJoined(q.NodeID)
	case m.RaftID == 0 && retired:
		return nil, problem.NodeRemoved(q.NodeID)
	case m.RaftID == 0:
		return nil, problem.NoNode(q.NodeID)
	}
	to := map[string]control.MemberState{"promote": control.MemberActive, "drain": control.MemberDraining, "remove": control.MemberRemoving, "maintenance": control.MemberMaintenance}[q.Verb]
	if to == control.MemberMaintenance {
		if err := n.Upgraded(ctx, "maintenance"); err != nil {
			return nil, err
		}
	}
	if to == control.MemberActive && (m.State == control.MemberJoining || m.State == control.MemberAway) {
		if v, err := n.shardHere(context.Background(), spec.ControlShard); err != nil {
			return nil, err
		} else if !slices.Contains(v.Learners, m.RaftID) || !slices.Contains(v.Well, m.RaftID) {
			return nil, problem.NotCaughtUp(q.NodeID, HealthyFor)
		}
	}
	return &control.NodeState{RaftID: m.RaftID, State: to, By: q.By}, nil
}

// joinHere registers an admitted node and returns the member list.
func (n *Members) joinHere(ctx context.Context, j api.JoinRequest, reuse bool, damaged Damaged) (nodesResponse, error) {
	if reuse || damaged.RaftID != 0 { // two replacements must not each count on the other node
		if !n.replacing.CompareAndSwap(false, true) {
			return nodesResponse{}, problem.ReplacementWaits.Errorf("another node is being replaced")
		}
		defer n.replacing.Store(false)
	}
	raftID, err := strconv.ParseUint(j.RaftID, 16, 64)
	if err != nil || j.ClusterID != hex.EncodeToString(n.ID.ClusterID[:]) {
		return nodesResponse{}, problem.InvalidJoin(n.ID.ClusterID[:])
	}
	cmd, err := n.joinCommand(ctx, ledger.Node{RaftID: raftID, NodeID: j.NodeID, PeerAddr: n.asInvited(ctx, j), APIAddr: j.APIAddr, GossipAddr: j.GossipAddr, Version: j.Version}, reuse, damaged)
	if err == nil {
		err = n.decideWithinLimit(ctx, j.NodeID, cmd)
		n.Control.View(func(c *control.Control) { err = explainRemoval(c.Members(), cmd, err) })
	}
	if err != nil {
		return nodesResponse{}, err
	}
	var a nodesResponse
	for _, x := range n.Members() {
		a.Joined.Members = append(a.Joined.Members, api.JoinMember{RaftID: fmt.Sprintf("%016x", x.RaftID), NodeID: x.NodeID, PeerAddr: x.PeerAddr})
	}
	return a, nil
}

// asInvited returns the peer address to register for a joining node. It prefers the address given when the
// node was admitted, which may be a host name, if that resolves to the IP address that the node reports.
// Otherwise it returns the reported address.
func (n *Members) asInvited(ctx context.Context, j api.JoinRequest) string {
	told := j.PeerAddr
	n.Control.View(func(c *control.Control) {
		for _, v := range c.Invites() {
			if v.NodeID == j.NodeID && v.PeerAddr != "" {
				told = v.PeerAddr
			}
		}
	})
	if told == j.PeerAddr || !address.Same(ctx, told, j.PeerAddr) {
		return j.PeerAddr
	}
	return told
}

// listNodes returns all nodes, or only the one with the given ID.
func (n *Members) listNodes(nodeID string) []api.ClusterNode {
	out := []api.ClusterNode{}
	n.Control.View(func(c *control.Control) {
		addrs := map[uint64]ledger.Node{}
		for _, x := range c.Nodes() {
			addrs[x.RaftID] = x
		}
		for _, m := range c.Members() {
			x := addrs[m.RaftID]
			cn := api.ClusterNode{NodeID: m.NodeID, RaftID: fmt.Sprintf("%016x", m.RaftID), State: m.State.String(), Since: spec.TimeOf(m.SinceMillis),
				PeerAddr: x.PeerAddr, APIAddr: x.APIAddr, Reachable: m.RaftID == n.ID.RaftID || n.Peers.Up(m.RaftID), Shards: []uint32{}, Hosts: -1}
			if h := n.hosts.Load(); h != nil {
				cn.Hosts = (*h)[m.RaftID]
			}
			for _, p := range c.Placements() {
				if slices.Contains(p.Voters, m.RaftID) {
					cn.Shards = append(cn.Shards, p.Shard)
				}
				if p.Voters[0] == m.RaftID {
					cn.Leads++
				}
			}
			out = append(out, cn)
		}
		for _, v := range c.Invites() {
			out = append(out, api.ClusterNode{NodeID: v.NodeID, State: "admitted", PeerAddr: v.PeerAddr, Since: spec.TimeOf(v.SinceMillis), Shards: []uint32{}})
		}
		for _, v := range c.Retired() {
			out = append(out, api.ClusterNode{NodeID: v.NodeID, RaftID: fmt.Sprintf("%016x", v.RaftID), State: "removed", Shards: []uint32{}})
		}
	})
	slices.SortStableFunc(out, func(a, b api.ClusterNode) int {
		return cmp.Or(cmp.Compare(listOrder(a.State), listOrder(b.State)), strings.Compare(a.NodeID, b.NodeID))
	})
	if nodeID != "" {
		out = slices.DeleteFunc(out, func(x api.ClusterNode) bool { return x.NodeID != nodeID })
	}
	return out
}

// JoinRetryInterval is the interval between a node's join requests.
const JoinRetryInterval = time.Second

// listOrder puts members first, then admitted nodes, then removed ones.
func listOrder(state string) int {
	switch state {
	case "admitted":
		return 1
	case "removed":
		return 2
	}
	return 0
}

// WantNodeID describes the format of a node ID, for error messages.
var WantNodeID = fmt.Sprintf("want up to %d letters, digits, '.', '_' or '-', with a letter or digit at both ends", MaxNodeIDBytes)

// IsNodeID reports whether id is a valid node ID.
func IsNodeID(id string) bool { return len(id) <= MaxNodeIDBytes && NodeIDPattern.MatchString(id) }

// registerRPCs registers the package's peer RPC handlers.
func (n *Members) registerRPCs() {
	route.Handle(n.Router, route.MethodPressure, n.pressureHere)
	route.Handle(n.Router, route.MethodShard, n.shardHere)
	route.Handle(n.Router, route.MethodChange, n.changeHere)
	route.Handle(n.Router, route.MethodHosts, n.hostsHere)
	route.Handle(n.Router, route.MethodCreate, n.createHere)
	route.Handle(n.Router, route.MethodDrop, n.DropHere)
	route.Handle(n.Router, route.MethodLeave, n.leaveHere)
	route.Handle(n.Router, route.MethodStepDown, n.stepDownHere)
	route.Handle(n.Router, route.MethodRetired, n.retiredHere)
	route.Handle(n.Router, route.MethodFence, n.fenceHere)
	route.Handle(n.Router, route.MethodSaveShards, n.saveShardsHere)
	route.Handle(n.Router, route.MethodNodes, n.nodesHere)
}

// MaxNodeIDBytes limits the length of a node ID.
const MaxNodeIDBytes = 63

// NodeIDPattern matches valid node IDs.
var NodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// JoinTimeout is the timeout of a request between nodes that are not peers yet.
const JoinTimeout = 5 * time.Second

// Announce records the cluster and its founders in the control shard, unless they are already
// recorded. The control shard's leader calls it.
func (n *Members) Announce() {
	known := false
	n.Control.View(func(c *control.Control) { known = c.Cluster().Name != "" })
	if !known {
		c := &control.ClusterInit{ClusterID: n.ID.ClusterID, Name: n.ID.Cluster, Shards: n.ID.Shards}
		for _, v := range n.ID.Voters {
			c.Members = append(c.Members, ledger.Node{RaftID: v.RaftID, NodeID: v.NodeID, PeerAddr: v.PeerAddr})
		}
		n.DoLocal(n.Ctx, spec.ControlShard, []ledger.Command{c})
	}
}

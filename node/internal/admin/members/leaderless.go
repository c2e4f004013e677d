package members

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

// diagnoseLimit is the timeout for diagnosing a raft engine, which may be stuck.
const diagnoseLimit = 2 * time.Second

// watchLeaderless logs a diagnosis once each time that a shard loses its leader.
func (n *Members) watchLeaderless(h *route.Leaderless, now time.Time) {
	due, back := h.Check(now, 1+n.Growth().Planned().TaskShards(), func(shard uint32) uint64 {
		if !n.HasLeader(shard) { // without a local replica, the last known leader may be dead
			return 0
		}
		id, _ := n.Leaders.Of(shard)
		return id
	})
	if len(due)+len(back) > 0 {
		n.SetStalled(h.Reported)
	}
	for _, shard := range due {
		n.Background(func() { n.Cfg.Logger.Warn("no leader: "+n.WhyLeaderless(shard), "layer", "L5", "shard", shard) })
	}
	if h.Reported[spec.ControlShard] && now.Sub(h.Asked) >= route.LeaderlessAfter {
		h.Asked = now
		n.Background(n.askMembers)
	}
	for _, shard := range back {
		n.Cfg.Logger.Info("the shard has a leader again", "layer", "L5", "shard", shard)
	}
}

// askMembers asks the other nodes for the current members, which may have changed while this node was
// down. If this node was removed or replaced, it stops; it must ask, because the others no longer connect to
// it. Otherwise it records the members, because the leader may be a node that it would reject as unknown. One
// response is enough, since it comes from the control shard's leader.
func (n *Members) askMembers() {
	var nodes []ledger.Node
	n.Registry(func(c *control.Control) { nodes = c.Nodes() })
	for _, p := range n.Peers.Peers() { // gossip may have found newer addresses
		if i := slices.IndexFunc(nodes, func(x ledger.Node) bool { return x.RaftID == p.RaftID }); i >= 0 && p.Addr != "" {
			nodes[i].PeerAddr = p.Addr
		}
	}
	for _, x := range nodes {
		if x.RaftID == n.ID.RaftID || x.APIAddr == "" {
			continue
		}
		list, err := n.nodesOf(&x)
		members := membersIn(list)
		has := func(id uint64) bool {
			return slices.ContainsFunc(members, func(m lease.NodeRef) bool { return m.RaftID == id })
		}
		switch {
		case err != nil || !has(x.RaftID): // another cluster may have the address now
			continue
		case !has(n.ID.RaftID) && slices.ContainsFunc(members, func(m lease.NodeRef) bool { return m.NodeID == n.ID.NodeID }):
			n.Fatal(ErrReplaced)
		case !has(n.ID.RaftID):
			n.Fatal(ErrRetired)
		default:
			members = slices.DeleteFunc(members, func(m lease.NodeRef) bool { return m.RaftID == n.ID.RaftID })
			n.Contacts.Store(&members)
		}
		return
	}
}

// ErrReplaced is the ErrRetired of a data directory whose node ID is still a member, under another raft ID.
var ErrReplaced = fmt.Errorf("another data directory has taken over this node ID, which only --rejoin can take back; otherwise %w", ErrRetired)

// membersIn returns the nodes of a list that are members.
func membersIn(list api.NodeList) (members []lease.NodeRef) {
	for _, x := range list.Nodes {
		if id, err := strconv.ParseUint(x.RaftID, 16, 64); err == nil && x.State != "removed" && x.State != api.NotAdmitted {
			members = append(members, lease.NodeRef{RaftID: id, NodeID: x.NodeID, PeerAddr: x.PeerAddr})
		}
	}
	return members
}

// NodeListRequest is the request for the node list, including removed nodes. A node answers it even for a
// non-member, provided that the requester has the cluster key, if there is one.
const NodeListRequest = "nodes"

func (n *Members) nodesOf(x *ledger.Node) (list api.NodeList, err error) {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, JoinTimeout)
	defer cancel()
	b, err := n.Peers.CallForm(ctx, x.PeerAddr, []byte(NodeListRequest))
	if err == nil && json.Unmarshal(b, &list) == nil && len(list.Nodes) > 0 {
		return list, nil
	}
	return ListNodesAt(ctx, n.Cfg.Dial, x.APIAddr) // older releases serve the list only over HTTP
}

// ListNodesAt fetches the node list from the API at addr.
func ListNodesAt(ctx context.Context, dial testhook.Dial, addr string) (list api.NodeList, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/v1/nodes", nil)
	if err != nil {
		return list, err
	}
	resp, err := route.Direct(dial).Do(req)
	if err != nil {
		return list, err
	}
	defer resp.Body.Close()
	return list, json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&list)
}

// WhyLeaderless returns a one-line diagnosis of a leaderless shard from the local replica's state.
func (n *Members) WhyLeaderless(shard uint32) string {
	var peers []string
	for _, p := range n.Peers.Peers() {
		state := "down"
		if p.Up {
			state = "up"
		}
		peers = append(peers, fmt.Sprintf("%s %s since %s", n.NodeName(p.RaftID), state, p.Since.UTC().Format(time.TimeOnly)))
	}
	said := "; connections: " + strings.Join(peers, ", ")
	ctx, cancel := context.WithTimeout(n.Ctx, diagnoseLimit)
	defer cancel()
	d, err := n.Store.Diagnose(ctx, shard)
	switch {
	case errors.Is(err, raftstore.ErrNoShard):
		return "this node has no replica, and no node claims leadership" + said
	case err != nil:
		return fmt.Sprintf("the local replica does not respond (%v); disk stalled: %v, log write pending for %v%s", err, d.DiskStalled, d.DiskPending, said)
	}
	heard := []string{"nobody"}
	if len(d.Heard) > 0 {
		heard = nil
	}
	for _, h := range d.Heard {
		heard = append(heard, fmt.Sprintf("%s %s of term %d %d ticks ago", n.NodeName(h.RaftID), h.Type, h.Term, h.TicksAgo))
	}
	held := "none"
	if d.HeldRequests > 0 {
		held = fmt.Sprintf("%d for %d ticks, until the log is synced", d.HeldRequests, d.HeldTicks)
	}
	return fmt.Sprintf("raft %s term %d vote %q leader %q last %d commit %d applied %d, %d ticks without a leader, %d early campaigns left, silent %v (until %d), requests for votes held: %s, installs a snapshot %v, disk stalled %v, log write pending for %v; heard from: %s%s",
		d.State, d.Term, n.NodeName(d.Vote), n.NodeName(d.Leader), d.Last, d.Commit, d.Applied, d.LeaderlessTicks, d.Campaigns, d.Silent, d.SilentUntil,
		held, d.Installing, d.DiskStalled, d.DiskPending.Round(time.Millisecond), strings.Join(heard, ", "), said)
}

package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/join"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/problem"
)

// joinLoop sends join requests until this node is a member, then leaves gateway mode.
func (n *Node) joinLoop(ctx context.Context, id bootstrap.Identity) {
	last, began := "", time.Now()
	for ctx.Err() == nil {
		err := n.requestJoin(ctx, id)
		if c := n.core.Load(); c != nil && c.Serving() {
			n.gateway.Store(false)
			c.registerAddrs(&n.advertised, Version())
			n.setMeta(id)
			n.gossipChanged()
			n.cfg.Logger.Info("this node is now a member", "layer", "L5")
			return
		}
		if fatal := n.applicant(id).Fatal(err); fatal != nil {
			n.fail(fatal)
			return
		}
		if ctx.Err() != nil { // the node is closing, which is no reason to restart it
			return
		}
		text := ""
		if err != nil {
			text = err.Error()
		}
		if n.replacedID() != 0 && n.cfg.repair.BeginRetry(time.Since(began)) {
			n.fail(repair.ErrRestart)
			return
		}
		if text != "" && text != last {
			n.cfg.Logger.Info("this node is not a member; it forwards requests as a gateway", "layer", "L5", "reason", text)
		}
		last = text
		n.joinBlockedReason.Store(&text)
		t := time.NewTimer(members.JoinRetryInterval)
		select {
		case <-t.C:
		case <-n.changed: // gossip may have found more members
			t.Stop()
		case <-ctx.Done():
			t.Stop()
		}
	}
}

func (n *Node) applicant(id bootstrap.Identity) *join.Applicant {
	return &join.Applicant{ID: id, Peers: n.peers, Dial: n.cfg.hooks.Dial, Timeout: n.cfg.timing().RoundTrip(members.JoinTimeout),
		HasKey: n.cfg.ring != nil, Rejoin: n.cfg.Rejoin, Replaces: n.replacedID()}
}

// requestJoin sends a join request to each member in turn, and opens this node's store when one
// accepts.
func (n *Node) requestJoin(ctx context.Context, id bootstrap.Identity) error {
	if n.replacedID() != 0 {
		if err := n.cfg.repair.Permit(); err != nil {
			return err
		}
	}
	told := n.advertised.Load()
	j := api.JoinRequest{ClusterID: id.ClusterID.String(), RaftID: fmt.Sprintf("%016x", id.RaftID), NodeID: id.NodeID,
		PeerAddr: told.peer, APIAddr: told.api, GossipAddr: told.gossip, Version: Version()}
	response, err := n.applicant(id).Request(ctx, n.members(), j)
	if err != nil {
		return err
	}
	return n.onAdmitted(id, response)
}

// handleNonPeer handles requests from nodes that are not peers: bootstrap requests, join requests,
// and node list requests from nodes that may have been removed.
func (n *Node) handleNonPeer(req []byte) []byte {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.timing().RoundTrip(members.JoinTimeout)*4/5) // the requester must receive the reason for a timeout
	defer cancel()
	if string(req) == members.NodeListRequest {
		list, err := n.Nodes(ctx)
		if err != nil {
			return nil // the caller tries other nodes
		}
		return encoded(list)
	}
	body, joins := bytes.CutPrefix(req, []byte(join.Prefix))
	if !joins {
		return n.bootstrapper.Answer(req)
	}
	var q join.Request
	response := join.Response{Authentication: *n.authMode.Load()}
	if n.cfg.ring != nil {
		response.Seal = n.cfg.ring.Now().Seal
	}
	err := json.Unmarshal(body, &q)
	if err == nil {
		response.JoinAnswer, err = n.answerJoin(ctx, q)
	}
	if err != nil {
		response = join.Response{Error: problem.From(err)}
	}
	return encoded(response)
}

func encoded(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return b
}

// onAdmitted opens the store if necessary, and records the members to contact.
func (n *Node) onAdmitted(id bootstrap.Identity, a join.Response) error {
	contacts, err := a.Contacts(id.RaftID)
	if err != nil {
		return err
	}
	c := n.core.Load()
	if c == nil {
		if n.replacedID() != 0 {
			err = n.cfg.repair.SetAside(id)
		} else {
			err = n.adoptSecurity(id, a)
		}
		if err == nil {
			err = n.join(id)
		}
		if err != nil {
			n.fail(err)
			return err
		}
		c = n.core.Load()
		c.Contacts.Store(&contacts)
		c.start()
		n.gossipChanged() // gossip may know newer addresses than the response
		n.cfg.Logger.Info("admitted; receiving a replica of the control shard", "layer", "L5")
		return nil
	}
	c.Contacts.Store(&contacts)
	return nil
}

// wasMember reports whether a joining node was admitted before, that is, whether it has a store.
func (n *Node) wasMember() bool {
	there, _ := files.FS{FS: n.cfg.FS}.Exists(filepath.Join(n.cfg.DataDir, "log")) // opening the store reports read errors
	marked, _ := files.FS{FS: n.cfg.FS}.Exists(filepath.Join(n.cfg.DataDir, "marks"))
	return there || marked
}

// admit accepts a peer connection only from a member whose raft ID and node ID match.
func (n *Node) admit(raftID uint64, nodeID string) error {
	c := n.core.Load()
	if c == nil {
		return errors.New("this node is not part of a cluster yet")
	}
	if c.IsRemoved(raftID) {
		return fmt.Errorf("node %q was removed from the cluster and cannot rejoin", nodeID)
	}
	for _, v := range c.Members() {
		if v.RaftID == raftID && v.NodeID == nodeID {
			return nil
		}
		if v.NodeID == nodeID {
			return fmt.Errorf("node ID %q belongs to another data directory", nodeID)
		}
	}
	return fmt.Errorf("node %q is not a member of this cluster", nodeID)
}

func (n *Node) gateways(c *core) join.Gateways { return join.GatewaysOf(c.ID.ClusterID, n.members()) }

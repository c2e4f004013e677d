package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/problem"
)

// A node that discovers an existing cluster acts as a gateway and keeps requesting membership until
// `quorate node add` admits its node ID. It starts as a learner of the control shard, and serves
// requests itself once its replica has applied its own join entry.

// joinLoop sends join requests until this node is a member, then leaves gateway mode.
func (n *Node) joinLoop(id bootstrap.Identity) {
	last, began := "", time.Now()
	for n.ctx.Err() == nil {
		err := n.requestJoin(id)
		if c := n.core.Load(); c != nil && c.Serving() {
			n.gateway.Store(false)
			c.registerAddrs(&n.advertised, Version())
			n.setMeta(id)
			n.gossipChanged()
			n.cfg.Logger.Info("this node is now a member", "layer", "L5")
			return
		}
		text := ""
		if err != nil {
			text = err.Error()
			var refused *api.Error
			if errors.As(err, &refused) && refused.Code == "node_removed" {
				n.fail(removalError(refused, id.RaftID))
				return
			}
			if refused != nil && n.isIDTaken(refused) {
				n.fail(problem.NodeIDTaken(id.NodeID, refused.Detail))
				return
			}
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
		case <-n.ctx.Done():
			t.Stop()
		}
	}
}

// isIDTaken reports whether a refusal means that another data directory owns this node's ID. A leader of an older
// release refuses every repair with the same code, so a damaged node stops only if the owner has responded.
func (n *Node) isIDTaken(refused *api.Error) bool {
	return refused.Code == "node_id_taken" && (n.replacedID() == 0 || refused.Detail == problem.NodeIsAlive(n.id.NodeID).Detail)
}

// requestJoin sends a join request to each member in turn, and opens this node's store when one
// accepts.
func (n *Node) requestJoin(id bootstrap.Identity) error {
	if n.replacedID() != 0 {
		if err := n.cfg.repair.Permit(); err != nil {
			return err
		}
	}
	told := n.advertised.Load()
	j := api.JoinRequest{ClusterID: id.ClusterID.String(), RaftID: fmt.Sprintf("%016x", id.RaftID), NodeID: id.NodeID,
		PeerAddr: told.peer, APIAddr: told.api, GossipAddr: told.gossip, Version: Version()}
	err := errors.New("no member of the cluster is known yet")
	for _, m := range n.members() {
		if m.Meta.ClusterID != id.ClusterID || m.Meta.Gateway || m.NodeID == id.NodeID || m.Meta.APIAddr == "" {
			continue
		}
		var a joinResponse
		if a, err = n.joinByPeer(m.Meta.PeerAddr, j); errors.Is(err, errJoinUnsupported) && n.cfg.ring == nil {
			a.Authentication = api.AuthNone                             // such a member requires no token
			a.JoinAnswer, err = n.postJoin("http://"+m.Meta.APIAddr, j) // older releases accept joins only over HTTP
		}
		if err != nil {
			var refused *api.Error
			if errors.As(err, &refused) && refused.Retry == api.RetryNo {
				return err
			}
			continue
		}
		return n.onAdmitted(id, a)
	}
	return err
}

// joinPrefix starts every join request, to distinguish it from bootstrap requests.
const joinPrefix = "join "

// joinRequest is a join request on the peer transport.
type joinRequest struct {
	api.JoinRequest
	Rejoin   bool   `json:"rejoin,omitempty"`          // see Config.Rejoin; not part of the API, whose callers do not prove that they hold the cluster key
	Replaces uint64 `json:"replaces,omitempty,string"` // the raft ID of the node's damaged store
}

// joinResponse is the response to a join request.
type joinResponse struct {
	api.JoinAnswer
	Error *api.Error `json:"error,omitempty"`

	Authentication string `json:"authentication,omitempty"`
	Seal           []byte `json:"seal,omitempty"` // sent only to an admitted peer that has the cluster key
}

// mode returns the cluster's authentication mode. Earlier releases set only the field Open.
func (a joinResponse) mode() string {
	switch {
	case a.Authentication != "":
		return a.Authentication
	case a.Open:
		return api.AuthNone
	}
	return api.AuthToken
}

// joinByPeer sends a join request over the peer transport, which authenticates nodes and works even
// if the member's API is on loopback.
func (n *Node) joinByPeer(addr string, j api.JoinRequest) (joinResponse, error) {
	request := joinRequest{JoinRequest: j, Rejoin: n.cfg.Rejoin}
	if !request.Rejoin { // a rejoin replaces whichever raft ID the member has now
		request.Replaces = n.replacedID()
	}
	body, err := json.Marshal(request)
	if err != nil {
		return joinResponse{}, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.timing().RoundTrip(members.JoinTimeout))
	defer cancel()
	b, err := n.peers.CallForm(ctx, addr, append([]byte(joinPrefix), body...))
	if err != nil {
		return joinResponse{}, err
	}
	var a joinResponse
	if err := json.Unmarshal(b, &a); err != nil || a.Error == nil && len(a.Members) == 0 {
		return joinResponse{}, fmt.Errorf("%s: %w", addr, errJoinUnsupported)
	}
	if a.Error != nil {
		return joinResponse{}, a.Error
	}
	return a, nil
}

// errJoinUnsupported indicates that the member does not support joins over the peer transport.
var errJoinUnsupported = errors.New("invalid response to the join request")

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
	body, joins := bytes.CutPrefix(req, []byte(joinPrefix))
	if !joins {
		return n.bootstrapper.Answer(req)
	}
	a := joinResponse{Authentication: *n.authMode.Load()}
	if n.cfg.ring != nil {
		a.Seal = n.cfg.ring.Now().Seal
	}
	var j joinRequest
	err := json.Unmarshal(body, &j)
	switch {
	case err != nil:
	case j.Replaces != 0:
		a.JoinAnswer, err = n.answerJoin(ctx, j.JoinRequest, func(m *members.Members, ctx context.Context, q api.JoinRequest) (api.JoinAnswer, error) {
			return m.Replace(ctx, q, members.Damaged{RaftID: j.Replaces})
		})
	case j.Rejoin && n.cfg.ring != nil: // the transport has verified the requester's certificate
		a.JoinAnswer, err = n.answerJoin(ctx, j.JoinRequest, (*members.Members).Rejoin)
	default:
		a.JoinAnswer, err = n.Join(ctx, j.JoinRequest)
	}
	if err != nil {
		a = joinResponse{Error: problem.From(err)}
	}
	return encoded(a)
}

func encoded(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return b
}

func (n *Node) postJoin(base string, j api.JoinRequest) (api.JoinAnswer, error) {
	var a api.JoinAnswer
	body, err := json.Marshal(j)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.timing().RoundTrip(members.JoinTimeout))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v1/nodes/join", bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := route.Direct(n.cfg.hooks.Dial).Do(req)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return a, err
	}
	if resp.StatusCode != http.StatusOK {
		e := &api.Error{}
		if json.Unmarshal(b, e) != nil || e.Code == "" {
			return a, fmt.Errorf("%s responded with %s", base, resp.Status)
		}
		return a, e
	}
	return a, json.Unmarshal(b, &a)
}

// onAdmitted opens the store if necessary, and records the members to contact.
func (n *Node) onAdmitted(id bootstrap.Identity, a joinResponse) error {
	var contacts []lease.NodeRef
	for _, m := range a.Members {
		raftID, err := strconv.ParseUint(m.RaftID, 16, 64)
		if err != nil {
			return fmt.Errorf("join response: invalid raft ID %q", m.RaftID)
		}
		if raftID != id.RaftID {
			contacts = append(contacts, lease.NodeRef{RaftID: raftID, NodeID: m.NodeID, PeerAddr: m.PeerAddr})
		}
	}
	c := n.core.Load()
	if c == nil {
		var err error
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

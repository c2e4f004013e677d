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
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/form"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/members"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
)

// A node that found a formed cluster is a gateway to it, and asks to be a
// member until it is one: `quorate node add` admits it by its node ID. It
// begins as a learner of the control shard and serves by itself once it has
// its own joining in its replica of that shard.

// joinLoop asks the members until this node is one, and switches it over.
func (n *Node) joinLoop(id form.Identity) {
	last := ""
	for n.ctx.Err() == nil {
		err := n.askToJoin(id)
		if c := n.core.Load(); c != nil && c.Serving() {
			n.gateway.Store(false)
			c.signIn(&n.told, Version())
			n.setMeta(id)
			n.gossipChanged()
			n.cfg.Logger.Info("this node is a member now", "layer", "L5")
			return
		}
		text := ""
		if err != nil {
			text = err.Error()
			var refused *api.Error
			if errors.As(err, &refused) && refused.Code == "node_removed" {
				n.fail(members.ErrRetired)
				return
			}
		}
		if text != "" && text != last {
			n.cfg.Logger.Info("this node is not a member; it passes requests on", "layer", "L5", "reason", text)
		}
		last = text
		n.joinWaits.Store(&text)
		t := time.NewTimer(members.JoinPause)
		select {
		case <-t.C:
		case <-n.changed: // gossip knows more members, perhaps
			t.Stop()
		case <-n.ctx.Done():
			t.Stop()
		}
	}
}

// askToJoin asks each member once, and opens this node's store when one lets
// it in.
func (n *Node) askToJoin(id form.Identity) error {
	told := n.told.Load()
	j := api.JoinRequest{ClusterID: id.ClusterID.String(), RaftID: fmt.Sprintf("%016x", id.RaftID), NodeID: id.NodeID,
		PeerAddr: told.peer, APIAddr: told.api, GossipAddr: told.gossip, Version: Version()}
	err := errors.New("no member of the cluster is known yet")
	for _, m := range n.members() {
		if m.Meta.ClusterID != id.ClusterID || m.Meta.Gateway || m.NodeID == id.NodeID || m.Meta.APIAddr == "" {
			continue
		}
		var a joined
		if a, err = n.joinByPeer(m.Meta.PeerAddr, j); errors.Is(err, errNoAnswer) && n.cfg.ring == nil {
			a.Authentication = api.AuthNone                             // it accepts this request without a token
			a.JoinAnswer, err = n.postJoin("http://"+m.Meta.APIAddr, j) // a member of an older release answers there only
		}
		if err != nil {
			var refused *api.Error
			if errors.As(err, &refused) && refused.Retry == api.RetryNo {
				return err
			}
			continue
		}
		return n.letIn(id, a)
	}
	return err
}

// joinWord begins a request to join among those that nodes without a cluster make.
const joinWord = "join "

// joined answers it.
type joined struct {
	api.JoinAnswer
	Error *api.Error `json:"error,omitempty"`

	Authentication string `json:"authentication,omitempty"`
	Seal           []byte `json:"seal,omitempty"` // sent only to an admitted peer that has the cluster key
}

// mode returns the cluster's authentication mode. Earlier releases send only Open.
func (a joined) mode() string {
	switch {
	case a.Authentication != "":
		return a.Authentication
	case a.Open:
		return api.AuthNone
	}
	return api.AuthToken
}

// joinByPeer asks where nodes prove who they are, so that a member's API may be on
// loopback.
func (n *Node) joinByPeer(addr string, j api.JoinRequest) (joined, error) {
	body, err := json.Marshal(j)
	if err != nil {
		return joined{}, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, members.JoinTimeout)
	defer cancel()
	b, err := n.peers.CallForm(ctx, addr, append([]byte(joinWord), body...))
	if err != nil {
		return joined{}, err
	}
	var a joined
	if err := json.Unmarshal(b, &a); err != nil || a.Error == nil && len(a.Members) == 0 {
		return joined{}, fmt.Errorf("%s: %w", addr, errNoAnswer)
	}
	if a.Error != nil {
		return joined{}, a.Error
	}
	return a, nil
}

// errNoAnswer is what a node says that does not know the question.
var errNoAnswer = errors.New("it answers what can't be read")

// answerStranger answers nodes that are no peers: they form a cluster with this one,
// want to join it, or ask whether they were removed.
func (n *Node) answerStranger(req []byte) []byte {
	ctx, cancel := context.WithTimeout(n.ctx, members.JoinTimeout)
	defer cancel()
	if string(req) == members.NodesWord {
		list, err := n.Nodes(ctx)
		if err != nil {
			return nil // the stranger asks others
		}
		return encoded(list)
	}
	body, joins := bytes.CutPrefix(req, []byte(joinWord))
	if !joins {
		return n.former.Answer(req)
	}
	a := joined{Authentication: *n.authMode.Load()}
	if n.cfg.ring != nil {
		a.Seal = n.cfg.ring.Now().Seal
	}
	var j api.JoinRequest
	err := json.Unmarshal(body, &j)
	if err == nil {
		a.JoinAnswer, err = n.Join(ctx, j)
	}
	if err != nil {
		a = joined{Error: problem.From(err)}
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
	ctx, cancel := context.WithTimeout(n.ctx, members.JoinTimeout)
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
			return a, fmt.Errorf("%s answers %s", base, resp.Status)
		}
		return a, e
	}
	return a, json.Unmarshal(b, &a)
}

// letIn opens the store, if that is not done, and notes whom to talk to.
func (n *Node) letIn(id form.Identity, a joined) error {
	var contacts []lease.NodeRef
	for _, m := range a.Members {
		raftID, err := strconv.ParseUint(m.RaftID, 16, 64)
		if err != nil {
			return fmt.Errorf("join answer: raft ID %q", m.RaftID)
		}
		if raftID != id.RaftID {
			contacts = append(contacts, lease.NodeRef{RaftID: raftID, NodeID: m.NodeID, PeerAddr: m.PeerAddr})
		}
	}
	c := n.core.Load()
	if c == nil {
		err := n.adoptSecurity(id, a)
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
		n.cfg.Logger.Info("admitted: this node gets its replica of the control shard", "layer", "L5")
		return nil
	}
	c.Contacts.Store(&contacts)
	return nil
}

// wasMember says that a node that joined has been let in before: it has a
// store.
func (n *Node) wasMember() bool {
	there, _ := files.FS{FS: n.cfg.FS}.Exists(filepath.Join(n.cfg.DataDir, "log")) // what can't be read fails in the store
	return there
}

// admit says who may be a peer: the members, each with its own node ID.
func (n *Node) admit(raftID uint64, nodeID string) error {
	c := n.core.Load()
	if c == nil {
		return errors.New("this node is not part of a cluster yet")
	}
	if c.IsRemoved(raftID) {
		return fmt.Errorf("node %q was removed from the cluster and never returns", nodeID)
	}
	for _, v := range c.Members() {
		if v.RaftID == raftID && v.NodeID == nodeID {
			return nil
		}
		if v.NodeID == nodeID {
			return fmt.Errorf("node ID %q belongs to another data directory", nodeID)
		}
	}
	return fmt.Errorf("node %q is no member of this cluster", nodeID)
}

package join

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Applicant is a node that requests membership.
type Applicant struct {
	ID       bootstrap.Identity
	Peers    *peer.Transport
	Dial     testhook.Dial
	Timeout  time.Duration // of one request
	HasKey   bool          // the node has the cluster key
	Rejoin   bool          // see node.Config.Rejoin
	Replaces uint64        // the raft ID of the node's damaged store, or 0
}

// Request sends j to each member among the nodes that gossip knows, until one accepts it or refuses it permanently.
func (p *Applicant) Request(ctx context.Context, nodes []gossip.Member, j api.JoinRequest) (Response, error) {
	err := errors.New("no member of the cluster is known yet")
	for _, m := range nodes {
		if m.Meta.ClusterID != p.ID.ClusterID || m.Meta.Gateway || m.NodeID == p.ID.NodeID || m.Meta.APIAddr == "" {
			continue
		}
		var a Response
		if a, err = p.byPeer(ctx, m.Meta.PeerAddr, j); errors.Is(err, errUnsupported) && !p.HasKey {
			a.Authentication = api.AuthNone // such a member requires no token
			a.JoinAnswer, err = p.byHTTP(ctx, "http://"+m.Meta.APIAddr, j)
		}
		if err == nil {
			return a, nil
		}
		if refused, ok := errors.AsType[*api.Error](err); ok && refused.Retry == api.RetryNo {
			break
		}
	}
	return Response{}, err
}

// Fatal returns the error with which the node must stop after a failed request, or nil if it can try again.
func (p *Applicant) Fatal(err error) error {
	refused, ok := errors.AsType[*api.Error](err)
	switch {
	case !ok:
		return nil
	case refused.Code == "node_removed" && members.WasReplaced(refused, p.ID.RaftID):
		return members.ErrReplaced
	case refused.Code == "node_removed":
		return members.ErrRetired
	case p.isIDTaken(refused):
		return problem.NodeIDTaken(p.ID.NodeID, refused.Detail)
	}
	return nil
}

// isIDTaken reports whether a refusal means that another data directory owns this node's ID. A leader of an older
// release refuses every repair with the same code, so a damaged node stops only if the owner has responded.
func (p *Applicant) isIDTaken(refused *api.Error) bool {
	return refused.Code == "node_id_taken" && (p.Replaces == 0 || problem.IsNodeAlive(refused, p.ID.NodeID))
}

// byPeer sends a join request over the peer transport, which authenticates nodes and works even
// if the member's API is on loopback.
func (p *Applicant) byPeer(ctx context.Context, addr string, j api.JoinRequest) (Response, error) {
	request := Request{JoinRequest: j, Rejoin: p.Rejoin}
	if !request.Rejoin { // a rejoin replaces whichever raft ID the member has now
		request.Replaces = p.Replaces
	}
	body, err := json.Marshal(request)
	if err != nil {
		return Response{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	b, err := p.Peers.CallForm(ctx, addr, append([]byte(Prefix), body...))
	if err != nil {
		return Response{}, err
	}
	var a Response
	if err := json.Unmarshal(b, &a); err != nil || a.Error == nil && len(a.Members) == 0 {
		return Response{}, fmt.Errorf("%s: %w", addr, errUnsupported)
	}
	if a.Error != nil {
		return Response{}, a.Error
	}
	return a, nil
}

// errUnsupported indicates that the member does not support joins over the peer transport.
var errUnsupported = errors.New("invalid response to the join request")

// byHTTP sends a join request to a member of an older release.
func (p *Applicant) byHTTP(ctx context.Context, base string, j api.JoinRequest) (api.JoinAnswer, error) {
	var a api.JoinAnswer
	body, err := json.Marshal(j)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v1/nodes/join", bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := route.Direct(p.Dial).Do(req)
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

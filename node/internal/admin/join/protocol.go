package join

import (
	"context"
	"fmt"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Prefix starts every join request, to distinguish it from bootstrap requests.
const Prefix = "join "

// Request is a join request on the peer transport.
type Request struct {
	api.JoinRequest
	Rejoin   bool   `json:"rejoin,omitempty"`          // see node.Config.Rejoin; not part of the API, whose callers do not prove that they hold the cluster key
	Replaces uint64 `json:"replaces,omitempty,string"` // the raft ID of the node's damaged store
}

// Response is the response to a join request.
type Response struct {
	api.JoinAnswer
	Error *api.Error `json:"error,omitempty"`

	Authentication string `json:"authentication,omitempty"`
	Seal           []byte `json:"seal,omitempty"` // sent only to an admitted peer that has the cluster key
}

// Mode returns the cluster's authentication mode. Earlier releases set only the field Open.
func (a Response) Mode() string {
	switch {
	case a.Authentication != "":
		return a.Authentication
	case a.Open:
		return api.AuthNone
	}
	return api.AuthToken
}

// Contacts returns the members, except the one with the raft ID self.
func (a Response) Contacts(self uint64) (contacts []lease.NodeRef, _ error) {
	for _, m := range a.Members {
		raftID, err := strconv.ParseUint(m.RaftID, 16, 64)
		if err != nil {
			return nil, fmt.Errorf("join response: invalid raft ID %q", m.RaftID)
		}
		if raftID != self {
			contacts = append(contacts, lease.NodeRef{RaftID: raftID, NodeID: m.NodeID, PeerAddr: m.PeerAddr})
		}
	}
	return contacts, nil
}

// Admit lets a member decide the request. hasKey says that the transport has verified the requester's certificate.
func (q Request) Admit(ctx context.Context, m *members.Members, hasKey bool) (api.JoinAnswer, error) {
	switch {
	case q.Replaces != 0:
		return m.Replace(ctx, q.JoinRequest, members.Damaged{RaftID: q.Replaces})
	case q.Rejoin && hasKey:
		return m.Rejoin(ctx, q.JoinRequest)
	}
	return m.Join(ctx, q.JoinRequest)
}

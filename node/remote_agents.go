package node

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/a2a"
)

const (
	remoteTasks = 8    // default max_concurrent_tasks
	maxRemote   = 1000 // highest max_concurrent_tasks
)

// remoteAgentRecord is the stored description of a remote A2A agent.
type remoteAgentRecord struct {
	a2a.Remote
	Fleet string `json:"fleet,omitempty"`
	About string `json:"about,omitempty"`
}

// AddRemoteAgent registers a remote A2A agent, which then receives tasks like any other agent.
func (n *Node) AddRemoteAgent(ctx context.Context, in api.NewRemoteAgent) (api.RemoteAgent, error) {
	return on(n, func(c *core) (api.RemoteAgent, error) {
		none := api.RemoteAgent{}
		ask, err := c.webhooks.ClientFor(in.URL)
		if err != nil {
			return none, err
		}
		if in.MaxTasks < 0 || in.MaxTasks > maxRemote {
			return none, problem.BadCard("max_concurrent_tasks is %d; use 1 to %d", in.MaxTasks, maxRemote)
		}
		if in.Header != "" {
			if in.Header, err = credential.Header(in.Header); err != nil {
				return none, err
			}
		}
		x := remoteAgentRecord{Fleet: in.FleetID}
		if x.Remote, x.About, err = a2a.ReadCard(ctx, ask, c.ID.ClusterID, in.URL, in.Header, in.Token); err != nil {
			return none, err
		}
		if x.Header != "" {
			if x.Header, err = credential.Header(x.Header); err != nil { // may come from the agent card
				return none, err
			}
		}
		if x.About = text.Header(x.About, 256); len(in.Can) > 0 {
			x.Can = in.Can
		}
		if x.Max = cmp.Or(in.MaxTasks, remoteTasks); in.AgentID == "" {
			u, err := url.Parse(in.URL)
			if err != nil {
				return none, problem.BadCard("the agent's URL is invalid")
			}
			in.AgentID = u.Host
		}
		m, err := x.manifest(in.AgentID)
		if err != nil {
			return none, err
		}
		if _, err := c.agents.Register(ctx, m); err != nil { // report an invalid manifest now
			return none, err
		}
		if err := c.webhooks.AddAgent(as(ctx, in.By), in.AgentID, in.Token, x); err != nil {
			return none, err
		}
		return api.RemoteAgent{AgentID: in.AgentID, URL: x.URL, Can: x.Can, Sealed: in.Token != "" && n.cfg.ring != nil}, nil
	})
}

// clusterID returns the cluster's ID, or zero until the node is a member.
func (n *Node) clusterID() (id [16]byte) {
	if c := n.core.Load(); c != nil {
		id = c.ID.ClusterID
	}
	return id
}

func (x *remoteAgentRecord) manifest(id string) (api.Manifest, error) {
	m := api.Manifest{AgentID: id, FleetID: x.Fleet, Description: x.About, Endpoint: x.Card, MaxTasks: x.Max}
	for _, can := range x.Can {
		action, target, err := api.SplitCapability(can)
		if err != nil {
			return m, problem.BadCard("%.80q is not action:target", can)
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	if len(m.Capabilities) == 0 {
		return m, problem.BadCard("the agent card lists no skills: specify the agent's capabilities")
	}
	return m, nil
}

// runRemoteAgent leases tasks on behalf of a remote agent until ctx ends.
func (n *Node) runRemoteAgent(ctx context.Context, id string, about []byte, client *http.Client, token string) error {
	c, err := n.member()
	if err != nil {
		return err
	}
	var x remoteAgentRecord
	if err := json.Unmarshal(about, &x); err != nil {
		return err
	}
	m, err := x.manifest(id)
	if err != nil {
		return err
	}
	w := a2a.Worker{Cluster: n, Logger: n.cfg.Logger, Manifest: m, Client: a2a.NewClient(id, &x.Remote, client, token),
		Lookup: func(id string) (*a2a.Client, error) {
			a, err := c.webhooks.Agent(id)
			if a == nil {
				return nil, err
			}
			var r a2a.Remote
			if err := json.Unmarshal(a.About, &r); err != nil {
				return nil, err
			}
			return a2a.NewClient(id, &r, a.Client, a.Token), nil
		}}
	w.Run(c.Ctx, ctx)
	return nil
}

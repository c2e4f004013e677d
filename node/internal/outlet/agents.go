package outlet

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Agents elsewhere get tasks like others. The node that leads the control shard speaks for
// them, so another one goes on when it is lost.

// ClientFor asks a host that an administrator names: at a public address, or as it is listed.
func (n *Outlets) ClientFor(address string) (*http.Client, error) {
	if err := n.checkURL("url", address, true); err != nil {
		return nil, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, problem.InvalidWebhook("the address can't be read")
	}
	if _, private := n.hosts().lists(u.Hostname()); private {
		return n.private, nil
	}
	return n.public, nil
}

// AddAgent has the cluster speak for an agent elsewhere, or changes that. about is what
// [Outlets.Work] makes of it.
func (n *Outlets) AddAgent(ctx context.Context, id, token string, about any) error {
	if id == "" || len(id) > spec.MaxNameBytes {
		return problem.InvalidWebhook("the agent's ID has %d bytes, want 1 to %d", len(id), spec.MaxNameBytes)
	}
	if err := n.Upgraded(ctx, "agents elsewhere"); err != nil {
		return err
	}
	x := ledger.Outlet{Name: classAgent + id, By: api.CallerOf(ctx).Name}
	var err error
	if x.About, err = json.Marshal(about); err != nil {
		return problem.Internal(err)
	}
	n.seal(&x, token)
	return n.change(ctx, id, &ledger.OutletPut{Outlet: x})
}

// DropAgent has the cluster speak no more for an agent, if it does.
func (n *Outlets) DropAgent(ctx context.Context, id string) error {
	for _, x := range n.all.Load().tells {
		if x.Name == classAgent+id {
			return n.remove(ctx, x)
		}
	}
	return nil
}

// AgentAccess is the stored configuration of a remote agent and the means to call it.
type AgentAccess struct {
	About  []byte
	Client *http.Client
	Token  string
}

// Agent returns the access to a remote agent, or nil if id is not a remote agent.
func (n *Outlets) Agent(id string) (*AgentAccess, error) {
	all := n.all.Load().tells
	i := slices.IndexFunc(all, func(x *ledger.Outlet) bool { return x.Name == classAgent+id })
	if i < 0 {
		return nil, nil
	}
	return n.access(all[i])
}

func (n *Outlets) access(x *ledger.Outlet) (*AgentAccess, error) {
	var at struct {
		URL string `json:"url"`
	}
	if err := json.Unmarshal(x.About, &at); err != nil {
		return nil, err
	}
	token, err := n.open(x)
	if err != nil {
		return nil, err
	}
	client, err := n.ClientFor(at.URL)
	if err != nil {
		return nil, err
	}
	return &AgentAccess{About: x.About, Client: client, Token: token}, nil
}

func (n *Outlets) speakFor(ctx context.Context, x *ledger.Outlet) {
	id := strings.TrimPrefix(x.Name, classAgent)
	for pause := lookEvery; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		a, err := n.access(x)
		if err == nil {
			err = n.Work(ctx, id, a.About, a.Client, a.Token)
		}
		if ctx.Err() == nil {
			n.Cfg.Logger.Warn("remote agent is paused", "layer", "L2", "agent", id, "error", err)
			sleep(ctx, pause)
		}
	}
}

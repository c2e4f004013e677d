package webhook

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

// Remote agents lease tasks like any other agent. The control shard leader acts on their behalf,
// and the next leader takes over on failover.

// ClientFor returns an HTTP client for an address configured by an administrator. It can reach
// private addresses only if the host is on the allowlist by its exact name.
func (n *Service) ClientFor(address string) (*http.Client, error) {
	if err := n.checkURL("url", address, true); err != nil {
		return nil, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, problem.InvalidWebhook("the address is not a valid URL")
	}
	if _, private := n.hosts().allows(u.Hostname()); private {
		return n.private, nil
	}
	return n.public, nil
}

// AddAgent creates or updates a remote agent. about is stored as JSON and passed to [Service.RunRemoteAgent].
func (n *Service) AddAgent(ctx context.Context, id, token string, about any) error {
	if id == "" || len(id) > spec.MaxNameBytes {
		return problem.InvalidWebhook("the agent ID has %d bytes; must be 1 to %d", len(id), spec.MaxNameBytes)
	}
	if err := n.Upgraded(ctx, "remote agents"); err != nil {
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

// DropAgent deletes a remote agent. It does nothing if id is not a remote agent.
func (n *Service) DropAgent(ctx context.Context, id string) error {
	for _, x := range n.all.Load().destinations {
		if x.Name == classAgent+id {
			return n.remove(ctx, x)
		}
	}
	return nil
}

// AgentAccess holds a remote agent's stored configuration, HTTP client and token.
type AgentAccess struct {
	About  []byte
	Client *http.Client
	Token  string
}

// Agent returns the AgentAccess for id, or nil if id is not a remote agent.
func (n *Service) Agent(id string) (*AgentAccess, error) {
	all := n.all.Load().destinations
	i := slices.IndexFunc(all, func(x *ledger.Outlet) bool { return x.Name == classAgent+id })
	if i < 0 {
		return nil, nil
	}
	return n.access(all[i])
}

func (n *Service) access(x *ledger.Outlet) (*AgentAccess, error) {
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

func (n *Service) runRemoteAgent(ctx context.Context, x *ledger.Outlet) {
	id := strings.TrimPrefix(x.Name, classAgent)
	for pause := pollInterval; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		a, err := n.access(x)
		if err == nil {
			err = n.RunRemoteAgent(ctx, id, a.About, a.Client, a.Token)
		}
		if ctx.Err() == nil {
			n.Cfg.Logger.Warn("remote agent is paused", "layer", "L2", "agent", id, "error", err)
			sleep(ctx, pause)
		}
	}
}

package webhook

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ClientFor returns an HTTP client for an address. It can reach private addresses only if the host is
// on the allowlist by its exact name. If a fleet chose the address, even a public host must be listed.
func (n *Service) ClientFor(address string, chosenByFleet bool) (*http.Client, error) {
	if err := n.permitURL(address, !chosenByFleet); err != nil {
		return nil, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, problem.InvalidWebhook.Errorf("the address is not a valid URL")
	}
	if _, private := n.hosts().allows(u.Hostname()); private {
		return n.private, nil
	}
	return n.public, nil
}

// RunOnControlLeader registers a class of destinations: those whose names have the prefix class. The control
// shard leader calls run for each of them, and cancels ctx when the destination or the leader changes. Call
// RunOnControlLeader before [Service.Run].
func (n *Service) RunOnControlLeader(class string, run func(ctx context.Context, x *control.Outlet)) {
	n.leaderWorkers[class] = run
}

// PutDestination creates or updates the destination named class+id, and stores its settings as JSON. It
// reports whether the secret was stored encrypted.
func (n *Service) PutDestination(ctx context.Context, class, id, fleet, secret string, settings any) (encrypted bool, err error) {
	x := control.Outlet{Name: class + id, Fleet: fleet, By: api.CallerOf(ctx).Name}
	if x.About, err = json.Marshal(settings); err != nil {
		return false, problem.Internal(err)
	}
	n.seal(&x, secret)
	return x.Key != "", n.change(ctx, id, n.guarded(ctx, &control.OutletPut{Outlet: x}))
}

// Destination returns a destination from the local replica, or nil if it does not exist.
func (n *Service) Destination(name string) *control.Outlet {
	for _, x := range n.all.Load().destinations {
		if x.Name == name {
			return x
		}
	}
	return nil
}

// RemoveDestination deletes a destination, if it exists.
func (n *Service) RemoveDestination(ctx context.Context, name string) error {
	if x := n.Destination(name); x != nil {
		return n.remove(ctx, x)
	}
	return nil
}

package node

import (
	"context"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// sandboxOf returns a function that creates a second set of services on a private copy of live's control
// state; see route.Router.Sandbox. They are not started, and cannot write to the node's disk or log.
func sandboxOf(live *route.Router, cfg Config) func(context.Context) (services []any, stop func(), err error) {
	return func(ctx context.Context) ([]any, func(), error) {
		cfg, n := cfg, new(core)
		cfg.FS, cfg.Logger, cfg.OTLPEndpoint, cfg.OTLPEnv = vfs.NewMem(), slog.New(slog.DiscardHandler), "", nil
		r, err := live.Sandbox(ctx, cfg.settings(), func(r *route.Router) error {
			n.Router = r
			return n.createServices(cfg, nil)
		})
		if err != nil {
			return nil, nil, err
		}
		n.fleets.UsageOf = func(context.Context, string) *api.FleetUsage { return nil } // a costly read that no plan needs
		return n.services, r.Stop, nil
	}
}

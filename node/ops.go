package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/server/web"
)

var _ web.Backend = (*Node)(nil)

// The ops_*.go files define the operations behind every API. They return an error until the node is
// a cluster member.

// as returns a context whose caller is by. It returns ctx unchanged if by is empty or ctx already
// has an authenticated caller.
func as(ctx context.Context, by string) context.Context {
	if c := api.CallerOf(ctx); by == "" || by == c.Name || c.Proven() {
		return ctx
	}
	return api.WithCaller(ctx, api.Caller{Name: by, Known: api.KnownClaim})
}

// on calls fn with the core, or returns an error if the node is not a member.
func on[R any](n *Node, fn func(*core) (R, error)) (R, error) {
	c, err := n.member()
	if err != nil {
		var zero R
		return zero, err
	}
	return fn(c)
}

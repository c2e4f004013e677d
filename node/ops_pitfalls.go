package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// ReportPitfall records a problem with a tool, and its fix.
func (n *Node) ReportPitfall(ctx context.Context, in api.NewPitfall) (api.Pitfall, error) {
	return on(n, func(c *core) (api.Pitfall, error) { return c.pitfalls.Report(ctx, in) })
}

// Pitfalls searches the reported pitfalls.
func (n *Node) Pitfalls(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error) {
	return on(n, func(c *core) (api.PitfallList, error) { return c.pitfalls.Find(ctx, f) })
}

// RemovePitfall deletes a pitfall. If fleet is set, the pitfall must belong to that fleet.
func (n *Node) RemovePitfall(ctx context.Context, id, fleet, by, reason string) error {
	_, err := on(n, func(c *core) (struct{}, error) {
		return struct{}{}, c.pitfalls.Remove(ctx, id, fleet, by, reason)
	})
	return err
}

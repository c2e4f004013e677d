package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// verifyTarget is a node whose audit log is verified.
type verifyTarget struct {
	api  []string
	node string // the member that a node at api must ask; empty: that node itself
}

func (t verifyTarget) verify(ctx context.Context, f apiFlags) (api.LedgerVerification, error) {
	return onNodes(f, t.api, func(cl *client.Client) (api.LedgerVerification, error) {
		if t.node != "" {
			return cl.VerifyLedgerOf(ctx, t.node)
		}
		return cl.VerifyLedger(ctx)
	})
}

func (t verifyTarget) headAt(ctx context.Context, f apiFlags, shard uint32, size uint64) (api.LedgerHead, error) {
	return onNodes(f, t.api, func(cl *client.Client) (api.LedgerHead, error) {
		if t.node != "" {
			return cl.LedgerHeadOf(ctx, t.node, shard, size)
		}
		return cl.LedgerHeadAt(ctx, shard, size)
	})
}

// verifyNodes asks each node to verify its audit log. It then reduces c.targets to the nodes that responded.
func (c *ledgerVerifyCmd) verifyNodes(ctx context.Context) (all []api.LedgerVerification, unreachable []string, err error) {
	var answered []verifyTarget
	for _, t := range c.targets {
		switch v, bad := t.verify(ctx, c.apiFlags); {
		case bad == nil:
			all, answered = append(all, v), append(answered, t)
		case ctx.Err() == nil && (errors.Is(bad, client.ErrNoAnswer) || problem(bad).Code == "node_unreachable"):
			unreachable, err = append(unreachable, cmp.Or(t.node, t.api[0])), bad
		default:
			return nil, nil, bad
		}
	}
	if len(all) > 0 {
		err = nil
	}
	c.targets = answered
	return all, unreachable, err
}

// members sets c.targets to all cluster members. Each is asked directly if the client has learned its
// address. Over the admin socket or through a proxy, the responding node asks on the client's behalf.
func (c *ledgerVerifyCmd) members(ctx context.Context) error {
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	v, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	urls := cl.URLs()
	addressOf := func(n api.NodeStatus) int {
		return slices.IndexFunc(urls, func(u string) bool { return strings.HasSuffix(u, "://"+n.APIAddr) })
	}
	direct := slices.ContainsFunc(v.Nodes, func(n api.NodeStatus) bool { return addressOf(n) >= 0 })
	c.targets = nil
	for _, n := range v.Nodes {
		switch i := addressOf(n); {
		case n.Role != "member":
		case i >= 0:
			c.targets = append(c.targets, verifyTarget{api: urls[i : i+1]})
		case direct: // nodes do not list a member that is down
			scheme, _, _ := strings.Cut(urls[0], "://")
			c.targets = append(c.targets, verifyTarget{api: []string{scheme + "://" + n.APIAddr}})
		default:
			c.targets = append(c.targets, verifyTarget{api: c.API, node: n.NodeID})
		}
	}
	return nil
}

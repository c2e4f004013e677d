package keyring

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Cluster key"}

// rotator starts a rotation to a newly generated cluster key. The node implements it.
type rotator interface {
	RotateKey(ctx context.Context, by string) (api.KeyRotation, error)
}

// Operations on the cluster key.
var (
	_ = ops.Declare(Ops, "rotate_key", "POST /v1/cluster/key", "Start a cluster key rotation. Members fetch the new key, switch to it and then retire the old one, without downtime.",
		ops.Operate, ops.ClusterWide, func(n rotator, ctx context.Context, _ ops.None) (api.KeyRotation, error) { return n.RotateKey(ctx, "") })
	_ = ops.Declare(Ops, "rotate_key_to", "PUT /v1/cluster/key", "Rotate to a cluster key that the caller generated and saved.",
		ops.Operate, ops.ClusterWide, func(n *Keyring, ctx context.Context, in api.NextClusterKey) (api.KeyRotation, error) {
			return n.Rotate(ctx, []byte(in.ClusterKey))
		})
	_ = ops.Declare(Ops, "key_rotation", "GET /v1/cluster/key", "Get the status of the latest cluster key rotation.",
		ops.Operate, ops.ClusterWide, ops.NoInput((*Keyring).Rotation))
)

package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Backup streams a current snapshot of one shard in raftstore's snapshot format. It fails unless
// this node leads the shard.
func (n *Node) Backup(ctx context.Context, shard uint32, w io.Writer) error {
	c, err := n.member()
	if err != nil {
		return err
	}
	return c.Backup(ctx, shard, w)
}

// Backup streams a current snapshot of a shard that this node leads.
func (n *core) Backup(ctx context.Context, shard uint32, w io.Writer) error {
	if shard >= n.Shards {
		return problem.NoShard(shard)
	}
	if shard == spec.ControlShard {
		n.trust.Flush(ctx)
	}
	err := n.Store.Backup(ctx, shard, w)
	var elsewhere *raftstore.NotLeaderError
	switch {
	case errors.As(err, &elsewhere), errors.Is(err, raftstore.ErrNoShard):
		if leader, _ := n.Leaders.Of(shard); leader == 0 {
			return problem.NoLeader(shard)
		}
		return problem.NotShardLeader(shard)
	case err != nil && ctx.Err() == nil:
		return fmt.Errorf("node: %w", err)
	}
	return err
}

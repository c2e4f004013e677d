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
	if shard >= c.Shards {
		return problem.NoShard(shard)
	}
	if shard == spec.ControlShard {
		c.trust.Flush(ctx)
	}
	err = c.Store.Backup(ctx, shard, w)
	var notLeader *raftstore.NotLeaderError
	switch {
	case errors.As(err, &notLeader), errors.Is(err, raftstore.ErrNoShard):
		if leader, _ := c.Leaders.Of(shard); leader == 0 {
			return problem.NoLeader(shard)
		}
		return problem.NotLeader.Errorf("shard %d is led by another node", shard)
	case err != nil && ctx.Err() == nil:
		return fmt.Errorf("node: %w", err)
	}
	return err
}

package node

import (
	"context"

	"github.com/quorate/quorate/node/internal/admin/restore"
)

// Restore creates a new cluster from a backup or a surviving node. The cluster gets a new ID and
// new raft IDs, and its terms and epochs exceed all old ones. Nothing is written until the whole
// source is verified, and a failure leaves no directory that could start.
func Restore(ctx context.Context, cfg RestoreConfig) (Restored, error) { return restore.Run(ctx, cfg) }

// RestoreConfig configures Restore. The source is either Backup, or Survivor and Survivors.
type RestoreConfig = restore.RestoreConfig

// RestoreMember is a node of the new cluster.
type RestoreMember = restore.RestoreMember

// Restored describes the result of Restore.
type Restored = restore.Restored

// RestoredNode describes one restored data directory.
type RestoredNode = restore.RestoredNode

// RestoredShard describes a shard's initial state after a restore.
type RestoredShard = restore.RestoredShard

// RestoredSurvivor describes the surviving nodes.
type RestoredSurvivor = restore.RestoredSurvivor

// RestoredDamage describes the data of a shard that no survivor has intact.
type RestoredDamage = restore.RestoredDamage

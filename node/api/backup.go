package api

import (
	"context"
	"time"
)

// BackupReport is the outcome of one backup.
type BackupReport struct {
	StartedAt time.Time `json:"started_at" doc:"When the backup began, by the clock of the host that took it"`
	File      string    `json:"file,omitempty" doc:"Path of the file, or - for a stream"`
	Bytes     int64     `json:"bytes,omitempty" doc:"Size of the shards' data"`
	Error     string    `json:"error,omitempty" doc:"Why the backup failed; empty if it succeeded"`
}

// BackupCutTTL is how long the nodes keep a [BackupCut] that is not renewed.
const BackupCutTTL = 2 * time.Minute

// BackupCut is a snapshot of all shards at one instant, which the nodes keep while a backup reads it.
type BackupCut struct {
	ID      string   `json:"cut_id,omitempty" doc:"Empty if the cluster cannot make a cut, as during an upgrade"`
	Indexes []uint64 `json:"indexes,omitempty" doc:"The log index of each shard"`
	Reason  string   `json:"reason,omitempty" doc:"Why there is no cut"`
}

type backupCutKey struct{}

// WithBackupCut returns a context in which a shard's backup comes from a cut.
func WithBackupCut(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, backupCutKey{}, id)
}

// BackupCutOf returns the ID that [WithBackupCut] has set, or "".
func BackupCutOf(ctx context.Context) string {
	id, _ := ctx.Value(backupCutKey{}).(string)
	return id
}

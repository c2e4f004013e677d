package node

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/node/internal/admin/backups"
	"github.com/quorate/quorate/raftstore"
)

// Backup streams a current snapshot of one shard in raftstore's snapshot format. If another node
// leads the shard, the snapshot comes from there.
func (n *Node) Backup(ctx context.Context, shard uint32, w io.Writer) error {
	return do(n, func(c *core) error { return c.backups.Shard(ctx, shard, w) })
}

func (c *Config) backupSchedule() backups.Schedule {
	if c.BackupDir == "" {
		return backups.Schedule{}
	}
	return backups.Schedule{Dir: c.BackupDir, Interval: cmp.Or(c.BackupInterval, backups.DefaultInterval), Keep: cmp.Or(c.BackupKeep, backups.DefaultKeep),
		ReserveBytes: cmp.Or(c.DiskReserveBytes, raftstore.DefaultDiskReserve)}
}

func (c *Config) validateBackups(bad func(format string, args ...any)) {
	s := c.backupSchedule()
	if s.Dir == "" {
		if c.BackupInterval != 0 || c.BackupKeep != 0 {
			bad("a backup interval or retention count needs a backup directory: set --backup-dir")
		}
		return
	}
	if s.Interval < backups.MinInterval {
		bad("backup interval: want at least %v", backups.MinInterval)
	}
	if s.Keep < 1 {
		bad("backups to keep: want at least 1")
	}
	if fi, err := os.Stat(s.Dir); err == nil && !fi.IsDir() {
		bad("backup directory %s is a file", s.Dir)
	}
	data, _ := filepath.Abs(c.DataDir) // without a working directory, Rel fails
	dir, _ := filepath.Abs(s.Dir)
	if rel, err := filepath.Rel(data, dir); err == nil && filepath.IsLocal(rel) && c.onDisk() && (rel == "." || c.DiskBudgetBytes > 0) {
		bad("backup directory %s would use up the data directory's space: choose a directory outside %s", s.Dir, c.DataDir)
	}
}

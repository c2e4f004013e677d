package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Stream is like [Write], but writes the backup to w. It holds one shard at a time in a temporary file
// in tempDir, or in the default directory if that is empty. An interrupted shard can then be fetched
// again. Unlike Write, it cannot start over if a node that has an unread shard stops or runs out of space.
// After an error, w has a truncated backup.
func Stream(ctx context.Context, src Source, w io.Writer, tempDir string, now time.Time) (Manifest, error) {
	m, err := describe(ctx, src, now)
	if err != nil {
		return m, err
	}
	if err = m.stream(ctx, src, w, tempDir); err != nil {
		err = fmt.Errorf("backup: %w", err)
	}
	m.report(ctx, src, "-", err)
	return m, err
}

func (m *Manifest) stream(ctx context.Context, src Source, w io.Writer, tempDir string) error {
	f, err := os.CreateTemp(tempDir, "quorate-backup-")
	if err != nil {
		return fmt.Errorf("%w; set TMPDIR to a directory with space for the largest shard", err)
	}
	if os.Remove(f.Name()) != nil { // now if possible, so that a killed process leaves nothing
		defer os.Remove(f.Name())
	}
	defer f.Close()
	return m.fill(ctx, src, f, func() error {
		size, err := f.Seek(0, io.SeekCurrent)
		if err == nil {
			_, err = io.Copy(w, io.NewSectionReader(f, 0, size))
		}
		_, rewind := f.Seek(0, io.SeekStart)
		return errors.Join(err, rewind, f.Truncate(0))
	})
}

// Recorder is a [Source] that stores the outcome of each backup in the cluster. *client.Client is one.
type Recorder interface {
	RecordBackup(ctx context.Context, r api.BackupReport) error
}

// recordTimeout limits the wait for a Recorder.
const recordTimeout = 15 * time.Second

// report records an outcome if src can. The backup is valid even if that fails, as it does on earlier releases.
func (m *Manifest) report(ctx context.Context, src Source, file string, err error) {
	to, ok := src.(Recorder)
	if !ok || ctx.Err() != nil {
		return
	}
	r := api.BackupReport{StartedAt: m.Time, File: file, Bytes: m.Size()}
	if err != nil {
		r.Bytes, r.Error = 0, err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_ = to.RecordBackup(ctx, r)
}

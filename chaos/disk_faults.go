package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/raftstore"
)

// copyAge is how long a node keeps running after its data directory is copied. That gives its peers time to
// record that the node has entries which the copy lacks.
const copyAge = 3 * time.Second

// restoreStaleCopy copies a node's data directory, runs the node for a while, kills it and restores the stale
// copy.
func (n *nemesis) restoreStaleCopy(ctx context.Context, v *proc.Node) error {
	old := v.Data + ".copy"
	if err := copyData(v.Data, old); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	if err := n.target.Start(v.ID); err != nil {
		return err
	}
	err := n.awaitReady(ctx)
	pause(ctx, copyAge)
	if n.target.Kill(v.ID); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(v.Data), os.Rename(old, v.Data))
}

// copyData copies the data directory of a stopped node.
func copyData(from, to string) error {
	_ = os.Remove(filepath.Join(from, "admin.sock")) // sockets cannot be copied
	return os.CopyFS(to, os.DirFS(from))
}

// flipLastBit flips a bit in the last write to the newest WAL file, before the end marker.
func flipLastBit(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(names) == 0 {
		return fmt.Errorf("chaos: no log in %s: %w", dir, os.ErrNotExist)
	}
	name := slices.Max(names)
	b, err := os.ReadFile(name)
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	const mark = 64 // minimum size of the end marker, in bytes
	end := len(bytes.TrimRight(b, "\x00"))
	if end <= mark {
		return nil // the file is still empty
	}
	b[end-mark] ^= 1
	return os.WriteFile(name, b, 0o644)
}

// awaitRecovered waits until a node has recovered every entry that it had acknowledged. The cluster
// tolerates data loss on only one node at a time.
func awaitRecovered(ctx context.Context, c wire.Client) error {
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		d, err := c.Doctor(ctx)
		if slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Hint == raftstore.DoubtHint }) {
			return fmt.Errorf("%s has not recovered the entries that its disk lost", c.Base)
		}
		return err
	})
}

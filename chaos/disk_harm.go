package chaos

import (
	"bytes"
	"context"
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

// copyAge is how old a copy is when it is put back: the others have noted by then
// that the node had more.
const copyAge = 3 * time.Second

// goBack copies a node's directory, lets the node work for a while, kills it
// again, and puts the copy back.
func (n *nemesis) goBack(ctx context.Context, v *proc.Node) error {
	old := v.Data + ".copy"
	_ = os.Remove(filepath.Join(v.Data, "admin.sock")) // of the killed process: sockets can't be copied
	if err := os.CopyFS(old, os.DirFS(v.Data)); err != nil {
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
	if err := os.RemoveAll(v.Data); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	if err := os.Rename(old, v.Data); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	return nil
}

// flipLastBit changes a bit of what was written last to the newest file of a log,
// before the mark at its end.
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
	const mark = 64 // bytes that the mark takes, at least
	end := len(bytes.TrimRight(b, "\x00"))
	if end <= mark {
		return nil // the file was just begun
	}
	b[end-mark] ^= 1
	if err := os.WriteFile(name, b, 0o644); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	return nil
}

// awaitSure waits until a node knows that others have all that it had
// acknowledged: what is durable may be lost on one node at a time.
func awaitSure(ctx context.Context, c wire.Client) error {
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		d, err := c.Doctor(ctx)
		if slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Hint == raftstore.DoubtHint }) {
			return fmt.Errorf("%s has not recovered the entries that its disk lost", c.Base)
		}
		return err
	})
}

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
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
	return errors.Join(os.RemoveAll(v.Data), os.Rename(old, v.Data), n.processes.syncVolume(v.ID))
}

// copyData copies the data directory of a stopped node.
func copyData(from, to string) error {
	nested, _ := filepath.Glob(filepath.Join(from, "*", "admin.sock"))
	for _, socket := range append(nested, filepath.Join(from, "admin.sock")) {
		_ = os.Remove(socket) // sockets cannot be copied
	}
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
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error { return checkRecovered(ctx, c) })
}

func checkRecovered(ctx context.Context, c wire.Client) error {
	d, err := c.Doctor(ctx)
	if slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Hint == raftstore.DoubtHint }) {
		return fmt.Errorf("%s has not recovered the entries that its disk lost", c.Base)
	}
	return err
}

const (
	// volumeSpareBytes is the free space of a temporary volume before and after the fault. It exceeds the disk reserve.
	volumeSpareBytes = 1 << 30
	// restartPause is how long a service manager waits before it restarts a node that has stopped.
	restartPause = 2 * time.Second
)

// fillDisk leaves a running node without disk space for a while. The node may stop, and is then restarted as a
// service manager would. It must be ready again once space is back.
//
// With the right to mount, the node runs on a temporary volume that shrinks to its contents. Otherwise a file
// size limit makes its writes fail.
func (n *nemesis) fillDisk(ctx context.Context, f fault, id string) error {
	v := n.cluster.Node(id)
	dir, volume := v.Data, v.Data+".volume"
	size := sizeOf(dir) + volumeSpareBytes
	if mountVolume(volume, size) != nil {
		return n.withoutSpace(ctx, f, v, func() error { return limitFileSize(v, 0) }, func() error { return limitFileSize(v, -1) })
	}
	defer unmountVolume(volume)
	if err := n.moveData(ctx, v, filepath.Join(volume, "data")); err != nil {
		return err
	}
	err := n.withoutSpace(ctx, f, v, func() error { return shrinkVolume(volume) }, func() error { return resizeVolume(volume, size) })
	return errors.Join(err, n.moveData(ctx, v, dir))
}

// withoutSpace calls fill repeatedly for the length of the fault, to take the space that the node frees as well.
func (n *nemesis) withoutSpace(ctx context.Context, f fault, v *proc.Node, fill, free func() error) (err error) {
	n.processes.expectExit(v.ID)
	started := time.Now()
	for end := started.Add(f.down); err == nil && time.Now().Before(end); pause(ctx, pollInterval) {
		if !v.Running() && time.Since(started) >= restartPause {
			started, err = time.Now(), n.startAgain(v)
		}
		err = errors.Join(err, fill())
	}
	if err = errors.Join(err, free()); err != nil {
		return err
	}
	for ctx.Err() == nil { // a node may still stop because of a write that failed before
		if !v.Running() {
			if err := n.startAgain(v); err != nil {
				return err
			}
		}
		wait, cancel := context.WithTimeout(ctx, restartPause)
		err = n.awaitReady(wait)
		if cancel(); err == nil && pause(ctx, restartPause) && v.Running() {
			return n.processes.watch(v)
		}
	}
	return errors.Join(err, ctx.Err())
}

// startAgain starts a node that has stopped because of its disk, which it must do without a panic.
func (n *nemesis) startAgain(v *proc.Node) error {
	if log := proc.LogTail(v.Log(), crashLogBytes); v.Process().ExitCode() != 1 && panicPattern.Match(log) {
		n.log.Report(oracle.RuleCrash, "%s crashed on a full or damaged disk: %s", v.ID, crashReason(log))
	}
	return v.Start()
}

// moveData kills a node, moves its data directory and starts it again.
func (n *nemesis) moveData(ctx context.Context, v *proc.Node, to string) error {
	n.target.Kill(v.ID)
	if err := copyData(v.Data, to); err != nil {
		return errors.Join(err, n.target.Start(v.ID))
	}
	from := v.Data
	v.Data = to
	if err := errors.Join(os.RemoveAll(from), n.processes.syncVolume(v.ID), n.target.Start(v.ID)); err != nil {
		return err
	}
	return n.awaitReady(ctx)
}

func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // files may vanish meanwhile
		if err != nil {
			return nil
		}
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

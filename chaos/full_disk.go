package chaos

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/proc"
)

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

// startAgain starts a node that has stopped for lack of space, which it must do without a panic.
func (n *nemesis) startAgain(v *proc.Node) error {
	if log := proc.LogTail(v.Log(), crashLogBytes); v.Process().ExitCode() != 1 && panicPattern.Match(log) {
		n.log.Report(oracle.RuleCrash, "%s crashed on a full disk: %s", v.ID, crashReason(log))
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
	if err := errors.Join(os.RemoveAll(from), n.target.Start(v.ID)); err != nil {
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

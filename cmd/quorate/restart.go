package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node"
)

const (
	restartBytes = 4 << 20 // free space that a node needs to open its data
	restartPoll  = time.Second
)

// restartWithSpace returns cause, unless a full disk stopped a node with the disk policy prune. It then waits for free
// space and executes the program again, because a store that failed may still hold files and locks.
func restartWithSpace(ctx context.Context, cfg *node.Config, cause error) error {
	if cfg.DiskPolicy != node.DiskPrune || !node.OutOfSpace(cause) {
		return cause
	}
	cfg.Logger.Error("the disk is full; the node restarts when there is space", "layer", "L5", "error", cause)
	for {
		if !ctxtime.Sleep(ctx, restartPoll) {
			return nil
		}
		usage, err := vfs.Default.GetDiskUsage(cfg.DataDir)
		if err != nil { // there was no space to create it
			usage, err = vfs.Default.GetDiskUsage(filepath.Dir(cfg.DataDir))
		}
		if err != nil || usage.AvailBytes >= restartBytes {
			break
		}
	}
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ()) // returns only on failure, which is always on Windows
	}
	return errors.Join(cause, err)
}

package faultdisk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	supported = true

	ioctlShutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	noLogFlush    = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH: write neither data nor the journal
	loopMajor     = 7

	unmountPause = 50 * time.Millisecond
	unmountWait  = time.Minute
)

// shutDown makes the kernel abandon the file system's pending writes.
func (v *Volume) shutDown() error {
	f, err := os.Open(v.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Fstat(int(f.Fd()), &own), unix.Stat(filepath.Dir(v.Dir), &parent)); err != nil {
		return err
	}
	// If somebody has unmounted the volume, the request would stop the host's file system.
	if own.Dev == parent.Dev || unix.Major(uint64(own.Dev)) != loopMajor {
		return errors.New("the volume is not mounted")
	}
	return unix.IoctlSetPointerInt(int(f.Fd()), ioctlShutdown, noLogFlush)
}

// unmount also deletes the mount point, which detaches the copies of the mount in other namespaces.
func (v *Volume) unmount() error {
	err := unix.Unmount(v.Dir, 0)
	for end := time.Now().Add(unmountWait); errors.Is(err, unix.EBUSY) && time.Now().Before(end); {
		<-time.After(unmountPause) // a forked child holds this process's descriptors until its exec
		err = unix.Unmount(v.Dir, 0)
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", v.Dir, err)
	}
	return os.Remove(v.Dir)
}

// Sync makes all writes to the volume durable.
func (v *Volume) Sync() error {
	f, err := os.Open(v.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

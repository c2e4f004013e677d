package faultdisk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// volumeBytes is the size of a volume. Its image is sparse.
const volumeBytes = 64 << 30

// mountOptions turn off the writes with which ext4 protects programs that omit fsync.
const mountOptions = "loop,noatime,noauto_da_alloc,noinit_itable,commit=600"

// Volume is an ext4 file system in an image file. It needs Linux, mkfs.ext4 and the right to mount.
type Volume struct {
	Dir string // the mount point
}

// NewVolume creates a volume and mounts it at dir, which must not exist.
func NewVolume(dir string) (*Volume, error) {
	if !supported {
		return nil, errors.ErrUnsupported
	}
	v := &Volume{Dir: dir}
	err := errors.Join(os.WriteFile(v.image(), nil, 0o600), os.Truncate(v.image(), volumeBytes))
	if err == nil {
		err = command("mkfs.ext4", "-q", "-N", "131072", "-J", "size=16", "-E", "lazy_itable_init,lazy_journal_init", v.image())
	}
	if err == nil {
		err = v.mount()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(v.image()))
	}
	return v, nil
}

func (v *Volume) image() string { return v.Dir + ".img" }

func (v *Volume) mount() error {
	if err := os.Mkdir(v.Dir, 0o700); err != nil {
		return err
	}
	if err := command("mount", "-t", "ext4", "-o", mountOptions, v.image(), v.Dir); err != nil {
		return errors.Join(err, os.Remove(v.Dir))
	}
	return nil
}

// CutPower drops the writes that have not reached the device, and mounts the volume again. Kill the processes
// that use it first.
func (v *Volume) CutPower() error {
	if err := v.shutDown(); err != nil {
		return fmt.Errorf("cut the power of %s: %w", v.Dir, err)
	}
	if err := v.unmount(); err != nil {
		return err
	}
	return v.mount()
}

// Close unmounts and deletes the volume.
func (v *Volume) Close() error { return errors.Join(v.unmount(), os.Remove(v.image())) }

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

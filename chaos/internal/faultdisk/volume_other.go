//go:build !linux

package faultdisk

import "errors"

const supported = false

func (v *Volume) shutDown() error { return errors.ErrUnsupported }
func (v *Volume) unmount() error  { return errors.ErrUnsupported }

// Sync makes all writes to the volume durable.
func (v *Volume) Sync() error { return errors.ErrUnsupported }

//go:build !linux

package chaos

import (
	"errors"

	"github.com/quorate/quorate/chaos/proc"
)

// Only Linux can limit the disk space of a running process. Runs on other systems omit the fault.
const canFillDisks = false

func mountVolume(string, int64) error       { return errors.ErrUnsupported }
func unmountVolume(string)                  {}
func resizeVolume(string, int64) error      { return errors.ErrUnsupported }
func shrinkVolume(string) error             { return errors.ErrUnsupported }
func limitFileSize(*proc.Node, int64) error { return errors.ErrUnsupported }

//go:build !linux

package bench

import (
	"context"
	"errors"
)

var errNotLinux = errors.New("bench: edge reads the counters of the Linux kernel; run it on Linux")

func edgeInNamespace(context.Context, EdgeConfig) (EdgeReport, error) {
	return EdgeReport{}, errNotLinux
}
func enableLoopback() error                                          { return errNotLinux }
func loopbackBytes() (int64, error)                                  { return 0, errNotLinux }
func deviceWrites(string) (string, int64, error)                     { return "", 0, errNotLinux }
func residentMiB(int) (all, own float64, err error)                  { return 0, 0, errNotLinux }
func (*EdgeReport) measureProgram(context.Context, EdgeConfig) error { return errNotLinux }

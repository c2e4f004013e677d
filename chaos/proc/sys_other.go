//go:build !linux

package proc

import (
	"errors"
	"time"
)

func cpuOf(int) (time.Duration, error) {
	return 0, errors.New("proc: CPU time of a running process is available only on Linux")
}

func rssOf(int) (all, own int64, err error) {
	return 0, 0, errors.New("proc: resident memory of a process is available only on Linux")
}

func counterOf(_ int, _, name string) (int64, error) {
	return 0, errors.New("proc: " + name + " of a process is available only on Linux")
}

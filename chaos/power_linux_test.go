//go:build e2e

package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/quorate/quorate/chaos/internal/faultdisk"
	"golang.org/x/sys/unix"
)

// With this variable, the test binary runs its arguments as a program in which fsync and fdatasync do nothing.
const skipSyncVariable = "CHAOS_SKIP_FSYNC"

func init() {
	if os.Getenv(skipSyncVariable) != "" {
		panic(execWithoutSync(os.Args[1:]))
	}
}

func execWithoutSync(args []string) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the system call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO}, // errno 0 is success
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread()
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program))); errno != 0 {
		return errno
	}
	return unix.Exec(args[0], args, os.Environ())
}

// TestMissingFsyncIsCaught runs nodes that acknowledge writes without syncing them. TestNothingIsLostUnderFaults shows that correct
// nodes survive the same power cut.
func TestMissingFsyncIsCaught(t *testing.T) {
	t.Parallel()
	v, err := faultdisk.NewVolume(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Skipf("needs the right to mount: %v", err) // and mkfs.ext4
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	planted := filepath.Join(t.TempDir(), "quorate")
	script := fmt.Sprintf("#!/bin/sh\n%s=1 exec %q %q \"$@\"\n", skipSyncVariable, os.Args[0], binary(t))
	if err := os.WriteFile(planted, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	// One writeback, as the kernel does now and then, lets the nodes start after the cut. Only later writes are lost.
	writeBack := func(r *run) error {
		err := r.h.await(t.Context(), func(h *History) bool { return len(completedTasks(h)) >= minCompleted })
		var thaws []func()
		for _, id := range r.ids {
			thaws = append(thaws, r.processes.Freeze(id))
		}
		for _, id := range r.ids {
			err = errors.Join(err, r.processes.syncVolume(id))
		}
		for _, thaw := range thaws {
			thaw()
		}
		return errors.Join(err, r.h.await(t.Context(), func(h *History) bool { return len(completedTasks(h)) >= 4*minCompleted }))
	}
	var out bytes.Buffer
	rep, err := Run(t.Context(), RunConfig{Binary: planted, Seed: 1, Duration: 1, Faults: string(powerCutAll), Drain: 2 * time.Second, Out: &out, pollingOnly: true, beforeFaults: &writeBack})
	t.Log(&out)
	if err == nil || !slices.ContainsFunc(rep.Violations, func(v Violation) bool { return v.Rule == RuleLost || v.Rule == RuleUnrecorded }) {
		t.Errorf("the lost writes were not detected: %v", err)
	}
}

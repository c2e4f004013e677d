package process

import (
	"encoding/binary"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// currentScope needs no boot ID, because start times are absolute.
func currentScope() (scope, bool) {
	host, err := os.Hostname()
	return scope{Host: host}, err == nil
}

func infoOf(k *unix.KinfoProc) info {
	const zombie = 5 // SZOMB
	return info{pid: int(k.Proc.P_pid), parent: int(k.Eproc.Ppid), start: uint64(k.Proc.P_starttime.Nano()),
		name: unix.ByteSliceToString(k.Proc.P_comm[:]), zombie: k.Proc.P_stat == zombie}
}

func lookup(pid int) (info, bool) {
	k, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return info{}, false
	}
	return infoOf(k), true
}

func missing(pid int) bool { return errors.Is(unix.Kill(pid, 0), unix.ESRCH) }

// arguments reads the argument count, the executable's path and the arguments, and ignores the environment.
func arguments(pid int) []string {
	b, err := unix.SysctlRaw("kern.procargs2", pid)
	if err != nil || len(b) < 4 {
		return nil
	}
	words := strings.FieldsFunc(string(b[4:]), func(r rune) bool { return r == 0 })
	if len(words) == 0 {
		return nil
	}
	return words[1:min(len(words), 1+int(binary.NativeEndian.Uint32(b)))]
}

func directory(int) string { return "" }

func ownProcesses() (list []info) {
	all, _ := unix.SysctlKinfoProcSlice("kern.proc.uid", os.Getuid())
	for i := range all {
		list = append(list, infoOf(&all[i]))
	}
	return list
}

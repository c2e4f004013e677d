package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
)

// clockTick is the unit of CPU times in /proc: USER_HZ, 100 on every Linux
// that Go runs on.
const clockTick = 10 * time.Millisecond

// procAttr makes a child die with this process or, if detach is true, puts it in its own session.
func procAttr(detach bool) *syscall.SysProcAttr {
	if detach {
		return &syscall.SysProcAttr{Setsid: true}
	}
	// Use a separate process group so that Ctrl-C reaches only this process, which then stops its
	// children in order.
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// cpuOf reads a running process's CPU time, see proc_pid_stat(5).
func cpuOf(pid int) (time.Duration, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, fmt.Errorf("proc: cpu time: %w", err)
	}
	return parseStat(b)
}

// rssOf returns a process's resident memory, in total and without file-backed pages.
func rssOf(pid int) (all, own int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, fileBacked int64
	if err == nil {
		_, err = fmt.Sscan(string(b), &size, &resident, &fileBacked)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("proc: resident memory: %w", err)
	}
	page := int64(os.Getpagesize())
	return resident * page, (resident - fileBacked) * page, nil
}

// counterOf reads the number on the line "name: NUMBER" of a file in /proc/PID.
func counterOf(pid int, file, name string) (n int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err == nil {
		_, rest, _ := bytes.Cut(b, []byte("\n"+name+":"))
		_, err = fmt.Sscan(string(rest), &n)
	}
	if err != nil {
		return 0, fmt.Errorf("proc: %s: %w", name, err)
	}
	return n, nil
}

// parseStat adds fields 14 and 15, utime and stime. The second field is the
// command in parentheses and may itself hold spaces and parentheses.
func parseStat(b []byte) (time.Duration, error) {
	i := bytes.LastIndexByte(b, ')')
	fields := bytes.Fields(b[i+1:])
	if i < 0 || len(fields) < 13 {
		return 0, fmt.Errorf("proc: cpu time: cannot read %q", b)
	}
	var ticks int64
	for _, f := range fields[11:13] {
		n, err := strconv.ParseInt(string(f), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("proc: cpu time: %w", err)
		}
		ticks += n
	}
	return time.Duration(ticks) * clockTick, nil
}

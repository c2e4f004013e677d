package proc

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Limits of a sweep. Killed processes send no event to a process other than their parent.
const (
	sweepInterval = 5 * time.Millisecond
	sweepTimeout  = 30 * time.Second
	unsureScans   = 10 // scans for a process that may be in the middle of execve
)

// process is an entry of /proc.
type process struct {
	parent, session int
	marked          bool
}

// sweep kills the members of session (unless it is 0), the processes with a marked environment
// variable, and the descendants and sessions of both. It returns when they have exited.
func sweep(session int, marked func(variable string) bool) error {
	deadline := time.Now().Add(sweepTimeout)
	for scans := 1; ; scans++ {
		all, unsure := scan(marked)
		found := strays(all, session)
		if len(found) == 0 && (!unsure || scans >= unsureScans) {
			return nil
		}
		// A process of another user, such as one under sudo, cannot be killed.
		found = slices.DeleteFunc(found, func(pid int) bool { return syscall.Kill(pid, syscall.SIGKILL) == syscall.EPERM })
		if len(found) == 0 && scans >= unsureScans {
			return nil
		}
		if time.Now().After(deadline) && len(found) > 0 {
			return fmt.Errorf("processes %v still run %s after SIGKILL", found, sweepTimeout)
		}
		time.Sleep(sweepInterval) // these are not our children, so no wait call reports their exit
	}
}

// strays selects the processes to kill. It never selects this process or its ancestors.
func strays(all map[int]process, session int) (found []int) {
	for pid := os.Getpid(); pid != 0; {
		parent := all[pid].parent
		delete(all, pid)
		pid = parent
	}
	selected := map[int]bool{}
	for again := true; again; {
		again = false
		for pid, p := range all {
			if !selected[pid] && (p.marked || selected[p.parent] || selected[p.session] || session != 0 && p.session == session) {
				selected[pid], again = true, true
				found = append(found, pid)
			}
		}
	}
	return found
}

// scan lists the live processes; see proc_pid_stat(5).
func scan(marked func(string) bool) (all map[int]process, unsure bool) {
	all = map[int]process{}
	entries, _ := os.ReadDir("/proc") // without /proc, only the process group is killed
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // empty if it has exited
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) < 4 || fields[0] == "Z" || fields[0] == "X" {
			continue
		}
		var p process
		p.parent, _ = strconv.Atoi(fields[1])
		p.session, _ = strconv.Atoi(fields[3])
		env, err := os.ReadFile("/proc/" + e.Name() + "/environ")
		p.marked = slices.ContainsFunc(strings.Split(string(env), "\x00"), marked)
		// A running process has an empty environment for a moment during execve.
		unsure = unsure || err == nil && len(env) == 0 && (fields[0] == "R" || fields[0] == "D")
		all[pid] = p
	}
	return all, unsure
}

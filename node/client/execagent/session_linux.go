package execagent

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// No system call signals a session, and programs such as timeout(1) leave the command's process group. The
// other groups are therefore found in /proc. A scan is not atomic: processes fork and change groups during it.
// The session's ID cannot be reused meanwhile, because its leader is reaped afterwards (awaitEnd).

// member is a process of a session.
type member struct{ pid, group int }

// runs reports whether the process has not exited.
func (m member) runs() bool {
	state, _ := processState(m.pid)
	return state != "" && state != "Z"
}

// handles reports whether the process has a handler for s, which must be below 32; see SigCgt in proc_pid_status(5).
func (m member) handles(s syscall.Signal) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(m.pid) + "/status") // it may have exited already
	_, rest, _ := strings.Cut(string(status), "\nSigCgt:\t")
	mask, _, _ := strings.Cut(rest, "\n")
	caught, err := strconv.ParseUint(mask[max(len(mask)-8, 0):], 16, 32) // the mask's width depends on the architecture
	return err == nil && caught&(1<<(s-1)) != 0
}

// sessionMembers lists the processes of a session.
func sessionMembers(session int) (members []member) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // use the names that could be read
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if id, err := unix.Getsid(pid); err != nil || id != session {
			continue
		}
		if group, err := unix.Getpgid(pid); err == nil && group > 1 {
			members = append(members, member{pid, group})
		}
	}
	return members
}

// otherMembers lists the processes of a session that are outside its leader's group.
func otherMembers(leader int) []member {
	return slices.DeleteFunc(sessionMembers(leader), func(m member) bool { return m.group == leader })
}

// groupHandles reports whether a running process of the leader's group has a handler for s.
func groupHandles(leader int, s syscall.Signal) bool {
	return slices.ContainsFunc(sessionMembers(leader), func(m member) bool {
		return m.group == leader && m.handles(s) && m.runs()
	})
}

// signalSession sends s to the processes of the session that leader leads.
func signalSession(leader int, s syscall.Signal) {
	switch s {
	case syscall.SIGSTOP:
		_ = signalGroup(leader, s) // it may have exited already
		signalUntilNoneIsNew(leader, s)
	case syscall.SIGKILL:
		// Pause first, so that a script cannot react to its child's death. Kill the leader last, because the kernel
		// resumes a group that its death orphans.
		signalSession(leader, syscall.SIGSTOP)
		signalUntilNoneIsNew(leader, s)
		_ = signalGroup(leader, s)
	default:
		_ = signalGroup(leader, s)
		signalOtherGroups(leader, s)
	}
}

// signalOtherGroups sends s once to each group of the session except the leader's. It scans once, which spares the
// processes that a signal handler starts.
func signalOtherGroups(leader int, s syscall.Signal) {
	var signalled []int
	for _, m := range otherMembers(leader) {
		if !slices.Contains(signalled, m.group) {
			signalled = append(signalled, m.group)
			_ = signalGroup(m.group, s) // it may have exited already
		}
	}
}

// signalOrphanedGroups calls signalOtherGroups and returns true, unless a process of the leader's group still runs.
func signalOrphanedGroups(leader int, s syscall.Signal) bool {
	if slices.ContainsFunc(sessionMembers(leader), func(m member) bool { return m.group == leader && m.runs() }) {
		return false
	}
	signalOtherGroups(leader, s)
	return true
}

// otherGroupsRun reports whether a process of the session that is outside the leader's group has not exited.
func otherGroupsRun(leader int) bool {
	return slices.ContainsFunc(otherMembers(leader), member.runs)
}

// signalUntilNoneIsNew repeats the scan until it finds no new process that may be signalled. The signal must prevent
// further forks. Zombies stay in /proc, so the session need not become empty.
func signalUntilNoneIsNew(session int, s syscall.Signal) {
	seen := map[member]bool{}
	for again := true; again; {
		again = false
		for _, m := range slices.Backward(otherMembers(session)) { // children usually have the higher IDs
			if seen[m] {
				continue
			}
			seen[m] = true
			if syscall.Kill(m.pid, 0) != syscall.EPERM {
				again = true
			}
			_ = signalGroup(m.group, s) // includes a child that was forked after the scan
		}
	}
}

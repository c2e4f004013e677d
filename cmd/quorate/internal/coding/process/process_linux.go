package process

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

var currentScope = sync.OnceValues(func() (scope, bool) {
	host, hostErr := os.Hostname()
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	pids, pidsErr := os.Readlink("/proc/self/ns/pid")
	clock, _ := os.Readlink("/proc/self/ns/time") // shifts start times; absent before Linux 5.6
	self, _ := os.Readlink("/proc/self")          // differs from the PID if /proc belongs to another namespace
	return scope{host, strings.TrimSpace(string(boot)), pids + clock}, errors.Join(hostErr, bootErr, pidsErr) == nil && self == strconv.Itoa(os.Getpid())
})

func procPath(pid int, file string) string { return "/proc/" + strconv.Itoa(pid) + "/" + file }

func lookup(pid int) (info, bool) {
	b, err := os.ReadFile(procPath(pid, "stat"))
	if err != nil {
		return info{}, false
	}
	p, ok := parseStat(string(b))
	p.pid = pid
	return p, ok
}

// parseStat parses /proc/PID/stat. The name is in parentheses and may contain any character.
func parseStat(stat string) (p info, ok bool) {
	const state, parent, start = 0, 1, 19 // indexes of the fields after the name
	open, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	fields := strings.Fields(stat[end+1:])
	if open < 0 || end < open || len(fields) <= start {
		return p, false
	}
	p.name, p.zombie = stat[open+1:end], fields[state] == "Z" || fields[state] == "X"
	var parentErr, startErr error
	p.parent, parentErr = strconv.Atoi(fields[parent])
	p.start, startErr = strconv.ParseUint(fields[start], 10, 64)
	return p, parentErr == nil && startErr == nil
}

// missing asks the kernel, because /proc can hide processes.
func missing(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

func arguments(pid int) []string {
	b, _ := os.ReadFile(procPath(pid, "cmdline"))
	return strings.FieldsFunc(string(b), func(r rune) bool { return r == 0 })
}

func directory(pid int) string {
	dir, _ := os.Readlink(procPath(pid, "cwd"))
	return dir
}

func ownProcesses() (list []info) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		var st syscall.Stat_t
		pid, err := strconv.Atoi(e.Name())
		if err != nil || syscall.Stat(procPath(pid, ""), &st) != nil || int(st.Uid) != os.Getuid() {
			continue
		}
		if p, ok := lookup(pid); ok {
			list = append(list, p)
		}
	}
	return list
}

package process

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ID identifies a process. The zero value is an unknown process.
type ID struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // in the platform's own unit
	Scope scope  `json:"scope"`
}

// scope is the context in which a PID and a start time have a meaning.
type scope struct {
	Host      string `json:"host"`
	Boot      string `json:"boot,omitempty"`
	Namespace string `json:"namespace,omitempty"`
}

// info describes a running process.
type info struct {
	pid, parent int
	start       uint64
	name        string
	zombie      bool
}

// Dead reports whether the process has certainly exited.
func (id ID) Dead() bool {
	here, ok := currentScope()
	switch {
	case !ok || id.PID <= 0 || id.Scope.Host != here.Host:
		return false
	case id.Scope.Boot != here.Boot:
		return true
	case id.Scope.Namespace != here.Namespace:
		return false
	}
	if p, ok := lookup(id.PID); ok {
		return p.zombie || p.start != id.Start
	}
	return missing(id.PID)
}

// Caller is the process on whose behalf the current process runs.
type Caller struct {
	ID
	Named bool     // it has one of the expected names
	Args  []string // its command line, if readable
}

// maxAncestors limits the shells and wrappers between a hook and its agent.
const maxAncestors = 16

var (
	shells       = []string{"sh", "bash", "dash", "ash", "zsh", "ksh", "fish", "csh", "tcsh", "nu", "pwsh", "busybox"}
	wrappers     = []string{"env", "timeout", "time", "nice", "nohup", "setsid", "xargs", "sudo", "doas", "su", "flock", "script", "make"}
	interpreters = []string{"node", "nodejs", "bun", "deno", "python", "python3", "perl", "ruby"}
)

// FindCaller returns the nearest ancestor that has one of the given names or is neither a shell nor a wrapper.
// Agents start a new shell for each hook call, so a shell's exit proves nothing.
func FindCaller(names ...string) (Caller, bool) {
	here, ok := currentScope()
	pid := os.Getppid()
	for i := 0; ok && pid > 1 && i < maxAncestors; i++ {
		p, found := lookup(pid)
		if !found {
			break
		}
		c := Caller{ID: ID{pid, p.start, here}, Args: arguments(pid)}
		c.Named = slices.Contains(names, baseName(p.name)) || slices.Contains(names, programName(c.Args))
		if c.Named || !isLauncher(p.name) && (len(c.Args) == 0 || !isLauncher(c.Args[0])) {
			return c, true
		}
		pid = p.parent
	}
	return Caller{}, false
}

// IsAncestor reports whether the current process descends from id, and id has one of the given names.
func (id ID) IsAncestor(names ...string) bool {
	here, ok := currentScope()
	p := info{parent: os.Getppid()}
	for i := 0; ok && p.parent > 1 && i < maxAncestors; i++ {
		pid := p.parent
		p, ok = lookup(pid)
		if ok && id == (ID{pid, p.start, here}) {
			return slices.Contains(names, baseName(p.name)) || slices.Contains(names, programName(arguments(pid)))
		}
	}
	return false
}

func isLauncher(path string) bool {
	return slices.Contains(shells, baseName(path)) || slices.Contains(wrappers, baseName(path))
}

// baseName returns a program's name without its directory, its extension and a login shell's leading dash.
func baseName(path string) string {
	name, _, _ := strings.Cut(strings.TrimLeft(filepath.Base(path), "-."), ".")
	return name
}

// programName returns the name of the program in a command line. For an interpreter, that is the script's name.
func programName(args []string) string {
	if len(args) == 0 {
		return ""
	}
	name := baseName(args[0])
	if !slices.Contains(shells, name) && !slices.Contains(interpreters, name) {
		return name
	}
	for _, a := range args[1:] {
		if !strings.HasPrefix(a, "-") {
			return baseName(a)
		}
		if a == "-e" && !slices.Contains(shells, name) || !strings.HasPrefix(a, "--") && strings.Contains(a, "c") {
			break // the next argument is code
		}
	}
	return name
}

// Find returns the user's processes with the given name that match accepts. Its argument dir is the process's
// working directory, or "" if that is unknown.
func Find(name string, match func(args []string, dir string) bool) (list []ID) {
	here, ok := currentScope()
	if !ok {
		return nil
	}
	for _, p := range ownProcesses() {
		if baseName(p.name) == name && !p.zombie && match(arguments(p.pid), directory(p.pid)) {
			list = append(list, ID{p.pid, p.start, here})
		}
	}
	return list
}

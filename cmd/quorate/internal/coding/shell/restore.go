package shell

import (
	"strconv"
	"strings"
)

// Restore is a `quorate hook restore` command that writes files.
type Restore struct {
	Dir     string
	Paths   []string // as written
	From    int      // the snapshot's ID, or 0
	Staged  bool
	Unknown bool // an argument has a wildcard or an unknown value
}

// Restores returns the local commands that restore files from snapshots.
func (s *Script) Restores() (list []Restore) {
	for _, c := range s.commands {
		if c.name != "quorate" || c.remote {
			continue
		}
		a := parseArgs(c.args, "--from")
		if len(a.operands) < 2 || a.first() != "hook" || a.operands[1].text != "restore" || a.has("--list --dry-run --help -h") {
			continue
		}
		r := Restore{Dir: c.dir, Staged: a.has("--staged")}
		for _, id := range a.values("--from") {
			var err error
			r.From, err = strconv.Atoi(strings.TrimSpace(id.text))
			r.Unknown = err != nil
		}
		for _, p := range a.after(2) {
			r.Paths, r.Unknown = append(r.Paths, p.text), r.Unknown || p.unknown || p.glob || p.tree
		}
		list = append(list, r)
	}
	return list
}

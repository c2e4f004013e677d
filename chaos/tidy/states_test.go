package tidy

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// bothStates are the files of package ledger that the control state and the task
// state share. A file of the control state begins with control; every other file
// is the task state's.
var bothStates = []string{"as_of.go", "chain.go", "command.go", "command_audit.go", "command_restored.go", "commands.go", "format.go", "hash.go",
	"id.go", "outcome.go", "record.go", "redact.go", "shard.go", "wire.go", "words.go"}

func TestLedgerKeepsItsStatesApart(t *testing.T) { report(t, statesApart(load(t, root))) }

// statesApart: no file of the control state uses a declaration of the task
// state's files, nor the other way round.
func statesApart(tr *tree) (found []finding) {
	control := func(f *file) bool { return strings.HasPrefix(path.Base(f.name), "control") }
	var states []*file
	declared := map[string]*file{}
	for _, f := range tr.files {
		if f.dir() != "ledger" || f.test() || slices.Contains(bothStates, path.Base(f.name)) {
			continue
		}
		states = append(states, f)
		for name := range f.ast.Scope.Objects {
			declared[name] = f
		}
	}
	for _, f := range states {
		for _, id := range f.ast.Unresolved { // what the file uses and does not declare
			if of := declared[id.Name]; of != nil && control(of) != control(f) {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: %s is of the other state, in %s", f.name, f.line(id.Pos()), id.Name, of.name)})
			}
		}
	}
	return found
}

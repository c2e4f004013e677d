package agents

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// withOutputPatches returns the commands of a list of settlements, each with its output patch. It does not modify cmds.
// An outcome matters more than its patch, so a patch that cannot be stored is omitted and not rejected.
func (n *Agents) withOutputPatches(cmds []ledger.Command, list []api.Settlement) []ledger.Command {
	if n.FormatOf(spec.ControlShard) < ledger.Format8 || !slices.ContainsFunc(list, func(s api.Settlement) bool { return s.OutputPatch != "" }) {
		return cmds
	}
	patched := slices.Clone(cmds)
	for i, c := range cmds {
		s := &list[i]
		fits := s.OutputPatch != "" && len(s.OutputPatch) <= api.MaxOutputPatchBytes(len(s.Result))
		if c != nil && fits && s.Verdict != api.VerdictRelease {
			patched[i] = &task.WithOutputPatch{Patch: s.OutputPatch, Command: c}
		}
	}
	return patched
}

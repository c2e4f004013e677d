package repo

import "testing"

func TestRewrittenHistoryKeepsItsBase(t *testing.T) {
	for script, want := range map[string]struct {
		based bool
		diff  string
	}{
		"git rm -q earlier && git commit -q --amend --allow-empty -m x": {true, "D\tearlier\nA\tnew"},
		"git reset -q --soft HEAD~ && git commit -qm x":                 {true, "A\tnew"},
		"git reset -q --hard HEAD~":                                     {false, "A\tnew"},
		"git commit -q --amend -m x && git reset -q --hard HEAD~":       {false, "A\tnew"},

		"rm earlier && echo new > new && git add . && git commit -qm x && git reset -q --soft HEAD~2": {true, "D\tearlier\nA\tnew"},
	} {
		r, tree := claimed(t)
		base := sh(t, r.Root, "echo earlier > earlier && git add . && git commit -qm earlier && git rev-parse HEAD")
		startTurn(t, tree, "t2")
		sh(t, tree.Dir, script+" && echo new > new")
		branch, commit, err := tree.Save(t.Context())
		must(t, err)
		w, based, err := tree.RestoreBase(t.Context(), Work{Task: "t2", Branch: branch, Commit: commit, Base: base})
		must(t, err)
		diff, err := r.Diff(t.Context(), w, "--name-status")
		must(t, err)
		if based != want.based || diff != want.diff {
			t.Errorf("%s: based is %t and the diff %q, want %+v", script, based, diff, want)
		}
	}
}

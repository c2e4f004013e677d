//go:build e2e

package hook

import (
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
)

func TestCrewAgentRestoresOnlyItsPrivateStash(t *testing.T) {
	at, admin := startEffectNode(t)
	w := newEffectWorld(t, at, admin)
	t.Setenv("QUORATE_CREW", "1")
	clone, err := repo.Open(t.Context(), w.repo, "")
	w.check(err)
	slot, err := clone.Lock(t.Context(), filepath.Join(t.TempDir(), "slot"))
	w.check(err)
	defer slot.Unlock()
	w.check(slot.Checkout(t.Context(), w.git("rev-parse", "HEAD"), false))
	shared, err := worktree.Of(t.Context(), slot.Dir)
	w.check(err)
	w.expect(w.call("git stash pop").with("cwd", slot.Dir), "deny", "share one stash")

	w.check(slot.Isolate(t.Context()))
	w.expect(w.call("git stash pop").with("cwd", slot.Dir), "")
	w.expect(w.call("git stash").with("cwd", slot.Dir), "deny", "does not merge stashed work")
	if private, err := worktree.Of(t.Context(), slot.Dir); private != shared {
		t.Errorf("in reservations, the isolated slot is %+v, %v; want %+v", private, err, shared)
	}
}

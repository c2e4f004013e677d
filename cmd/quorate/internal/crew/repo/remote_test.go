package repo

import (
	"path/filepath"
	"testing"
)

func TestPushToARelativeRemote(t *testing.T) {
	origin, _ := claimed(t)
	for _, name := range []string{"plain", "label=linux"} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), name)
			root := filepath.Join(dir, "shop")
			sh(t, origin.Root, "git clone -q . "+root)
			base := sh(t, root, "git init -q --bare ../shop.git && git remote set-url origin ../shop.git && git rev-parse HEAD")
			r, err := Open(t.Context(), root, "origin")
			must(t, err)
			tree, err := r.Lock(t.Context(), filepath.Join(t.TempDir(), "slot"))
			must(t, err)
			defer tree.Unlock()
			must(t, tree.Checkout(t.Context(), base, false))
			_, err = tree.Move(t.Context(), "night", "", base)
			must(t, err)
			if got := sh(t, dir, "git -C shop.git rev-parse night"); got != base {
				t.Errorf("the remote's branch is at %s, want %s", got, base)
			}
		})
	}
}

//go:build e2e

package crew

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
)

func TestSecretNeverReachesTheRemote(t *testing.T) {
	f := newFixture(t)
	remote := t.TempDir()
	f.sh(f.root, fmt.Sprintf("git init -q --bare -b main %s && git remote add origin %[1]s && git push -q origin main", remote))
	var err error
	f.Repo, err = repo.Open(t.Context(), f.root, "origin")
	f.must(err)
	f.agent("a", 1, f.obeyReplies)
	id := f.add("touch client; echo 'Which key?'")
	f.run()
	f.reply(id, "echo ghp_Zq7Zq7Zq7Zq7Zq7Zq7 > client")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "client: a possible secret on line 1")
	f.reply(id, "echo none > client")
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("git -C "+remote+" cat-file --batch-all-objects --batch | grep -ac Zq7; true", "0")
}

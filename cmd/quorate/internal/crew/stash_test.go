//go:build e2e

package crew

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
)

// inTurn runs a shell line in a turn's directory and environment, as an agent's program does.
func (f *fixture) inTurn(turn driver.Turn, line string) driver.Outcome {
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = turn.Dir
	cmd.Env = turn.Env
	if out, err := cmd.CombinedOutput(); err != nil {
		f.Errorf("%s: %v\n%s", line, err, out)
	}
	return finish("Done.", 0)
}

func TestStashedWorkHoldsTheChange(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
		if strings.Contains(turn.Prompt, "git stash pop") {
			return f.inTurn(turn, "git stash pop")
		}
		return f.inTurn(turn, firstLine(turn.Prompt))
	})
	id := f.add("echo two > shared; git stash -q; touch half")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "git stash apply")
	f.reply(id, "Finish it.")
	f.run()
	f.expect("git diff --name-only main night; git stash list", "half\nshared")
}

func TestAgentFindsTheCheckoutThroughGit(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "echo NAME=found > .env")
	config := f.sh(f.root, "cat .git/config")
	f.agent("a", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
		return f.inTurn(turn, firstLine(turn.Prompt))
	})
	f.agent("b", 0, func(context.Context, driver.Turn) driver.Outcome { return finish("VERDICT: approve", 0) })
	f.Reviewers = []string{"b"}
	f.add(`. "$(dirname "$(git rev-parse --path-format=absolute --git-common-dir)")/.env"; echo $NAME > name`)
	f.run()
	f.expect("git show night:name", "found")
	f.expect("cat .git/config", config)
}

package main

import (
	"context"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
)

type crewUnlockCmd struct{}

// Help returns the details that --help prints.
func (*crewUnlockCmd) Help() string {
	return `While an agent works, a crew keeps its target checked out in an empty worktree,
so that git refuses to check it out elsewhere. A killed run leaves that worktree.
This command deletes it, as does the next "crew run". It needs no node, changes
no commit, and exits with code 1 if an active run has a lock.`
}

func (*crewUnlockCmd) Run(ctx context.Context, con console) error {
	r, err := repo.Open(ctx, ".", "")
	if err != nil {
		return asUsage(err)
	}
	unlocked, active, err := r.UnlockTargets(ctx)
	for _, branch := range unlocked {
		say(con.out, "unlocked %s\n", branch)
	}
	switch {
	case err != nil:
		return err
	case len(active) > 0:
		return api.Errorf(409, 5, "target_locked", api.RetryLater, "an active crew has locked %s", strings.Join(active, ", ")).
			WithHint("wait until no agent of that run is working, or stop the run with Ctrl-C")
	case len(unlocked) == 0:
		return say(con.out, "no branch is locked\n")
	}
	return nil
}

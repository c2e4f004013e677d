package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// maxCheckedFiles limits how many staged files are checked, at one request each.
const maxCheckedFiles = 1000

// CheckCommit reports staged files that another agent has reserved. It blocks an agent's commit but only
// warns a person. If the cluster is unreachable, the commit proceeds.
func CheckCommit(ctx context.Context, out io.Writer, newClient func() (*client.Client, error)) error {
	t, err := worktree.Of(ctx, "")
	if err != nil {
		return err
	}
	staged, err := worktree.Git(ctx, t.Root, "diff", "--cached", "--name-only", "-z")
	if err != nil || staged == "" {
		return err
	}
	me := cmp.Or(os.Getenv("QUORATE_AGENT_ID"), committingSession(t.Root))
	var found []string
	cl, err := newClient()
	if err == nil {
		defer cl.Close()
		found, err = reservedByOthers(ctx, cl, t.Repository, me, strings.Split(strings.Trim(staged, "\x00"), "\x00"))
	}
	if err != nil {
		return display.Say(out, "quorate: cannot check reservations: %v\n", err)
	}
	for _, f := range found {
		display.Say(out, "%s\n", f)
	}
	if len(found) > 0 && me != "" {
		return errors.New("leave these files out of the commit: git restore --staged FILE")
	}
	return nil
}

// reservedByOthers describes the exclusive reservations on paths that are held by any agent except the one
// whose ID is in me.
func reservedByOthers(ctx context.Context, cl *client.Client, repository, me string, paths []string) (list []string, err error) {
	f := api.ReservationFilter{Repository: repository, State: api.ReservationHeld, Limit: api.MaxPage}
	all, err := cl.Reservations(ctx, f)
	if err != nil || !slices.ContainsFunc(all.Reservations, func(r api.Reservation) bool { return r.AgentID != me }) {
		return nil, err
	}
	for _, f.Path = range paths[:min(len(paths), maxCheckedFiles)] {
		if all, err = cl.Reservations(ctx, f); err != nil {
			return nil, err
		}
		for _, r := range all.Reservations {
			if r.AgentID != me && r.Mode != api.ModeShared {
				list = append(list, fmt.Sprintf("%s is reserved by %s%s, until %s", f.Path, r.AgentID, display.Reason(r.Reason), r.EndsAt.Local().Format("15:04")))
			}
		}
	}
	return list, nil
}

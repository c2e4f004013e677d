package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type hookInstallCmd struct {
	Remove bool `help:"Uninstall the hook."`
}

// These markers delimit Quorate's lines in the pre-commit hook, so that they can be removed. They
// must not change: installed hooks contain them.
const (
	gitFrom = "# quorate: files that somebody else has reserved\n"
	gitTo   = "# quorate: end\n"
)

func gitHook() string {
	return gitFrom + fmt.Sprintf("if command -v %[1]s >/dev/null; then %[1]s hook commit || exit 1; fi\n", program()) + gitTo
}

// Run adds the reservation check to the top of the current repository's pre-commit hook, or removes
// it.
func (c *hookInstallCmd) Run(ctx context.Context, con console) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	path, err := git(ctx, dir, "rev-parse", "--path-format=absolute", "--git-path", "hooks/pre-commit")
	if err != nil {
		return usageError{err}
	}
	now, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := string(now)
	if from, to := strings.Index(text, gitFrom), strings.Index(text, gitTo); from >= 0 && to > from {
		text = text[:from] + text[to+len(gitTo):]
	}
	const shell = "#!/bin/sh\n"
	if c.Remove {
		if strings.TrimSpace(text) == strings.TrimSpace(shell) || text == "" {
			if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		}
		return replace(path, []byte(text), modeOf(path))
	}
	first, rest, _ := strings.Cut(cmp.Or(text, shell), "\n")
	if !strings.HasPrefix(first, "#!") || !strings.HasSuffix(first, "sh") {
		return fmt.Errorf("%s is not a shell script; edit it to run `quorate hook commit` and fail if that command fails", path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := replace(path, []byte(first+"\n"+gitHook()+rest), 0o755); err != nil {
		return err
	}
	return say(con.out, "installed %s: it reports files reserved by others before each commit\nbypass it with `git commit --no-verify`, or uninstall it with --remove\n", path)
}

type hookCommitCmd struct {
	apiFlags `embed:""`
}

// maxCheckedFiles limits how many staged files are checked, at one request each.
const maxCheckedFiles = 1000

// Run reports staged files that another agent has reserved. It blocks an agent's commit but only
// warns a person. If the cluster is unreachable, the commit proceeds.
func (c *hookCommitCmd) Run(ctx context.Context, con console) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	t, err := worktreeOf(ctx, dir)
	if err != nil {
		return err
	}
	staged, err := git(ctx, t.root, "diff", "--cached", "--name-only", "-z")
	if err != nil || staged == "" {
		return err
	}
	me := cmp.Or(os.Getenv("QUORATE_AGENT_ID"), committing(t.root))
	c.Patience = min(c.Patience, time.Second)
	found, err := withClient(c.apiFlags, func(cl *client.Client) (list []string, err error) {
		f := api.ReservationFilter{Repository: t.repository, State: api.ReservationHeld, Limit: api.MaxPage}
		all, err := cl.Reservations(ctx, f)
		if err != nil || !slices.ContainsFunc(all.Reservations, func(r api.Reservation) bool { return r.AgentID != me }) {
			return nil, err
		}
		paths := strings.Split(strings.Trim(staged, "\x00"), "\x00")
		for _, f.Path = range paths[:min(len(paths), maxCheckedFiles)] {
			if all, err = cl.Reservations(ctx, f); err != nil {
				return nil, err
			}
			for _, r := range all.Reservations {
				if r.AgentID != me && r.Mode != api.ModeShared {
					list = append(list, fmt.Sprintf("%s is reserved by %s%s, until %s", f.Path, r.AgentID, because(r.Reason), r.EndsAt.Local().Format("15:04")))
				}
			}
		}
		return list, nil
	})
	if err != nil {
		return say(con.err, "quorate: cannot check reservations: %v\n", err)
	}
	for _, f := range found {
		say(con.err, "%s\n", f)
	}
	if len(found) > 0 && me != "" {
		return errors.New("leave these files out of the commit: git restore --staged FILE")
	}
	return nil
}

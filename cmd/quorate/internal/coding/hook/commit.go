package hook

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/client"
)

// CheckCommit reports staged files that another agent has reserved. It blocks an agent's commit but only
// warns a person. If the cluster is unreachable, the commit proceeds.
func CheckCommit(ctx context.Context, out io.Writer, newClient func() (*client.Client, error)) error {
	t, err := worktree.Of(ctx, "")
	if err != nil {
		return err
	}
	staged, err := git.Options{Dir: t.Root, InheritRepository: true}.Output(ctx, "diff", "--cached", "--name-only", "--no-renames", "-z")
	if err != nil || staged == "" || os.Getenv("QUORATE_CREW") == "1" {
		return err
	}
	var files []string
	for name := range strings.SplitSeq(strings.Trim(staged, "\x00"), "\x00") {
		files = append(files, filepath.Join(t.Root, name))
	}
	s := committer(t.Root)
	own := s.id // under a runner, a session may have reserved files in its own name or in the runner's
	if agent := os.Getenv("QUORATE_AGENT_ID"); agent != "" {
		task := os.Getenv("QUORATE_TASK_ID")
		s.id, s.run = agent, runner{task: task, shared: task != ""}
	}
	var list []conflict
	if s.cl, err = newClient(); err == nil {
		defer s.cl.Close()
		list, err = s.conflicts(ctx, t, committing, exactly(files))
	}
	if err != nil {
		return display.Say(out, "quorate: cannot check reservations: %v\n", err)
	}
	list = slices.DeleteFunc(list, func(c conflict) bool {
		return c.reservation.AgentID == own || s.id == "" && s.awaitsReview(c.reservation.AgentID, t)
	})
	for _, c := range list {
		display.Say(out, "%s\n", c.String())
	}
	if len(list) > 0 && s.id != "" {
		return errors.New("leave these files out of the commit: git restore --staged FILE. If their holder is no longer working, your user can run `" + releaseCommand(list) + "`")
	}
	return nil
}

// awaitsReview reports whether a holder has finished its reply and is the user's only agent in the repository. A
// person is expected to commit its files.
func (s *session) awaitsReview(holder string, t worktree.Tree) bool {
	p := readPeer(holder)
	return p != nil && p.Idle && !slices.ContainsFunc(s.peers(), func(other *session) bool {
		return other.id != holder && other.worksIn(t.Repository) && s.active(other)
	})
}

// commitWindow is how long after the start of its command a session counts as the author of a commit.
const commitWindow = time.Minute

// committer returns the saved state of the session that is committing in a working tree. If a person is
// committing, it returns a session without an ID.
func committer(root string) *session {
	s, newest := &session{}, time.Now().Add(-commitWindow)
	var ancestors []*session
	for _, p := range s.peers() {
		if !p.Idle && !p.Closed && p.Process.IsAncestor(processNames[p.Program]...) {
			ancestors = append(ancestors, p)
		}
		if p.CommitsIn == root && p.Commits.After(newest) {
			s, newest = p, p.Commits
		}
	}
	if s.id == "" && len(ancestors) == 1 { // a script commits; sessions that share a process cannot be told apart
		s = ancestors[0]
	}
	if login := logins.OfAgent(s.Program); login != nil {
		s.fleet = fleetOf(login)
	}
	return s
}

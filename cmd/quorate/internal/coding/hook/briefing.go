package hook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
)

// start registers the session as an agent and returns a short briefing for it. The briefing is empty if
// there is nothing to coordinate.
func (s *session) start(ctx context.Context, e coding.Event) (string, error) {
	t, err := s.tree(ctx, e.Dir, e.Dir)
	if err != nil {
		return "", nil //nolint:nilerr // outside a project there is nothing to coordinate
	}
	name := filepath.Base(t.Repository)
	peers := s.peers()
	s.sweep(ctx, peers)
	var held api.ReservationPage
	var open, left api.TaskPage
	var pitfalls api.PitfallList
	err = runConcurrently(func() error { return s.register(ctx, true, anyWork...) }, func() (err error) {
		held, err = s.cl.Reservations(ctx, api.ReservationFilter{Repository: t.Repository, Limit: 20})
		return err
	}, func() (err error) {
		open, err = s.cl.Tasks(ctx, api.TaskFilter{States: []string{"ready"}, Last: 50})
		return err
	}, func() (err error) {
		left, err = s.abandonedTasks(ctx)
		return err
	}, func() (err error) {
		pitfalls, err = s.cl.Pitfalls(ctx, api.PitfallFilter{Keyword: name, Limit: 2})
		return err
	})
	if isUnavailable(err) {
		return "", err
	}
	pruneSessions()
	list := s.unfinishedIn(ctx, t, left.Tasks)
	if s.Named = false; len(list) == 0 && !worktree.IsRoot(t.Root) {
		return "", nil
	}
	for i := range open.Tasks {
		if x := &open.Tasks[i]; x.Target == name && x.Action != workAction {
			list = append(list, *x)
		}
	}
	others := slices.DeleteFunc(held.Reservations, func(r api.Reservation) bool { return s.owns(&r) || s.abandoned(readPeer(r.AgentID)) })
	if len(others)+len(list)+len(pitfalls.Pitfalls) == 0 && !slices.ContainsFunc(peers, func(p *session) bool { return p.worksIn(t.Repository) && s.active(p) }) {
		return "", nil
	}
	s.Named = true
	return s.briefing(name, others, list[:min(len(list), 3)], pitfalls.Pitfalls), nil
}

// introduce tells a model that got no briefing its agent ID, when it first calls an MCP tool under another name.
// Otherwise the files and tasks that it takes through tools would conflict with its own edits.
func (s *session) introduce(e coding.Event) (why string) {
	if e.Me == "" || e.Me == s.id || s.Named || s.managed() {
		return ""
	}
	s.Named = e.Subagent == "" // a subagent's context ends with it
	return fmt.Sprintf("You are %s in Quorate. Call the tool again with me=%s. Files are reserved for you automatically when you edit them.", s.id, s.id)
}

// queuedStates lists the states of tasks that can be leased now or after a delay.
var queuedStates = []string{"ready", "submitted"}

// abandonedTasks returns the tasks of sessions that ended or timed out with uncommitted changes.
func (s *session) abandonedTasks(ctx context.Context) (api.TaskPage, error) {
	return s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, States: queuedStates, Last: 50})
}

// unfinishedIn filters the abandoned tasks in left to those of this repository. If a task's changes on this
// host have since been committed or discarded, it cancels the task and omits it.
func (s *session) unfinishedIn(ctx context.Context, tree worktree.Tree, left []api.Task) (list []api.Task) {
	for i := range left {
		if !(workspace.Workspace{Repository: tree.Repository}).Admits(&left[i]) {
			continue
		}
		t, err := s.cl.Task(ctx, left[i].TaskID, 0)
		if err != nil {
			continue
		}
		if p, ok := SavedPack(t.Checkpoint); ok && creatorOf(&t) != "" && !awaitsReceiver(&t) && nothingLeft(ctx, tree, p) && !stoppedAfterCommit(ctx, &t, p) {
			_, _ = s.cl.Cancel(ctx, t.TaskID, "its changes were committed or discarded") // on failure, the next session tries again
			continue
		}
		list = append(list, left[i])
	}
	return list
}

// nothingLeft reports whether the files of a handoff context certainly have no uncommitted changes. They may be in
// any working tree on this host, including one that has been removed.
func nothingLeft(ctx context.Context, from worktree.Tree, p api.Pack) bool {
	root, local := strings.CutPrefix(p.Workspace, logins.Hostname()+":")
	if !local || !filepath.IsAbs(root) {
		return false
	}
	if _, err := os.Stat(root); errors.Is(err, os.ErrNotExist) {
		siblings, err := worktree.Siblings(ctx, from.Root)
		return err == nil && !slices.Contains(siblings, root) // git still lists a tree on an unmounted disk
	}
	if root != from.Root { // any agent can write a checkpoint, so its path must be a tree of this repository
		if t, err := worktree.Of(ctx, root); err != nil || t.Repository != from.Repository {
			return false
		}
	}
	var files []string
	for _, f := range packFiles(p) {
		if filepath.IsLocal(f) {
			files = append(files, filepath.Join(root, f))
		}
	}
	changed, err := changedFiles(ctx, root, files)
	return err == nil && !changed
}

// stoppedAfterCommit reports whether an agent reached its usage limit with everything committed, and nobody has
// committed since. Its work is unfinished although its files are clean.
func stoppedAfterCommit(ctx context.Context, t *api.Task, p api.Pack) bool {
	state := workspace.StateOf(p)
	commit, _, _ := strings.Cut(state.Commit, " ")
	return t.LastError == limitReason && !state.Captured.IsZero() && state.Diff == "" && len(state.Omitted) == 0 && commit != "" &&
		strings.HasPrefix(worktree.Head(ctx, strings.TrimPrefix(p.Workspace, logins.Hostname()+":")), commit)
}

// cancelCommitted cancels abandoned session tasks whose changes are now committed.
func (s *session) cancelCommitted(ctx context.Context) error {
	t, err := s.tree(ctx, s.Dir, s.Dir)
	if err != nil {
		return nil //nolint:nilerr // outside a project there is nothing to coordinate
	}
	left, err := s.abandonedTasks(ctx)
	if err == nil {
		s.unfinishedIn(ctx, t, left.Tasks)
	}
	return err
}

// pruneSessions deletes the state files of sessions that have been inactive for takeoverWindow.
func pruneSessions() {
	markers, _ := filepath.Glob(limitMarker("*"))
	for _, f := range append(sessionFiles(), markers...) {
		if st, err := os.Stat(f); err == nil && time.Since(st.ModTime()) > takeoverWindow {
			_ = os.Remove(f)
		}
	}
}

// maxBriefing limits the briefing to about 300 tokens, at four characters per token.
const maxBriefing = 1200

// briefing builds the briefing shown at the start of a session. It drops lines beyond maxBriefing.
func (s *session) briefing(name string, held []api.Reservation, open []api.Task, pitfalls []api.Pitfall) string {
	lines := []string{fmt.Sprintf("Quorate: other agents may be working on %s. You are %s there; pass that name as the me argument to Quorate's tools. Files are reserved for you automatically when you edit them.", name, s.id)}
	listed := map[string]bool{}
	for _, h := range held {
		if h.AgentID != s.id && !listed[h.AgentID] && len(listed) < 4 {
			listed[h.AgentID] = true
			lines = append(lines, fmt.Sprintf("- %s has reserved %s%s", h.AgentID, display.Short(strings.Join(h.Paths, " "), 60), display.Reason(redactedExcerpt(h.Reason, 60))))
		}
	}
	for i := range open {
		t := &open[i]
		lines = append(lines, fmt.Sprintf("- open: %s:%s%s. If your user wants you to take it, call claim_task with task_id=%s", t.Action, t.Target, display.Reason(redactedExcerpt(t.Description, 80)), t.TaskID))
	}
	for _, p := range pitfalls {
		lines = append(lines, fmt.Sprintf("- known problem with %s%s; fix%s", display.Short(p.Tool, 30), display.Reason(redactedExcerpt(p.Error, 80)), display.Reason(redactedExcerpt(p.Fix, 80))))
	}
	out := lines[0]
	for _, l := range lines[1:] {
		if len(out)+1+len(l) > maxBriefing {
			break
		}
		out += "\n" + l
	}
	return out
}

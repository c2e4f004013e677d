package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/client"
)

// codingSession is the hook's state for one session, stored in the user's cache directory. A file
// lock serializes concurrent hook calls.
type codingSession struct {
	Dir      string                `json:"dir,omitempty"`
	Trees    map[string]storedTree `json:"trees,omitempty"` // keyed by root directory
	Files    []string              `json:"files,omitempty"` // files that the session edited
	Asked    string                `json:"asked,omitempty"`
	Answered string                `json:"answered,omitempty"`
	Task     string                `json:"task,omitempty"`
	Epoch    uint64                `json:"epoch,omitempty"`
	Version  uint64                `json:"version,omitempty"` // version of the task's checkpoint
	Renewed  time.Time             `json:"renewed,omitzero"`
	Saved    time.Time             `json:"saved,omitzero"`
	Away     bool                  `json:"away,omitempty"` // the agent was warned that the cluster is unreachable

	KeepCheckpoint bool `json:"keep_checkpoint,omitempty"` // the hook must not replace the task's checkpoint
	Redacted       bool `json:"redacted,omitempty"`        // Asked and Answered are redacted; false in files from earlier releases

	CommitsIn string    `json:"commits_in,omitempty"` // root of the working tree being committed
	Commits   time.Time `json:"commits,omitzero"`

	id    string // agent ID in the cluster
	title string
	cl    *client.Client
	file  *os.File
	fresh bool // Files grew during this call
	over  bool

	sharesPrompts bool
}

type storedTree struct{ Repository, Tree string }

const (
	// maxNote is the maximum length of text shown to other agents.
	maxNote = 200
	// maxFiles limits the files listed in a handoff context. The newest are kept.
	maxFiles = 200
	// sessionLease is the lease duration of a session's task.
	sessionLease = 15 * time.Minute
	// takeoverWindow is how long other agents can take over a session's work.
	takeoverWindow = 7 * 24 * time.Hour
)

func sessionsDir() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "quorate", "sessions"), err
}

// unknownFile stores the name of the last unrecognized event.
const unknownFile = "unknown"

// noteUnknown records an unrecognized event for quorate doctor.
func noteUnknown(event string) {
	if dir, err := sessionsDir(); err == nil && event != "" && os.MkdirAll(dir, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(dir, unknownFile), []byte(event), 0o600) // best effort
	}
}

// checkHook returns doctor warnings about problems with the user's coding agent hooks.
func checkHook() (list []api.DoctorCheck) {
	warn := func(detail, hint string) {
		list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: detail, Hint: hint})
	}
	if x := codingLogin(coding.Codex); x != nil {
		for _, c := range x.Changes {
			settings, err := os.ReadFile(filepath.Join(filepath.Dir(c.Path), "config.toml"))
			if filepath.Base(c.Path) == "hooks.json" && (err != nil || !strings.Contains(string(settings), c.Path+":pre_tool_use:")) {
				warn("Codex ignores the untrusted hooks in "+c.Path, "run /hooks in Codex to trust them")
			}
		}
	}
	dir, err := sessionsDir()
	if err != nil {
		return list
	}
	path := filepath.Join(dir, unknownFile)
	if st, err := os.Stat(path); err == nil && time.Since(st.ModTime()) < takeoverWindow {
		event, _ := os.ReadFile(path)
		warn("a coding agent sent an unrecognized hook event: "+short(string(event), 60), "the agent still works; a newer Quorate release may support the event")
	}
	return list
}

// committing returns the session that started a commit in the working tree within the last minute.
// It returns "" if there is none, which means that a person is committing.
func committing(root string) (id string) {
	dir, err := sessionsDir()
	if err != nil {
		return ""
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	newest := time.Now().Add(-time.Minute)
	for _, f := range files {
		var s codingSession
		if b, err := os.ReadFile(f); err == nil && json.Unmarshal(b, &s) == nil && s.CommitsIn == root && s.Commits.After(newest) {
			newest, id = s.Commits, strings.TrimSuffix(filepath.Base(f), ".json")
		}
	}
	return id
}

// openSession locks and loads a session's state. It blocks while another hook call holds the lock.
func openSession(x *agentLogin, e coding.Event) (*codingSession, error) {
	dir, err := sessionsDir()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(e.Session))
	s := &codingSession{id: x.Name + "-" + hex.EncodeToString(sum[:4]), title: e.Agent}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if s.file, err = os.OpenFile(filepath.Join(dir, s.id+".json"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(s.file.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	if b, err := io.ReadAll(s.file); err == nil {
		_ = json.Unmarshal(b, s) // a file truncated by a crash yields an empty session
	}
	s.applySharing(x)
	if s.Dir == "" {
		s.Dir = e.Dir
	}
	return s, nil
}

func (s *codingSession) close() {
	defer s.file.Close()
	if s.over {
		_ = os.Remove(s.file.Name())
		return
	}
	if b := jsonOf(s); s.file.Truncate(0) == nil {
		_, _ = s.file.WriteAt(b, 0) // best effort: shared state is in the cluster
	}
}

func jsonOf(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // callers pass only encodable values
	}
	return b
}

// tree returns the working tree that contains dir. A project directory without git also counts as a
// working tree.
func (s *codingSession) tree(ctx context.Context, dir, project string) (w worktree, err error) {
	for dir != filepath.Dir(dir) { // dir may not exist yet
		if _, err := os.Stat(dir); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	root := dir
	for ; ; root = filepath.Dir(root) {
		if _, err := os.Lstat(filepath.Join(root, ".git")); err == nil {
			break
		}
		if root == filepath.Dir(root) {
			if root, err = filepath.EvalSymlinks(project); err != nil {
				return w, err
			}
			if dir != root && !strings.HasPrefix(dir, root+string(filepath.Separator)) {
				return w, errors.New("outside the project")
			}
			w.root, w.tree = root, hostname()+":"+root
			w.repository, err = repopath.Repository(w.tree)
			return w, err
		}
	}
	if t, ok := s.Trees[root]; ok {
		return worktree{repository: t.Repository, tree: t.Tree, root: root}, nil
	}
	if w, err = worktreeOf(ctx, root); err != nil {
		return w, err
	}
	if s.Trees == nil {
		s.Trees = map[string]storedTree{}
	}
	s.Trees[root] = storedTree{w.repository, w.tree}
	return w, nil
}

// start registers the session as an agent and returns a short briefing for it.
func (s *codingSession) start(ctx context.Context, e coding.Event) (string, error) {
	t, err := s.tree(ctx, e.Dir, e.Dir)
	if err != nil {
		return "", nil //nolint:nilerr // outside a project there is nothing to coordinate
	}
	name := filepath.Base(t.repository)
	var held api.ReservationPage
	var open, left api.TaskPage
	var traps api.PitfallList
	err = runConcurrently(func() error { return s.register(ctx, true, anyWork...) }, func() (err error) {
		held, err = s.cl.Reservations(ctx, api.ReservationFilter{Repository: t.repository, Limit: 20})
		return err
	}, func() (err error) {
		open, err = s.cl.Tasks(ctx, api.TaskFilter{States: []string{"ready"}, Last: 50})
		return err
	}, func() (err error) {
		left, err = s.leftOpen(ctx)
		return err
	}, func() (err error) {
		traps, err = s.cl.Pitfalls(ctx, api.PitfallFilter{Keyword: name, Limit: 2})
		return err
	})
	if isUnavailable(err) {
		return "", err
	}
	forgetSessions()
	list := s.unfinishedIn(ctx, t, left.Tasks)
	for i := range open.Tasks {
		if x := &open.Tasks[i]; x.Target == name && x.Action != workAction {
			list = append(list, *x)
		}
	}
	return s.briefing(name, held.Reservations, list[:min(len(list), 3)], traps.Pitfalls), nil
}

// untaken lists the states of tasks that can be leased now or after a delay.
var untaken = []string{"ready", "submitted"}

// leftOpen returns the tasks of sessions that ended or timed out with uncommitted changes.
func (s *codingSession) leftOpen(ctx context.Context) (api.TaskPage, error) {
	return s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, States: untaken, Last: 50})
}

// unfinishedIn returns the tasks in left that belong to this repository. It cancels and omits tasks
// whose changes in this working tree have since been committed or discarded.
func (s *codingSession) unfinishedIn(ctx context.Context, here worktree, left []api.Task) (list []api.Task) {
	for i := range left {
		if of, _, _ := strings.Cut(left[i].Target, "/"); of != filepath.Base(here.repository) {
			continue
		}
		t, err := s.cl.Task(ctx, left[i].TaskID, 0)
		if err != nil {
			continue
		}
		if p, ok := packOf(t.Checkpoint); ok && creatorOf(&t) != "" && p.Workspace == here.tree {
			if changed, err := changedFiles(ctx, here.root, packFiles(p)); err == nil && !changed {
				_, _ = s.cl.Cancel(ctx, t.TaskID, "its changes were committed or discarded") // the next session retries
				continue
			}
		}
		list = append(list, left[i])
	}
	return list
}

// settleLeft cancels abandoned session tasks whose changes are now committed.
func (s *codingSession) settleLeft(ctx context.Context) error {
	t, err := s.tree(ctx, s.Dir, s.Dir)
	if err != nil {
		return nil //nolint:nilerr // outside a project there is nothing to coordinate
	}
	left, err := s.leftOpen(ctx)
	if err == nil {
		s.unfinishedIn(ctx, t, left.Tasks)
	}
	return err
}

// forgetSessions deletes the state files of sessions that have been inactive for takeoverWindow.
func forgetSessions() {
	dir, err := sessionsDir()
	if err != nil {
		return
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	for _, f := range files {
		if st, err := os.Stat(f); err == nil && time.Since(st.ModTime()) > takeoverWindow {
			_ = os.Remove(f)
		}
	}
}

// maxBriefing limits the briefing to about 300 tokens, at four characters per token.
const maxBriefing = 1200

// briefing builds the briefing shown at the start of a session. It drops lines beyond maxBriefing.
func (s *codingSession) briefing(name string, held []api.Reservation, open []api.Task, traps []api.Pitfall) string {
	lines := []string{fmt.Sprintf("Quorate: other agents may be working on %s. You are %s there; pass that name as the me argument to Quorate's tools. Files are reserved for you automatically when you edit them.", name, s.id)}
	who := map[string]bool{}
	for _, h := range held {
		if h.AgentID != s.id && !who[h.AgentID] && len(who) < 4 {
			who[h.AgentID] = true
			lines = append(lines, fmt.Sprintf("- %s has reserved %s%s", h.AgentID, short(strings.Join(h.Paths, " "), 60), because(redactedExcerpt(h.Reason, 60))))
		}
	}
	for i := range open {
		t := &open[i]
		lines = append(lines, fmt.Sprintf("- open: %s:%s%s. If your user wants you to take it, call claim_task with can=[%q]", t.Action, t.Target, because(redactedExcerpt(t.Description, 80)), t.Action+":"+t.Target))
	}
	for _, p := range traps {
		lines = append(lines, fmt.Sprintf("- known problem with %s%s; fix%s", short(p.Tool, 30), because(redactedExcerpt(p.Error, 80)), because(redactedExcerpt(p.Fix, 80))))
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

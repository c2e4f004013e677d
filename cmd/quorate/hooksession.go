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

// codingSession is what the hook remembers of a session, in a file of the user's cache.
// Its lock has two calls at once go one after the other.
type codingSession struct {
	Dir      string                `json:"dir,omitempty"`
	Trees    map[string]storedTree `json:"trees,omitempty"` // by their roots
	Files    []string              `json:"files,omitempty"` // that it changed
	Asked    string                `json:"asked,omitempty"`
	Answered string                `json:"answered,omitempty"`
	Task     string                `json:"task,omitempty"`
	Epoch    uint64                `json:"epoch,omitempty"`
	Version  uint64                `json:"version,omitempty"` // of the task's checkpoint
	Renewed  time.Time             `json:"renewed,omitzero"`
	Saved    time.Time             `json:"saved,omitzero"`
	Away     bool                  `json:"away,omitempty"` // no node answered, and the agent was told

	KeepCheckpoint bool `json:"keep_checkpoint,omitempty"` // the hook must not replace the task's checkpoint
	Redacted       bool `json:"redacted,omitempty"`        // Asked and Answered; false in files of earlier releases

	CommitsIn string    `json:"commits_in,omitempty"` // the root of a working tree
	Commits   time.Time `json:"commits,omitzero"`

	id    string // of the agent, in the cluster
	title string
	cl    *client.Client
	file  *os.File
	fresh bool // a file was added
	over  bool

	sharesPrompts bool
}

type storedTree struct{ Repository, Tree string }

const (
	// maxNote is the most of a text that others read: a sentence or two.
	maxNote = 200
	// maxFiles bounds the files of a pack, the newest of them.
	maxFiles = 200
	// silence is how long a session may keep its task without a word.
	silence = 15 * time.Minute
	// workOpen is how long others may go on with a session's work.
	workOpen = 7 * 24 * time.Hour
)

func sessionsDir() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "quorate", "sessions"), err
}

// unknownFile has the last event that the hook did not know.
const unknownFile = "unknown"

// noteUnknown keeps the name of an event for quorate doctor.
func noteUnknown(event string) {
	if dir, err := sessionsDir(); err == nil && event != "" && os.MkdirAll(dir, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(dir, unknownFile), []byte(event), 0o600) // only help
	}
}

// checkHook has rows for quorate doctor about what keeps the hooks of this user's agents
// from working.
func checkHook() (list []api.DoctorCheck) {
	warn := func(detail, hint string) {
		list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: detail, Hint: hint})
	}
	if x := codingLogin(coding.Codex); x != nil {
		for _, c := range x.Changes {
			settings, err := os.ReadFile(filepath.Join(filepath.Dir(c.Path), "config.toml"))
			if filepath.Base(c.Path) == "hooks.json" && (err != nil || !strings.Contains(string(settings), c.Path+":pre_tool_use:")) {
				warn("Codex passes over the hooks in "+c.Path, "trust them in Codex, with /hooks")
			}
		}
	}
	dir, err := sessionsDir()
	if err != nil {
		return list
	}
	path := filepath.Join(dir, unknownFile)
	if st, err := os.Stat(path); err == nil && time.Since(st.ModTime()) < workOpen {
		event, _ := os.ReadFile(path)
		warn("a coding agent told its hook an event that this release does not know: "+short(string(event), 60), "it works on; a newer release of Quorate may know it")
	}
	return list
}

// committing is the session whose agent has just begun to commit in a working tree; empty
// if a person does.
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

// openSession reads what is known of a session, and waits for others who do.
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
		_ = json.Unmarshal(b, s) // cut off by a crash: it begins anew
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
		_, _ = s.file.WriteAt(b, 0) // the cluster has what others need
	}
}

func jsonOf(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // strings, numbers and times
	}
	return b
}

// tree is the working tree that a directory is in. A project without git is one as well.
func (s *codingSession) tree(ctx context.Context, dir, project string) (w worktree, err error) {
	for dir != filepath.Dir(dir) { // it may not be there yet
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

// start enters the session in the cluster, and says in few words what it has to know.
func (s *codingSession) start(ctx context.Context, e coding.Event) (string, error) {
	t, err := s.tree(ctx, e.Dir, e.Dir)
	if err != nil {
		return "", nil //nolint:nilerr // it works nowhere that others could
	}
	name := filepath.Base(t.repository)
	var held api.ReservationPage
	var open, left api.TaskPage
	var traps api.PitfallList
	err = together(func() error { return s.register(ctx, true, anyWork...) }, func() (err error) {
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
	if unreached(err) {
		return "", err
	}
	forgetSessions()
	list := s.unfinishedIn(ctx, t, left.Tasks)
	for i := range open.Tasks {
		if x := &open.Tasks[i]; x.Target == name && x.Action != workAction {
			list = append(list, *x)
		}
	}
	return s.digest(name, held.Reservations, list[:min(len(list), 3)], traps.Pitfalls), nil
}

// untaken are the states of a task that somebody may take, now or after a pause.
var untaken = []string{"ready", "submitted"}

// leftOpen are the tasks of sessions that ended, or fell silent, before their changes were
// committed.
func (s *codingSession) leftOpen(ctx context.Context) (api.TaskPage, error) {
	return s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, States: untaken, Last: 50})
}

// unfinishedIn are those of a repository. It ends the ones whose changes somebody has
// committed since, or given up, in the working tree where they were made.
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
				_, _ = s.cl.Cancel(ctx, t.TaskID, "its changes are committed, or given up") // the next session tries again
				continue
			}
		}
		list = append(list, left[i])
	}
	return list
}

// settleLeft ends what this session has committed for others.
func (s *codingSession) settleLeft(ctx context.Context) error {
	t, err := s.tree(ctx, s.Dir, s.Dir)
	if err != nil {
		return nil //nolint:nilerr // it works nowhere that others could
	}
	left, err := s.leftOpen(ctx)
	if err == nil {
		s.unfinishedIn(ctx, t, left.Tasks)
	}
	return err
}

// forgetSessions removes what sessions left that ended without a word.
func forgetSessions() {
	dir, err := sessionsDir()
	if err != nil {
		return
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	for _, f := range files {
		if st, err := os.Stat(f); err == nil && time.Since(st.ModTime()) > workOpen {
			_ = os.Remove(f)
		}
	}
}

// maxDigest is 300 tokens, of four letters each.
const maxDigest = 1200

// digest is what a session is told first: lines, as long as there is room for them.
func (s *codingSession) digest(name string, held []api.Reservation, open []api.Task, traps []api.Pitfall) string {
	lines := []string{fmt.Sprintf("Quorate: other agents may work on %s. You are %s there; give that as me to its tools. Files are reserved for you when you change them.", name, s.id)}
	who := map[string]bool{}
	for _, h := range held {
		if h.AgentID != s.id && !who[h.AgentID] && len(who) < 4 {
			who[h.AgentID] = true
			lines = append(lines, fmt.Sprintf("- %s has %s%s", h.AgentID, short(strings.Join(h.Paths, " "), 60), because(redactedExcerpt(h.Reason, 60))))
		}
	}
	for i := range open {
		t := &open[i]
		lines = append(lines, fmt.Sprintf("- open: %s:%s%s. If your user wants it: claim_task with can=[%q]", t.Action, t.Target, because(redactedExcerpt(t.Description, 80)), t.Action+":"+t.Target))
	}
	for _, p := range traps {
		lines = append(lines, fmt.Sprintf("- others met with %s%s, and it helped%s", short(p.Tool, 30), because(redactedExcerpt(p.Error, 80)), because(redactedExcerpt(p.Fix, 80))))
	}
	out := lines[0]
	for _, l := range lines[1:] {
		if len(out)+1+len(l) > maxDigest {
			break
		}
		out += "\n" + l
	}
	return out
}

package hook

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
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// session is the hook's state for one coding agent session. It is stored in a file in the user's cache
// directory, and a file lock serializes concurrent hook calls.
type session struct {
	Dir     string                `json:"dir,omitempty"`
	Trees   map[string]storedTree `json:"trees,omitempty"` // keyed by root directory
	Files   []string              `json:"files,omitempty"` // files that the session edited
	Prompt  string                `json:"asked,omitempty"`
	Answer  string                `json:"answered,omitempty"`
	Task    string                `json:"task,omitempty"`
	Epoch   uint64                `json:"epoch,omitempty"`
	Version uint64                `json:"version,omitempty"` // version of the task's checkpoint
	Renewed time.Time             `json:"renewed,omitzero"`
	Saved   time.Time             `json:"saved,omitzero"`
	Offline bool                  `json:"away,omitempty"` // the agent was warned that the cluster is unreachable

	KeepCheckpoint bool `json:"keep_checkpoint,omitempty"` // the hook must not replace the task's checkpoint
	Redacted       bool `json:"redacted,omitempty"`        // Prompt and Answer are redacted; false in files from earlier releases

	CommitsIn string    `json:"commits_in,omitempty"` // root of the working tree being committed
	Commits   time.Time `json:"commits,omitzero"`

	id       string // agent ID in the cluster
	title    string
	cl       *client.Client
	file     *os.File
	newFiles bool // Files grew during this call
	ended    bool // the session ended, so close deletes its file

	sharesPrompts bool
}

type storedTree struct{ Repository, Tree string }

const (
	// MaxExcerpt is the maximum length of text shown to other agents.
	MaxExcerpt = 200
	// maxFiles limits the files listed in a handoff context. The newest are kept.
	maxFiles = 200
	// sessionLease is the lease duration of a session's task.
	sessionLease = 15 * time.Minute
	// takeoverWindow is how long a session's unfinished task stays available for other agents to take over.
	takeoverWindow = 7 * 24 * time.Hour
)

func sessionsDir() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "quorate", "sessions"), err
}

// sessionFiles returns the state files of all sessions.
func sessionFiles() (files []string) {
	if dir, err := sessionsDir(); err == nil {
		files, _ = filepath.Glob(filepath.Join(dir, "*.json"))
	}
	return files
}

// unknownFile stores the name of the last unrecognized event.
const unknownFile = "unknown"

// recordUnknownEvent records an unrecognized event for quorate doctor.
func recordUnknownEvent(event string) {
	if dir, err := sessionsDir(); err == nil && event != "" && os.MkdirAll(dir, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(dir, unknownFile), []byte(event), 0o600) // best effort
	}
}

// Check returns doctor warnings about problems with the user's coding agent hooks.
func Check() (list []api.DoctorCheck) {
	warn := func(detail, hint string) {
		list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: detail, Hint: hint})
	}
	if x := logins.OfAgent(coding.Codex); x != nil {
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
		warn("a coding agent sent an unrecognized hook event: "+display.Short(string(event), 60), "the agent still works; a newer Quorate release may support the event")
	}
	return list
}

// committingSession returns the ID of the session that started a commit in the working tree within the last
// minute. It returns "" if there is none, which means that a person is committing.
func committingSession(root string) (id string) {
	newest := time.Now().Add(-time.Minute)
	for _, f := range sessionFiles() {
		var s session
		if b, err := os.ReadFile(f); err == nil && json.Unmarshal(b, &s) == nil && s.CommitsIn == root && s.Commits.After(newest) {
			newest, id = s.Commits, strings.TrimSuffix(filepath.Base(f), ".json")
		}
	}
	return id
}

// openSession locks and loads a session's state. It blocks while another hook call holds the lock.
func openSession(x *logins.Agent, e coding.Event) (*session, error) {
	dir, err := sessionsDir()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(e.Session))
	s := &session{id: x.Name + "-" + hex.EncodeToString(sum[:4]), title: e.Agent}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if s.file, err = os.OpenFile(filepath.Join(dir, s.id+".json"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if err := lockFile(s.file); err != nil {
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

func (s *session) close() {
	defer s.file.Close()
	if s.ended {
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
func (s *session) tree(ctx context.Context, dir, project string) (w worktree.Tree, err error) {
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
			w.Root, w.ID = root, logins.Hostname()+":"+root
			w.Repository, err = repopath.Repository(w.ID)
			return w, err
		}
	}
	if t, ok := s.Trees[root]; ok {
		return worktree.Tree{Repository: t.Repository, ID: t.Tree, Root: root}, nil
	}
	if w, err = worktree.Of(ctx, root); err != nil {
		return w, err
	}
	if s.Trees == nil {
		s.Trees = map[string]storedTree{}
	}
	s.Trees[root] = storedTree{w.Repository, w.ID}
	return w, nil
}

// start registers the session as an agent and returns a short briefing for it.
func (s *session) start(ctx context.Context, e coding.Event) (string, error) {
	t, err := s.tree(ctx, e.Dir, e.Dir)
	if err != nil {
		return "", nil //nolint:nilerr // outside a project there is nothing to coordinate
	}
	name := filepath.Base(t.Repository)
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
	for i := range open.Tasks {
		if x := &open.Tasks[i]; x.Target == name && x.Action != workAction {
			list = append(list, *x)
		}
	}
	return s.briefing(name, held.Reservations, list[:min(len(list), 3)], pitfalls.Pitfalls), nil
}

// queuedStates lists the states of tasks that can be leased now or after a delay.
var queuedStates = []string{"ready", "submitted"}

// abandonedTasks returns the tasks of sessions that ended or timed out with uncommitted changes.
func (s *session) abandonedTasks(ctx context.Context) (api.TaskPage, error) {
	return s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, States: queuedStates, Last: 50})
}

// unfinishedIn filters the abandoned tasks in left to those of this repository. If a task's changes in this
// working tree have since been committed or discarded, it cancels the task and omits it.
func (s *session) unfinishedIn(ctx context.Context, tree worktree.Tree, left []api.Task) (list []api.Task) {
	for i := range left {
		if of, _, _ := strings.Cut(left[i].Target, "/"); of != filepath.Base(tree.Repository) {
			continue
		}
		t, err := s.cl.Task(ctx, left[i].TaskID, 0)
		if err != nil {
			continue
		}
		if p, ok := SavedPack(t.Checkpoint); ok && creatorOf(&t) != "" && p.Workspace == tree.ID {
			if changed, err := changedFiles(ctx, tree.Root, packFiles(p)); err == nil && !changed {
				_, _ = s.cl.Cancel(ctx, t.TaskID, "its changes were committed or discarded") // on failure, the next session tries again
				continue
			}
		}
		list = append(list, left[i])
	}
	return list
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
	for _, f := range sessionFiles() {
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
		lines = append(lines, fmt.Sprintf("- open: %s:%s%s. If your user wants you to take it, call claim_task with can=[%q]", t.Action, t.Target, display.Reason(redactedExcerpt(t.Description, 80)), t.Action+":"+t.Target))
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

// maxRedacted bounds the bytes of a prompt that are scanned for secrets. The rest is discarded.
const maxRedacted = 16 << 10

// redactedExcerpt returns at most n characters of s without its secrets.
func redactedExcerpt(s string, n int) string {
	if len(s) > maxRedacted { // cut at a word boundary, because a truncated secret would not be recognized
		s = s[:max(0, strings.LastIndexAny(s[:maxRedacted], " \t\r\n"))]
	}
	return display.Short(text.Redact(s), n)
}

// shareable returns the part of a prompt or an answer that may be stored and shown to others.
func (s *session) shareable(raw string) string {
	if !s.sharesPrompts {
		return ""
	}
	return redactedExcerpt(raw, MaxExcerpt)
}

// applySharing applies the current prompt sharing setting to text that an earlier hook call has stored. An
// environment variable can disable sharing, but cannot enable it.
func (s *session) applySharing(x *logins.Agent) {
	s.sharesPrompts = !x.PrivatePrompts
	if value := os.Getenv("QUORATE_SHARE_PROMPTS"); value != "" {
		on, err := strconv.ParseBool(value)
		s.sharesPrompts = s.sharesPrompts && err == nil && on
	}
	if !s.sharesPrompts || !s.Redacted {
		s.Prompt, s.Answer, s.Redacted = s.shareable(s.Prompt), s.shareable(s.Answer), true
	}
}

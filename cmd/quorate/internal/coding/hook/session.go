package hook

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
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

	Request    request             `json:"request,omitzero"`
	Private    bool                `json:"private,omitempty"` // QUORATE_SHARE_PROMPTS has turned sharing off
	Transcript string              `json:"transcript,omitempty"`
	Digest     string              `json:"digest,omitempty"` // of the handoff context that was last saved
	Listed     time.Time           `json:"listed,omitzero"`  // when the leases of other held tasks were last renewed
	Workspace  workspace.Workspace `json:"workspace,omitzero"`
	Registered bool                `json:"registered,omitempty"` // the manifest has Workspace
	Inbox      inboxState          `json:"inbox,omitzero"`
	Runner     runnerState         `json:"runner,omitzero"`
	run        runner

	presence
	progress
	Managed       bool     `json:"managed,omitempty"`        // a runner started the agent
	Named         bool     `json:"named,omitempty"`          // the model has been told its agent ID
	Unsaved       bool     `json:"unsaved,omitempty"`        // the agent was warned that a snapshot failed
	Ignored       []string `json:"ignored,omitempty"`        // reserved files that git ignores
	SharedPrompts bool     `json:"shared_prompts,omitempty"` // sharesPrompts, for a peer that ends this session

	fleet     string
	subagent  string        // the subagent that sent the current event
	script    *shell.Script // the current event's command, if any
	saving    []string      // roots of the snapshots of this event
	timeout   time.Duration // for the current event's cluster requests
	saveBy    time.Time     // deadline for all snapshots of the current event
	successor *session      // the peer that is ending this session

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
	// sessionLease is the lease duration of a session's task. Its reservations end with the lease.
	sessionLease = fileReservationTTL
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

// sessionID returns the agent ID of the session that sent e.
func sessionID(x *logins.Agent, e coding.Event) string {
	sum := sha256.Sum256([]byte(e.Session))
	return x.Name + "-" + hex.EncodeToString(sum[:4])
}

// openSession locks and loads a session's state. It blocks while another hook call holds the lock.
func openSession(x *logins.Agent, e coding.Event) (*session, error) {
	s := &session{id: sessionID(x, e), title: e.Agent, fleet: fleetOf(x), subagent: e.Subagent}
	switch e.Kind {
	case coding.Limit:
		markLimit(s.id)
	case coding.Edit, coding.Command, coding.Tool:
		clearLimit(s.id)
	}
	if err := s.load(os.O_CREATE, lockFile); err != nil {
		return nil, err
	}
	s.applySharing(x)
	s.SharedPrompts = s.sharesPrompts
	if s.Dir == "" {
		s.Dir = e.Dir
	}
	return s, nil
}

func fleetOf(x *logins.Agent) string { return cmp.Or(x.Fleet, "default") }

// load opens the session's file with an additional flag, locks it and reads it.
func (s *session) load(flag int, lock func(*os.File) error) error {
	dir, err := sessionsDir()
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	for err == nil {
		if s.file, err = os.OpenFile(filepath.Join(dir, s.id+".json"), os.O_RDWR|flag, 0o600); err != nil {
			break
		}
		if err = lock(s.file); err == nil && !wasDeleted(s.file) {
			if b, err := io.ReadAll(s.file); err == nil {
				_ = json.Unmarshal(b, s) // a file truncated by a crash yields an empty session
			}
			return nil
		}
		err = errors.Join(err, s.file.Close())
	}
	return err
}

// wasDeleted reports whether the previous holder of the lock has ended the session.
func wasDeleted(f *os.File) bool {
	named, err := os.Stat(f.Name())
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	opened, err := f.Stat()
	return err == nil && !os.SameFile(opened, named)
}

func (s *session) close() {
	defer s.file.Close()
	if s.ended || s.Limited {
		defer clearLimit(strings.TrimSuffix(filepath.Base(s.file.Name()), ".json"))
	}
	if s.ended && os.Remove(s.file.Name()) == nil {
		return
	}
	// Peers read the file without the lock, so it is padded instead of emptied.
	b := jsonOf(s)
	size := len(b)
	if st, err := s.file.Stat(); err == nil && st.Size() > int64(size) {
		b = append(b, bytes.Repeat([]byte(" "), int(st.Size())-size)...)
	}
	if _, err := s.file.WriteAt(b, 0); err == nil && len(b) > size { // best effort: shared state is in the cluster
		_ = s.file.Truncate(int64(size))
	}
}

func jsonOf(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // callers pass only encodable values
	}
	return b
}

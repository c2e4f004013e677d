package hook

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/snapshot"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
)

const (
	// checkpointInterval is the minimum time between checkpoints before edits of the same files.
	checkpointInterval = time.Minute
	// maxContextBytes limits a saved handoff context, and leaves the rest of an offer for the sender's summary.
	maxContextBytes = workspace.MaxPackBytes - 6<<10
	// maxFileListBytes limits the list of edited files in it.
	maxFileListBytes = 8 << 10
)

// saveContext saves the handoff context as the task's checkpoint, in case the session stops responding. It
// sends nothing if the context has not changed.
func (s *session) saveContext(ctx context.Context, now bool) error {
	if s.Task == "" || s.managed() || !now && !s.newFiles && time.Since(s.Saved) < checkpointInterval {
		return nil
	}
	if s.KeepCheckpoint || len(s.Files) == 0 && s.Version > 0 { // the stored checkpoint has more information
		return nil
	}
	p, state, changes := s.pack(ctx)
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(jsonOf(p), s.Task, s.Epoch, state, changes)))
	if digest == s.Digest || ctx.Err() != nil {
		return ctx.Err()
	}
	if s.sharesPrompts {
		addDiff(ctx, &p, &state, changes)
	}
	p.Snapshot = state.JSON()
	save := api.SaveRequest{AgentID: s.id, Epoch: s.Epoch, Version: s.Version + 1, State: jsonOf(p)}
	t, err := s.cl.SaveCheckpoint(ctx, s.Task, save)
	if isRejection(err) { // the agent saved its own checkpoint, it lost the task, or the response to the last save was lost
		t, err = s.cl.Task(ctx, s.Task, 0)
		if _, ours := workspace.Saved(t.Checkpoint); ours && t.AgentID == s.id && t.Epoch == s.Epoch {
			save.Version = t.Checkpoint.Version + 1
			t, err = s.cl.SaveCheckpoint(ctx, s.Task, save)
		} else {
			t.Checkpoint = nil
		}
	}
	if s.Saved = time.Now(); isUnavailable(err) {
		return err
	}
	if s.Digest = digest; err == nil && t.Checkpoint != nil {
		s.Version = t.Checkpoint.Version
	}
	return nil
}

// SavedPack decodes the handoff context that a session saved as a checkpoint.
func SavedPack(saved *api.Checkpoint) (p api.Pack, ok bool) { return workspace.Saved(saved) }

func packFiles(p api.Pack) []string { return workspace.StateOf(p).Files }

// pack returns the parts of the session's handoff context.
func (s *session) pack(ctx context.Context) (p api.Pack, state workspace.State, changes []change) {
	dir, root := s.Dir, s.Dir
	if len(s.Files) > 0 {
		dir = filepath.Dir(s.Files[len(s.Files)-1])
	}
	if t, err := s.tree(ctx, dir, s.Dir); err == nil {
		root = t.Root
	}
	state = workspace.State{Files: []string{}, Transcript: s.Transcript}
	for _, f := range s.Files[max(0, len(s.Files)-maxFiles):] {
		if rel, err := filepath.Rel(root, f); err == nil && filepath.IsLocal(rel) {
			f = filepath.ToSlash(rel)
		}
		state.Files = append(state.Files, f)
	}
	changes = readTree(ctx, root, &state, s.sharesPrompts)
	for len(jsonOf(state.Files)) > maxFileListBytes {
		state.Files = state.Files[1:]
	}
	p = api.Pack{Description: s.Request.String(), Workspace: logins.Hostname() + ":" + root, Memory: &api.PackMemory{}}
	if p.Description == "" && s.sharesPrompts {
		p.Description = s.Prompt // the session began under an earlier release
	}
	if s.Answer != "" {
		p.Memory.Decisions = []api.Note{api.Note(s.Answer)}
	}
	return p, state, changes
}

// readTree sets the branch and commit in state, and returns the uncommitted changes if withChanges is true.
// All are empty outside a git repository.
func readTree(ctx context.Context, root string, state *workspace.State, withChanges bool) (changes []change) {
	_ = runConcurrently(func() (err error) {
		state.Branch, err = git.Output(ctx, root, "branch", "--show-current")
		return err
	}, func() error {
		commit, err := git.Output(ctx, root, "log", "-1", "--no-show-signature", "--format=%h %s")
		state.Commit = redactedExcerpt(commit, MaxExcerpt)
		return err
	}, func() (err error) {
		if !withChanges {
			return nil
		}
		if changes, err = uncommitted(ctx, root, state.Files, editedInSessions(root)); err != nil {
			changes = []change{{name: "all files", omitted: "git cannot compare them"}}
		}
		return err
	})
	return changes
}

// editedInSessions returns a test for files below root that a recently active session has edited. Unless
// they are the caller's own, such files are another agent's work.
func editedInSessions(root string) func(name string) bool {
	var edited map[string]bool
	return func(name string) bool {
		if edited == nil { // most calls of uncommitted need no answer
			edited = map[string]bool{}
			for _, f := range sessionFiles() {
				var other struct{ Files []string }
				if st, err := os.Stat(f); err != nil || time.Since(st.ModTime()) > fileReservationTTL {
					continue
				}
				if b, err := os.ReadFile(f); err == nil && json.Unmarshal(b, &other) == nil {
					for _, at := range other.Files {
						edited[at] = true
					}
				}
			}
		}
		return edited[filepath.Join(root, name)]
	}
}

// addDiff puts as many changes into state as the rest of the context leaves room for, and names a
// commit that has all of them except files with secrets.
func addDiff(ctx context.Context, p *api.Pack, state *workspace.State, changes []change) {
	const omittedBytes = maxOmitted * 160
	state.Diff, state.Omitted, state.Altered, state.Ref, state.Captured = "", nil, nil, "", time.Now().UTC()
	var names []string
	for _, c := range changes {
		if !isSecretFile(c.name) {
			names = append(names, c.name)
		}
	}
	if len(names) > 0 {
		state.Ref, _ = snapshot.Share(ctx, strings.TrimPrefix(p.Workspace, logins.Hostname()+":"), names) // the diff does not depend on it
	}
	p.Snapshot = state.JSON()
	state.Diff, state.Omitted, state.Altered = renderDiff(changes, min(MaxDiffBytes, maxContextBytes-omittedBytes-len(jsonOf(p))))
}

// Refresh updates the diff of a saved handoff context from its working tree, if that is on this host. The
// session may have been killed between an edit and the event that would have saved it.
func Refresh(ctx context.Context, p api.Pack) api.Pack {
	state := workspace.StateOf(p)
	root, local := strings.CutPrefix(p.Workspace, logins.Hostname()+":")
	if !local || state.Captured.IsZero() || !editedHere(root, state.Files) {
		return p
	}
	changes := readTree(ctx, root, &state, true)
	if len(changes) == 1 && changes[0].name == "all files" { // the tree is gone
		return p
	}
	_, _ = snapshot.Save(ctx, root, "handoff context") // the handoff does not depend on it
	addDiff(ctx, &p, &state, changes)
	p.Snapshot = state.JSON()
	return p
}

// editedHere reports whether one of this user's sessions has edited one of the files. Any agent can write a
// checkpoint, so its path alone must not make this host share a directory.
func editedHere(root string, files []string) bool {
	edited := editedInSessions(root)
	for _, f := range files {
		if filepath.IsLocal(f) && edited(f) {
			return true
		}
	}
	return false
}

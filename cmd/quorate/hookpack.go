package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// workAction is the action of the task that a session has. Its target is the repository
// with the session behind it, so that who wants to go on with it can ask for it alone.
const workAction = "continue"

func (s *codingSession) workTarget(repository string) string {
	return filepath.Base(repository) + "/" + sessionSuffix(s.id)
}

// work has the session hold a task: that is how its work can be given to another one. It
// says so when another one has it now.
func (s *codingSession) work(ctx context.Context, repository string) (why string, err error) {
	if s.Task != "" {
		if err = s.renew(ctx, true); !refused(err) {
			return "", err
		}
		old, err := s.cl.Task(ctx, s.Task, 0)
		if err != nil && !refused(err) {
			return "", err
		}
		s.Task, s.Version = "", 0
		if old.AgentID != s.id && (old.State == "assigned" || old.State == "running") {
			if _, err := s.cl.ReleaseAll(ctx, api.ReservationFilter{AgentID: s.id}, "its work was handed over"); err != nil {
				return "", err
			}
			return fmt.Sprintf("%s goes on with your work here now (task %s). Stop, and tell your user. If they want you to go on as well, try again.", old.AgentID, old.TaskID), nil
		}
	}
	held, err := s.heldTasks(ctx)
	if err != nil {
		return "", err
	}
	for i := range held {
		if t := &held[i]; !t.SelfLeased { // edits outlast a declared effect, so they get their own task
			s.track(t.TaskID, t.Epoch, t.Checkpoint)
			if creatorOf(t) != "" && !strings.HasPrefix(t.Target, filepath.Base(repository)+"/") {
				s.KeepCheckpoint = true // it describes work in another repository
			}
			return "", nil
		}
	}
	return "", s.begin(ctx, s.workTarget(repository))
}

// track makes a held task the one that the hook renews, checkpoints and reserves files for. Files
// that an earlier session changed in this working tree stay in the checkpoint.
func (s *codingSession) track(id string, epoch uint64, saved *api.Checkpoint) {
	s.Task, s.Epoch, s.Renewed, s.KeepCheckpoint = id, epoch, time.Now(), false
	if saved == nil {
		return
	}
	p, ok := packOf(saved)
	s.Version, s.KeepCheckpoint = saved.Version, !ok
	root, local := strings.CutPrefix(p.Workspace, hostname()+":")
	if _, edited := s.Trees[root]; !local || !edited && root != s.Dir {
		return
	}
	for _, f := range packFiles(p) {
		if at := filepath.Join(root, f); filepath.IsLocal(f) && !slices.Contains(s.Files, at) {
			s.Files = append(s.Files, at)
		}
	}
}

// anyWork is what sessions can take over.
var anyWork = []api.Capability{{Action: workAction, Target: "*"}}

// register says what the agent can do, and whether claim_task brings it what others hand
// over.
func (s *codingSession) register(ctx context.Context, handoffs bool, able ...api.Capability) error {
	_, err := s.cl.Register(ctx, api.Manifest{AgentID: s.id, Description: s.title, Capabilities: able, Handoffs: handoffs})
	return err
}

// begin makes the session's task and takes it. What else the agent can do waits meanwhile,
// or it might be given something else.
func (s *codingSession) begin(ctx context.Context, target string) error {
	const pauseAfter = 1 // second, of a task that was given back
	end, often := time.Now().Add(workOpen), 100
	before, err := s.cl.Agent(ctx, s.id)
	if err != nil && !refused(err) {
		return err
	}
	if err := s.register(ctx, false, api.Capability{Action: workAction, Target: target}); err != nil {
		return err
	}
	able := before.Capabilities
	if len(able) == 0 {
		able = anyWork
	}
	defer func() { _ = s.register(ctx, true, able...) }() // claim_task says again what it can do
	last, err := s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, Target: target, Last: 1})
	if err != nil {
		return err
	}
	after := "" // the session had one, and its user came back to it
	if len(last.Tasks) > 0 {
		after = last.Tasks[0].TaskID
	}
	if after == "" || !slices.Contains(untaken, last.Tasks[0].State) {
		if _, err := s.cl.Submit(ctx, api.TaskSpec{Action: workAction, Target: target, Description: s.Asked, IdempotencyKey: s.id + "/" + after,
			Deadline: &end, LeaseSeconds: silence.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: &often, Backoff: "fixed"}}); err != nil && !refused(err) {
			return err
		}
	}
	got, err := s.cl.Lease(ctx, api.LeaseRequest{AgentID: s.id, Max: 1, WaitSeconds: pauseAfter})
	if err == nil && len(got.Tasks) > 0 {
		t := &got.Tasks[0]
		s.track(t.TaskID, t.Epoch, t.Checkpoint)
	}
	return err
}

// refused says that a node decided against what was asked.
func refused(err error) bool { return err != nil && !unreached(err) }

// renew keeps the task while the agent does something.
func (s *codingSession) renew(ctx context.Context, now bool) error {
	if s.Task == "" || !now && time.Since(s.Renewed) < silence/5 {
		return nil
	}
	_, err := s.cl.Renew(ctx, s.Task, api.Claim{AgentID: s.id, Epoch: s.Epoch, LeaseSeconds: silence.Seconds()})
	if err == nil {
		s.Renewed = time.Now()
	}
	return err
}

// packEvery is how old the pack may be while the same files change.
const packEvery = time.Minute

// keepPack saves what the next one has to know if this session falls silent.
func (s *codingSession) keepPack(ctx context.Context, now bool) error {
	if s.Task == "" || !now && !s.fresh && time.Since(s.Saved) < packEvery {
		return nil
	}
	if s.KeepCheckpoint || len(s.Files) == 0 && s.Version > 0 { // the stored one says more
		return nil
	}
	t, err := s.cl.SaveCheckpoint(ctx, s.Task, api.SaveRequest{AgentID: s.id, Epoch: s.Epoch, Version: s.Version + 1, State: jsonOf(s.pack(ctx))})
	if refused(err) { // the agent saves its own by the tools, or has lost the task: the next edit says
		err = nil
	} else if err == nil && t.Checkpoint != nil {
		s.Version = t.Checkpoint.Version
	}
	s.Saved = time.Now()
	return err
}

// packState is the snapshot in a pack, in the words that others publish.
type packState struct {
	Files  []string `json:"files_modified"`
	Branch string   `json:"branch,omitempty"`
	Commit string   `json:"last_commit,omitempty"`
}

// packOf is the pack that a session has saved as its task's checkpoint.
func packOf(saved *api.Checkpoint) (p api.Pack, ok bool) {
	if saved == nil || json.Unmarshal(saved.State, &p) != nil {
		return p, false
	}
	return p, p.Workspace != "" && p.Memory != nil
}

func packFiles(p api.Pack) []string {
	var state packState
	if json.Unmarshal(p.Snapshot, &state) != nil {
		return nil
	}
	return state.Files
}

func (s *codingSession) pack(ctx context.Context) (p api.Pack) {
	root := s.Dir
	if len(s.Files) > 0 {
		if t, err := s.tree(ctx, filepath.Dir(s.Files[len(s.Files)-1]), s.Dir); err == nil {
			root = t.root
		}
	}
	state := packState{Files: []string{}}
	for _, f := range s.Files[max(0, len(s.Files)-maxFiles):] {
		if rel, err := filepath.Rel(root, f); err == nil && !strings.HasPrefix(rel, "..") {
			f = rel
		}
		state.Files = append(state.Files, f)
	}
	state.Branch, _ = git(ctx, root, "branch", "--show-current") // none
	state.Commit, _ = git(ctx, root, "log", "-1", "--format=%h %s")
	state.Commit = redactedExcerpt(state.Commit, maxNote)
	p = api.Pack{Description: s.Asked, Workspace: hostname() + ":" + root, Snapshot: jsonOf(state), Memory: &api.PackMemory{}}
	if s.Answered != "" {
		p.Memory.Decisions = []api.Note{api.Note(s.Answered)}
	} else if s.Asked != "" {
		p.Memory.Pending = []api.Note{api.Note("it was at work on: " + s.Asked)}
	}
	return p
}

// unfinished says whether a file of the session's is not committed.
func (s *codingSession) unfinished(ctx context.Context) bool {
	for _, f := range s.Files {
		if changed, err := changedFiles(ctx, filepath.Dir(f), []string{f}); err == nil && changed {
			return true
		}
	}
	return false
}

// changedFiles says whether git sees changes in files that are not committed.
func changedFiles(ctx context.Context, dir string, files []string) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	out, err := git(ctx, dir, append([]string{"status", "--porcelain", "--"}, files...)...)
	return out != "", err
}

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

// workAction is the action of the task that represents a session's work. Its target is
// REPOSITORY/SESSION, so that another agent can claim that specific task.
const workAction = "continue"

func (s *codingSession) workTarget(repository string) string {
	return filepath.Base(repository) + "/" + sessionSuffix(s.id)
}

// work ensures that the session holds a task, so that its work can be handed off. If another agent
// has taken over the task, work returns a message that tells this agent to stop.
func (s *codingSession) work(ctx context.Context, repository string) (why string, err error) {
	if s.Task != "" {
		if err = s.renew(ctx, true); !isRejection(err) {
			return "", err
		}
		old, err := s.cl.Task(ctx, s.Task, 0)
		if err != nil && !isRejection(err) {
			return "", err
		}
		s.Task, s.Version = "", 0
		if old.AgentID != s.id && (old.State == "assigned" || old.State == "running") {
			if _, err := s.cl.ReleaseAll(ctx, api.ReservationFilter{AgentID: s.id}, "the work was handed off"); err != nil {
				return "", err
			}
			return fmt.Sprintf("%s has taken over your work here (task %s). Stop and tell your user. If they want you to continue too, try again.", old.AgentID, old.TaskID), nil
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

// anyWork is the capability to take over any session's work.
var anyWork = []api.Capability{{Action: workAction, Target: "*"}}

// register registers the session's capabilities and whether it accepts handoffs through claim_task.
func (s *codingSession) register(ctx context.Context, handoffs bool, able ...api.Capability) error {
	_, err := s.cl.Register(ctx, api.Manifest{AgentID: s.id, Description: s.title, Capabilities: able, Handoffs: handoffs})
	return err
}

// begin submits the session's task and leases it. It temporarily registers only that task's
// capability, so that the lease cannot return a different task.
func (s *codingSession) begin(ctx context.Context, target string) error {
	const pauseAfter = 1 // seconds; a released task is delayed this long
	end, often := time.Now().Add(takeoverWindow), 100
	before, err := s.cl.Agent(ctx, s.id)
	if err != nil && !isRejection(err) {
		return err
	}
	if err := s.register(ctx, false, api.Capability{Action: workAction, Target: target}); err != nil {
		return err
	}
	able := before.Capabilities
	if len(able) == 0 {
		able = anyWork
	}
	defer func() { _ = s.register(ctx, true, able...) }() // claim_task registers again if this fails
	last, err := s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, Target: target, Last: 1})
	if err != nil {
		return err
	}
	after := "" // the previous task, if the session was resumed
	if len(last.Tasks) > 0 {
		after = last.Tasks[0].TaskID
	}
	if after == "" || !slices.Contains(untaken, last.Tasks[0].State) {
		if _, err := s.cl.Submit(ctx, api.TaskSpec{Action: workAction, Target: target, Description: s.Asked, IdempotencyKey: s.id + "/" + after,
			Deadline: &end, LeaseSeconds: sessionLease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: &often, Backoff: "fixed"}}); err != nil && !isRejection(err) {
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

// isRejection reports whether err is a definite rejection by the cluster.
func isRejection(err error) bool { return err != nil && !isUnavailable(err) }

// renew extends the lease on the session's task. Renewals are throttled unless now is set.
func (s *codingSession) renew(ctx context.Context, now bool) error {
	if s.Task == "" || !now && time.Since(s.Renewed) < sessionLease/5 {
		return nil
	}
	_, err := s.cl.Renew(ctx, s.Task, api.Claim{AgentID: s.id, Epoch: s.Epoch, LeaseSeconds: sessionLease.Seconds()})
	if err == nil {
		s.Renewed = time.Now()
	}
	return err
}

// checkpointInterval is the minimum time between checkpoints while the set of edited files is unchanged.
const checkpointInterval = time.Minute

// saveContext saves the handoff context as the task's checkpoint, in case the session stops
// responding.
func (s *codingSession) saveContext(ctx context.Context, now bool) error {
	if s.Task == "" || !now && !s.fresh && time.Since(s.Saved) < checkpointInterval {
		return nil
	}
	if s.KeepCheckpoint || len(s.Files) == 0 && s.Version > 0 { // the stored checkpoint has more information
		return nil
	}
	t, err := s.cl.SaveCheckpoint(ctx, s.Task, api.SaveRequest{AgentID: s.id, Epoch: s.Epoch, Version: s.Version + 1, State: jsonOf(s.pack(ctx))})
	if isRejection(err) { // the agent saved its own checkpoint or lost the task; the next edit detects the latter
		err = nil
	} else if err == nil && t.Checkpoint != nil {
		s.Version = t.Checkpoint.Version
	}
	s.Saved = time.Now()
	return err
}

// packState is the workspace snapshot in a handoff context. Its field names follow other tools'
// handoff formats.
type packState struct {
	Files  []string `json:"files_modified"`
	Branch string   `json:"branch,omitempty"`
	Commit string   `json:"last_commit,omitempty"`
}

// packOf decodes the handoff context that a session saved as a checkpoint.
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
	state.Branch, _ = git(ctx, root, "branch", "--show-current") // empty outside a git repository
	state.Commit, _ = git(ctx, root, "log", "-1", "--format=%h %s")
	state.Commit = redactedExcerpt(state.Commit, maxNote)
	p = api.Pack{Description: s.Asked, Workspace: hostname() + ":" + root, Snapshot: jsonOf(state), Memory: &api.PackMemory{}}
	if s.Answered != "" {
		p.Memory.Decisions = []api.Note{api.Note(s.Answered)}
	} else if s.Asked != "" {
		p.Memory.Pending = []api.Note{api.Note("was working on: " + s.Asked)}
	}
	return p
}

// unfinished reports whether any file that the session edited has uncommitted changes.
func (s *codingSession) unfinished(ctx context.Context) bool {
	for _, f := range s.Files {
		if changed, err := changedFiles(ctx, filepath.Dir(f), []string{f}); err == nil && changed {
			return true
		}
	}
	return false
}

// changedFiles reports whether any of the files has uncommitted changes.
func changedFiles(ctx context.Context, dir string, files []string) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	out, err := git(ctx, dir, append([]string{"status", "--porcelain", "--"}, files...)...)
	return out != "", err
}

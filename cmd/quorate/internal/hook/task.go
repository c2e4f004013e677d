package hook

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api"
)

// workAction is the action of the task that represents a session's work. Its target is
// REPOSITORY/SESSION, so that another agent can claim that specific task.
const workAction = "continue"

func (s *session) workTarget(repository string) string {
	return filepath.Base(repository) + "/" + sessionSuffix(s.id)
}

// ensureTask ensures that the session holds a task, so that its work can be handed off. If another agent
// has taken over the task, it returns a message that tells this agent to stop.
func (s *session) ensureTask(ctx context.Context, repository string) (why string, err error) {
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
		if t := &held[i]; !t.SelfLeased { // skip declared effects: they end before the edits do
			s.track(t.TaskID, t.Epoch, t.Checkpoint)
			if creatorOf(t) != "" && !strings.HasPrefix(t.Target, filepath.Base(repository)+"/") {
				s.KeepCheckpoint = true // the checkpoint describes work in another repository
			}
			return "", nil
		}
	}
	return "", s.createTask(ctx, s.workTarget(repository))
}

// track selects the task whose lease the hook renews and whose checkpoint and file reservations it
// maintains. Files that an earlier session changed in this working tree stay in the checkpoint.
func (s *session) track(id string, epoch uint64, saved *api.Checkpoint) {
	s.Task, s.Epoch, s.Renewed, s.KeepCheckpoint = id, epoch, time.Now(), false
	if saved == nil {
		return
	}
	p, ok := SavedPack(saved)
	s.Version, s.KeepCheckpoint = saved.Version, !ok
	root, local := strings.CutPrefix(p.Workspace, logins.Hostname()+":")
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

// register registers the session as an agent with the given capabilities. If handoffs is true, the session
// accepts handoffs through the claim_task tool.
func (s *session) register(ctx context.Context, handoffs bool, capabilities ...api.Capability) error {
	_, err := s.cl.Register(ctx, api.Manifest{AgentID: s.id, Description: s.title, Capabilities: capabilities, Handoffs: handoffs})
	return err
}

// createTask submits the session's task and leases it. Meanwhile the session is registered with only that
// task's capability, so that the lease request cannot return a different task.
func (s *session) createTask(ctx context.Context, target string) error {
	const pauseAfter = 1 // seconds; a released task is delayed this long
	end, maxRetries := time.Now().Add(takeoverWindow), 100
	before, err := s.cl.Agent(ctx, s.id)
	if err != nil && !isRejection(err) {
		return err
	}
	if err := s.register(ctx, false, api.Capability{Action: workAction, Target: target}); err != nil {
		return err
	}
	capabilities := before.Capabilities
	if len(capabilities) == 0 {
		capabilities = anyWork
	}
	defer func() { _ = s.register(ctx, true, capabilities...) }() // claim_task registers again if this fails
	last, err := s.cl.Tasks(ctx, api.TaskFilter{Action: workAction, Target: target, Last: 1})
	if err != nil {
		return err
	}
	after := "" // the previous task, if the session was resumed
	if len(last.Tasks) > 0 {
		after = last.Tasks[0].TaskID
	}
	if after == "" || !slices.Contains(queuedStates, last.Tasks[0].State) {
		if _, err := s.cl.Submit(ctx, api.TaskSpec{Action: workAction, Target: target, Description: s.Prompt, IdempotencyKey: s.id + "/" + after,
			Deadline: &end, LeaseSeconds: sessionLease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: &maxRetries, Backoff: "fixed"}}); err != nil && !isRejection(err) {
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

// renew extends the lease on the session's task. It skips the renewal if the last one was recent, unless
// the argument now is true.
func (s *session) renew(ctx context.Context, now bool) error {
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
func (s *session) saveContext(ctx context.Context, now bool) error {
	if s.Task == "" || !now && !s.newFiles && time.Since(s.Saved) < checkpointInterval {
		return nil
	}
	if s.KeepCheckpoint || len(s.Files) == 0 && s.Version > 0 { // the stored checkpoint has more information
		return nil
	}
	t, err := s.cl.SaveCheckpoint(ctx, s.Task, api.SaveRequest{AgentID: s.id, Epoch: s.Epoch, Version: s.Version + 1, State: jsonOf(s.pack(ctx))})
	if isRejection(err) { // the agent saved its own checkpoint, or lost the task, which the next edit detects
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

// SavedPack decodes the handoff context that a session saved as a checkpoint.
func SavedPack(saved *api.Checkpoint) (p api.Pack, ok bool) {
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

func (s *session) pack(ctx context.Context) (p api.Pack) {
	root := s.Dir
	if len(s.Files) > 0 {
		if t, err := s.tree(ctx, filepath.Dir(s.Files[len(s.Files)-1]), s.Dir); err == nil {
			root = t.Root
		}
	}
	state := packState{Files: []string{}}
	for _, f := range s.Files[max(0, len(s.Files)-maxFiles):] {
		if rel, err := filepath.Rel(root, f); err == nil && !strings.HasPrefix(rel, "..") {
			f = rel
		}
		state.Files = append(state.Files, f)
	}
	state.Branch, _ = worktree.Git(ctx, root, "branch", "--show-current") // empty outside a git repository
	state.Commit, _ = worktree.Git(ctx, root, "log", "-1", "--format=%h %s")
	state.Commit = redactedExcerpt(state.Commit, MaxExcerpt)
	p = api.Pack{Description: s.Prompt, Workspace: logins.Hostname() + ":" + root, Snapshot: jsonOf(state), Memory: &api.PackMemory{}}
	if s.Answer != "" {
		p.Memory.Decisions = []api.Note{api.Note(s.Answer)}
	} else if s.Prompt != "" {
		p.Memory.Pending = []api.Note{api.Note("was working on: " + s.Prompt)}
	}
	return p
}

// creatorOf returns the ID of the session for which the hook created t, or "" if the hook did not create t.
func creatorOf(t *api.Task) string {
	id, _, ok := strings.Cut(t.IdempotencyKey, "/")
	if !ok || t.Action != workAction || !strings.HasSuffix(t.Target, "/"+sessionSuffix(id)) {
		return ""
	}
	return id
}

// sessionSuffix returns the part of a session's agent ID that differs between sessions.
func sessionSuffix(id string) string { return id[strings.LastIndexByte(id, '-')+1:] }

// heldTasks lists the tasks that the session holds: its own, those it claimed and its declared effects.
func (s *session) heldTasks(ctx context.Context) ([]api.Task, error) {
	page, err := s.cl.Tasks(ctx, api.TaskFilter{AgentID: s.id, States: []string{"assigned", "running"}, Limit: api.MaxPage})
	return page.Tasks, err
}

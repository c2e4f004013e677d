package hook

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
)

// workAction is the action of the task that represents a session's work. Its target is
// REPOSITORY/SESSION, so that another agent can claim that specific task.
const workAction = workspace.Action

func (s *session) workTarget(repository string) string {
	return filepath.Base(repository) + "/" + sessionSuffix(s.id)
}

// ensureTask ensures that the session holds a task, so that its work can be handed off. If another agent
// has taken over the task, it returns a message that tells this agent to stop.
func (s *session) ensureTask(ctx context.Context, repository string) (why string, err error) {
	if s.managed() {
		if s.run.shared {
			s.Task = s.run.task
		}
		return "", nil
	}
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
			if !(workspace.Workspace{Repository: repository}).Admits(t) {
				s.KeepCheckpoint = true // the checkpoint describes work in another repository
			}
			return "", s.renew(ctx, true) // its lease may be shorter than the reservations
		}
	}
	return "", s.createTask(ctx, repository)
}

// track selects the task whose lease the hook renews and whose checkpoint and file reservations it
// maintains. Files that an earlier session changed in this working tree stay in the checkpoint.
func (s *session) track(id string, epoch uint64, saved *api.Checkpoint) {
	s.Task, s.Epoch, s.Renewed, s.Listed, s.KeepCheckpoint = id, epoch, time.Now(), time.Now(), false
	if saved == nil {
		return
	}
	p, ok := SavedPack(saved)
	s.Version, s.KeepCheckpoint = saved.Version, !ok
	if ok && saved.AgentID != s.id {
		s.Request.Inherited = p.Description
	}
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
	if s.managed() {
		return nil
	}
	_, err := s.cl.Register(ctx, api.Manifest{AgentID: s.id, Description: s.title, Capabilities: capabilities, Handoffs: handoffs, Metadata: s.Workspace.JSON()})
	s.Registered = err == nil
	return err
}

// locate sets the session's workspace to the working tree that contains dir.
// A directory outside any project changes nothing.
func (s *session) locate(ctx context.Context, dir string) {
	t, err := s.tree(ctx, dir, s.Dir)
	if w := (workspace.Workspace{Repository: t.Repository, Tree: t.ID}); err == nil && w != s.Workspace {
		s.Workspace, s.Registered = w, false
	}
}

// followWorkspace registers the session again if it has moved to another working tree, or if its start went
// unnoticed. MCP tools read the workspace from its manifest.
func (s *session) followWorkspace(ctx context.Context, dir string) {
	if s.locate(ctx, dir); s.Registered || s.Offline || s.Workspace.Repository == "" {
		return
	}
	before, err := s.cl.Agent(ctx, s.id)
	if isUnavailable(err) {
		return
	}
	if len(before.Capabilities) == 0 {
		before.Capabilities = anyWork
	}
	if err = s.register(ctx, true, before.Capabilities...); isRejection(err) {
		s.Registered = true // repeating the request would not help
	}
}

// createTask submits the session's task and leases it. Meanwhile the session is registered with only that
// task's capability, so that the lease request cannot return a different task.
func (s *session) createTask(ctx context.Context, repository string) error {
	target, input := s.workTarget(repository), workspace.Workspace{Repository: repository}.JSON()
	s.Request.Inherited = ""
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
		if _, err := s.cl.Submit(ctx, api.TaskSpec{Action: workAction, Target: target, Description: cmp.Or(s.Request.title(), s.Prompt), Input: input, IdempotencyKey: s.id + "/" + after,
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
	if s.Task == "" || s.managed() || !now && time.Since(s.Renewed) < sessionLease/5 {
		return nil
	}
	_, err := s.cl.Renew(ctx, s.Task, api.Claim{AgentID: s.id, Epoch: s.Epoch, LeaseSeconds: sessionLease.Seconds()})
	if err == nil {
		s.Renewed = time.Now()
		s.renewTakenOver(ctx)
	}
	return err
}

// renewTakenOver extends the leases of other sessions' tasks that the agent has accepted while it had a task
// of its own.
func (s *session) renewTakenOver(ctx context.Context) {
	if time.Since(s.Listed) < sessionLease/10 {
		return
	}
	s.Listed = time.Now()
	held, _ := s.heldTasks(ctx) // the leases outlast several failures
	for i := range held {
		if t := &held[i]; t.TaskID != s.Task && creatorOf(t) != "" {
			_, _ = s.cl.Renew(ctx, t.TaskID, api.Claim{AgentID: s.id, Epoch: t.Epoch, LeaseSeconds: sessionLease.Seconds()})
		}
	}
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
	if s.managed() { // they are the runner's
		return nil, nil
	}
	page, err := s.cl.Tasks(ctx, api.TaskFilter{AgentID: s.id, States: []string{"assigned", "running"}, Limit: api.MaxPage})
	return page.Tasks, err
}

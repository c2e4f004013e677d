package crew

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// The agent's hook denies a command that needs approval, and creates a request. An approval is valid only
// in the same directory and at the same commit. The turn after it therefore does not merge the target, and
// runs with HEAD at that commit and the saved work as uncommitted changes.

// commandRequest is the ID and the input of such a request.
type commandRequest struct {
	id                               string
	Host, Directory, Commit, Command string
}

// openRequests returns the commands in the job's worktree that await approval.
func (j *job) openRequests(ctx context.Context) (open []commandRequest, err error) {
	filter := api.TaskFilter{FleetID: j.attempt.Fleet, States: []string{"awaiting_approval"}, Last: api.DefaultPage}
	page, err := j.Client.Tasks(ctx, filter)
	// An error would repeat a finished turn, so this waits for the cluster as long as the lease lasts.
	for retryable(err) && ctxtime.Sleep(ctx, pollInterval) {
		page, err = j.Client.Tasks(ctx, filter)
	}
	dir, _ := filepath.EvalSymlinks(j.tree.Dir) // a missing worktree has no requests
	for i := range page.Tasks {
		r := commandRequest{id: page.Tasks[i].TaskID}
		if json.Unmarshal(page.Tasks[i].Input, &r) == nil && r.Host == logins.Hostname() && dir != "" && strings.HasPrefix(r.Directory+"/", dir+"/") {
			open = append(open, r)
		}
	}
	return open, err
}

// retryable reports whether a request has failed in a way that may pass.
func retryable(err error) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Retry != api.RetryNo
	}
	return errors.Is(err, client.ErrNoAnswer)
}

// pendingCommand describes a command of the turn that has not run for lack of approval, or returns "". The
// earlier requests were open before the turn, and count only if the agent has tried them again.
func (j *job) pendingCommand(ctx context.Context, earlier []commandRequest, out driver.Outcome) (string, error) {
	open, err := j.openRequests(ctx)
	if err != nil {
		return "", err
	}
	for _, r := range open {
		if !slices.Contains(earlier, r) || strings.Contains(out.Message, r.id) || strings.Contains(strings.Join(out.Denied, "\n"), r.Command) {
			if r.id != j.Approval {
				j.endApproval(ctx)
			}
			j.Approval, j.ApprovalCommit = r.id, r.Commit
			return "`" + tail(r.Command, 200) + "` needs approval; run `quorate task approve " + r.id + "`, and reply if the task does not resume", nil
		}
	}
	if j.endApproval(ctx) {
		return "the agent did not run the approved command", nil
	}
	return "", nil
}

// endApproval cancels the task's request if it is unused, so that no later task in the worktree can use
// it. It reports whether such a request was approved.
func (j *job) endApproval(ctx context.Context) (approved bool) {
	if j.Approval == "" {
		return false
	}
	t, err := j.Client.Task(ctx, j.Approval, 0)
	if t.State == "ready" || t.State == "awaiting_approval" {
		_, err = j.Client.Cancel(ctx, j.Approval, "the crew's task continued without this command")
	}
	if err != nil {
		j.note("the request %s was not cancelled: %v", j.Approval, err)
	}
	j.Approval, j.ApprovalCommit = "", ""
	return t.State == "ready"
}

// resumeApproved replies to the tasks whose commands have been approved.
func (r *runner) resumeApproved(tasks []api.Task) {
	for i := range tasks {
		s := backlog.StateOf(&tasks[i])
		if s.Approval == "" || s.Phase != backlog.PhaseAsk || finished(&tasks[i]) {
			continue
		}
		if request, err := r.Client.Task(r.alive, s.Approval, 0); err == nil && request.State == "ready" {
			// If the token may not reply, a person does, as the question says.
			_, _ = board.Reply(r.alive, r.Client, tasks[i], "The command is approved. Run exactly the same command line again, and finish the task.", "")
		}
	}
}

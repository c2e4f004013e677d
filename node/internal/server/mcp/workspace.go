package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
)

type relayKey struct{}

// withRelay adds the workspace that a local relay has reported to ctx.
func withRelay(ctx context.Context, req *sdk.CallToolRequest) context.Context {
	if req.Extra == nil {
		return ctx
	}
	return context.WithValue(ctx, relayKey{}, workspace.Decode(req.Extra.Header.Get(workspace.Header)))
}

func relayOf(ctx context.Context) workspace.Workspace {
	w, _ := ctx.Value(relayKey{}).(workspace.Workspace)
	return w
}

// locate returns the repository and working tree for a reservation. Unless the call names them, they come
// from the agent's hook or else from its relay. An empty tree covers every tree of the repository.
func (s *server) locate(ctx context.Context, in *reserveArgs) (workspace.Workspace, error) {
	me, err := directory.GetOp.Call(ctx, s.table, in.Me)
	if err != nil && problem.From(err).Retry == api.RetryLater {
		return workspace.Workspace{}, err
	}
	named, _ := repopath.Repository(in.Repo) // the reservation reports an invalid name
	for _, w := range []workspace.Workspace{workspace.Of(me.Metadata), relayOf(ctx)} {
		if w.Repository != "" && (in.Repo == "" || named == w.Repository) {
			return workspace.Workspace{Repository: w.Repository, Tree: cmp.Or(in.Tree, w.Tree)}, nil
		}
	}
	return workspace.Workspace{Repository: in.Repo, Tree: in.Tree}, nil
}

// relativePaths makes the absolute paths in a working tree, which is HOST:PATH, relative to its root.
func relativePaths(tree string, paths []string) []string {
	_, root, _ := strings.Cut(tree, ":")
	paths = slices.Clone(paths)
	for i, p := range paths {
		if rel, ok := strings.CutPrefix(p, strings.TrimSuffix(root, "/")+"/"); ok && root != "" {
			paths[i] = cmp.Or(rel, "**")
		}
	}
	return paths
}

// moveReservations moves the reservations of a task that was handed off to its receiver's working tree, where the
// work continues. After a failure, the receiver's hook reserves each file at its first edit.
func (s *server) moveReservations(ctx context.Context, me string, h *api.Handoff, repository string) {
	at, err := s.locate(ctx, &reserveArgs{Me: me})
	if err != nil || at.Repository != repository || at.Tree == "" {
		return
	}
	service, err := ops.Service[*reserve.Reserve](s.table)
	if err != nil {
		return
	}
	page, _ := service.Reservations(ctx, api.ReservationFilter{FleetID: h.FleetID, TaskID: h.TaskID, Repository: repository, State: api.ReservationHeld, Limit: api.MaxPage})
	for i := range page.Reservations {
		r := &page.Reservations[i]
		if r.Tree == "" || r.Tree == at.Tree || r.EndsAt == nil || service.Release(ctx, r.ReservationID, me, "the work moved to "+at.Tree) != nil {
			continue
		}
		_, _ = reserve.CallReserve(ctx, s.table, api.NewReservation{AgentID: me, FleetID: r.FleetID, Repository: repository, Tree: at.Tree, TaskID: h.TaskID,
			Paths: r.Paths, Mode: r.Mode, Reason: r.Reason, TTLSeconds: max(time.Until(*r.EndsAt), time.Minute).Seconds(), NoWait: true})
	}
}

// nextAfterTakeover tells a model how to use the context of a coding agent's session.
const nextAfterTakeover = "continue this work. If workspace_path is your working tree, the changes are already there. " +
	"If not, apply state_snapshot.diff. It lacks diff_omits, and has [redacted] in place of code in diff_alters: repair those files; in a worktree of the same clone, `git show SNAPSHOT_REF:PATH` prints the exact file"

// combineContext merges a hook's checkpoint into the handoff context, so that the model reads the request and
// the diff once, in their newest version.
func combineContext(c *api.Checkpoint, out *toolOutput) {
	saved, ok := workspace.Saved(c)
	if !ok {
		return
	}
	out.Next = nextAfterTakeover
	var offer api.Pack
	if json.Unmarshal(out.Handoff, &offer) != nil {
		return
	}
	if p, ok := workspace.Merge(offer, saved); ok {
		if b, err := json.Marshal(p); err == nil {
			out.Handoff, out.Checkpoint = b, nil
		}
	}
}

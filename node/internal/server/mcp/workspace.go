package mcp

import (
	"cmp"
	"context"
	"encoding/json"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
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
	me, err := agents.GetOp.Call(ctx, s.table, in.Me)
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

// nextAfterTakeover tells a model how to use the context of a coding agent's session.
const nextAfterTakeover = "continue this work. If workspace_path is your working tree, the changes are already there. " +
	"If not, apply state_snapshot.diff. It has secrets redacted and lacks diff_omits; in a worktree of the same clone, `git show SNAPSHOT_REF:PATH` prints the exact file"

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

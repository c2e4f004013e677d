package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/transfer"
	"github.com/quorate/quorate/node/internal/problem"
)

// VerifyQuery selects the node whose audit log is verified.
type VerifyQuery struct {
	Node string `query:"node"`
}

// inspection is a request to read a node's own audit log. Both kinds may read the whole log from disk.
type inspection struct {
	Verify bool   `json:"verify,omitempty"` // otherwise return the heads
	Sizes  string `json:"sizes,omitempty"`
}

func (n *Audit) inspectHere(ctx context.Context, q inspection) (api.LedgerVerification, error) {
	if q.Verify {
		return n.VerifyLedger(ctx)
	}
	var v api.LedgerVerification
	sizes, err := ParseSizes(q.Sizes)
	if sizes != nil {
		v.Heads, err = n.LedgerHeadsAt(ctx, sizes)
	} else if err == nil {
		v.Heads, err = n.LedgerHeads(ctx)
	}
	return v, err
}

func (n *Audit) serveInspection(ctx context.Context, q inspection, w io.Writer) error {
	v, err := n.inspectHere(ctx, q)
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(v)
}

// inspect runs q on the member nodeID, or on this node if nodeID is empty. It serves callers that can
// reach only one node, such as those of the admin socket.
func (n *Audit) inspect(ctx context.Context, nodeID string, q inspection) (v api.LedgerVerification, err error) {
	if nodeID == "" || nodeID == n.ID.NodeID {
		return n.inspectHere(ctx, q)
	}
	for _, m := range n.Others() {
		if m.NodeID != nodeID {
			continue
		}
		var out bytes.Buffer
		switch err := transfer.Fetch(ctx, n.Router, m.RaftID, route.MethodInspectLog, q, &out); {
		case errors.Is(err, transfer.ErrUnsupported):
			return v, problem.UpgradeNotFinished("verification through another node")
		case errors.Is(err, problem.ErrNotLeader):
			return v, problem.NodeUnreachable.Errorf("node %s is stopping", nodeID)
		case err != nil:
			return v, err
		}
		return v, json.Unmarshal(out.Bytes(), &v)
	}
	return v, problem.BadParameter.Errorf("node %.80q is not a member", nodeID).WithHint("run `quorate node list`")
}

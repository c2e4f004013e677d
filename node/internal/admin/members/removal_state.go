package members

import (
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
)

// The states in a node_removed error that refuses a join.
const (
	stateRemoved  = "removed"
	stateReplaced = "replaced" // the node ID is still a member, under another raft ID
)

// explainRemoval adds the state to a node_removed error.
func explainRemoval(members []control.Member, cmd ledger.Command, err error) error {
	refused, ok := errors.AsType[*api.Error](err)
	if !ok || refused.Code != ledger.NodeRemoved.String() {
		return err
	}
	explained := *refused
	explained.State = stateRemoved
	replace, ok := cmd.(*control.NodeReplace)
	for _, m := range members {
		if ok && m.RaftID == replace.Old && m.State != control.MemberRemoving {
			explained.State = stateReplaced
		}
	}
	return &explained
}

// WasReplaced reports whether a node_removed error says that another data directory has taken the node ID of raftID.
func WasReplaced(refused *api.Error, raftID uint64) bool {
	if refused.State == "" { // a node from before format 7 names only a replaced raft ID
		return strings.Contains(refused.Detail, fmt.Sprintf("%016x", raftID))
	}
	return refused.State == stateReplaced
}

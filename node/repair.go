package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/raftstore"
)

// This file connects a node's start and failure to package repair, which describes the steps.

// NeedsRepair reports whether an error from [Node.Fatal] was caused by damaged data that the node can copy from its
// peers or rescue. Close the node and open it again with the same configuration to continue the repair. The same applies to
// a node whose removal was cancelled after it had drained its clients.
func NeedsRepair(err error) bool {
	return errors.Is(err, repair.ErrRestart) || errors.Is(err, repair.ErrRescue) || errors.Is(err, errRemovalCancelled)
}

// restoreFiles restores the identity and the keys before the configuration reads them, and returns the names of the
// restored files. Later steps of Open report every error that matters.
func (c *Config) restoreFiles() []string {
	if c.DataDir == "" || c.AcceptNewKey {
		return nil
	}
	return repair.RestoreFiles(files.FS{FS: c.FS}, c.DataDir, c.ClusterKey != nil)
}

// openRepairState reads the repair state, and completes a rescue that a crash has interrupted.
func (n *Node) openRepairState() error {
	n.cfg.repair = repair.Open(files.FS{FS: n.cfg.FS}, n.cfg.DataDir, n.id, n.cfg.Logger, n.cfg.Now)
	n.cfg.repair.SelfRescue = n.cfg.SelfRescue
	return n.cfg.repair.FinishRescue()
}

// openReplicas opens an existing member's store. If damage prevents that, the node continues as a gateway under its
// next raft ID, which is not saved until the cluster has accepted it.
func (n *Node) openReplicas() error {
	state := n.cfg.repair
	store := raftstore.Config{Dir: n.cfg.DataDir, FS: n.cfg.FS, RaftID: n.id.RaftID, FormatCheck: repair.FormatCheck}
	n.cfg.storeBudget(&store, n.id.Shards)
	seeds, _ := state.Peers()
	waits, err := state.OpenReplicas(n.ctx, store, func() error { return n.join(n.id) })
	if state.Pending().New != 0 {
		n.cfg.Join = slices.Compact(slices.Sorted(slices.Values(slices.Concat(n.cfg.Join, seeds))))
	}
	if waits {
		n.id.RaftID, n.id.Joined = state.Pending().New, true
		n.peers.SetRaftID(n.id.RaftID)
	}
	return err
}

// repairable marks a fatal error for NeedsRepair if the next start will not meet it again.
func (n *Node) repairable(err error) error {
	if NeedsRepair(err) {
		return err
	}
	return n.cfg.repair.MarkFatal(err, n.id.RaftID)
}

// replacedID returns the raft ID of the damaged store that this gateway has yet to set aside, or 0.
func (n *Node) replacedID() uint64 { return n.cfg.repair.Replaces(n.id.RaftID) }

// keyVersion returns a text that changes at each stage of a key rotation.
func (c *Config) keyVersion() string {
	if c.ring == nil {
		return ""
	}
	ring := c.ring.Now()
	return fmt.Sprint(len(ring.Keys), c.ring.Authority())
}

// noteReplaced starts a repair if err says that another data directory took this one's place, as when a node boots
// once without its volume. The cluster accepts the repair only while that other node is down.
func (n *Node) noteReplaced(err error) {
	if n.cfg.Rejoin && errors.Is(err, members.ErrReplaced) && n.core.Load() != nil {
		n.cfg.repair.Found(errors.New("the data directory is outdated, because the node has since run with another one"))
	}
}

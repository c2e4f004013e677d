package node

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/problem"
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
	disk := files.FS{FS: c.FS}
	if member, _ := disk.Exists(filepath.Join(c.DataDir, "state")); !member || c.DataDir == "" || c.AcceptNewKey {
		return nil
	}
	lock, err := lockDir(disk, c.DataDir)
	if err != nil {
		return nil
	}
	defer lock.Close()
	restored, _ := repair.Mirror(disk, c.DataDir)
	if c.ClusterKey != nil && repair.SetAsideKey(disk, c.DataDir) {
		restored = append(restored, secretFile)
	}
	return restored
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
	seeds, hasPeers := state.Peers()
	if !hasPeers && !state.Pending().Swapped {
		return n.openAlone()
	}
	defer func() {
		if state.Pending().New != 0 {
			n.cfg.Join = slices.Compact(slices.Sorted(slices.Values(slices.Concat(n.cfg.Join, seeds))))
		}
	}()
	if p := state.Pending(); !state.Damaged() || !p.Failed && !p.Swapped {
		err := n.join(n.id)
		if err == nil || !n.failedToRead(err) {
			return err
		}
	}
	n.id.RaftID, n.id.Joined = state.Pending().New, true
	n.peers.SetRaftID(n.id.RaftID)
	n.cfg.Logger.Error("this node's replicas stay closed until they are repaired", "layer", "L5", "damage", state.Pending().Reason,
		"hint", "if the other nodes cannot regain a quorum, "+problem.RestoreNode)
	return state.SetFailed(false)
}

// openAlone opens the store of a node without peers. It rescues the data at most once.
func (n *Node) openAlone() error {
	state := n.cfg.repair
	store := raftstore.Config{Dir: n.cfg.DataDir, FS: n.cfg.FS, RaftID: n.id.RaftID}
	n.cfg.storeBudget(&store, n.id.Shards)
	for {
		known := state.Damaged()
		if err := state.Rescue(n.ctx, store); err != nil {
			return err
		}
		err := n.join(n.id)
		if err == nil || !n.failedToRead(err) {
			return err
		}
		if remedy := state.PermitRescue(); remedy != nil {
			return &unrescuedError{err, remedy}
		}
		if known {
			return err
		}
	}
}

// failedToRead is causedByDamage for an error from opening the replicas, which reads files of every kind.
func (n *Node) failedToRead(err error) bool {
	if raftstore.IsMediaError(err) {
		n.cfg.repair.Found(err)
	}
	return n.causedByDamage(err)
}

// causedByDamage records the damage that err reports, and returns whether a repair can remove err. Once a store is
// known to be damaged, its failures take many forms.
func (n *Node) causedByDamage(err error) bool {
	if OutOfSpace(err) || errors.Is(err, raftstore.ErrDiverged) {
		return false
	}
	if errors.Is(err, raftstore.ErrCorrupt) {
		n.cfg.repair.Found(err)
	}
	return n.cfg.repair.Damaged()
}

// repairable marks a fatal error for NeedsRepair if the next start will not meet it again.
func (n *Node) repairable(err error) error {
	state := n.cfg.repair
	if NeedsRepair(err) || !n.causedByDamage(err) {
		return err
	}
	if _, hasPeers := state.Peers(); !hasPeers {
		if remedy := cmp.Or(state.PermitRescue(), state.Permit()); remedy != nil {
			return fmt.Errorf("the node's data is damaged; %v: %w", remedy, err)
		}
		return fmt.Errorf("%w: %w", repair.ErrRescue, err)
	}
	if state.Pending().Old != n.id.RaftID || state.SetFailed(true) != nil {
		return err
	}
	return fmt.Errorf("%w: %w", repair.ErrRestart, err)
}

// replacedID returns the raft ID of the damaged store that this gateway has yet to set aside, or 0.
func (n *Node) replacedID() uint64 {
	if p := n.cfg.repair.Pending(); p.New == n.id.RaftID && n.cfg.repair.Damaged() {
		return p.Old
	}
	return 0
}

// keyVersion returns a text that changes at each stage of a key rotation.
func (c *Config) keyVersion() string {
	if c.ring == nil {
		return ""
	}
	ring := c.ring.Now()
	return fmt.Sprint(len(ring.Keys), c.ring.Authority())
}

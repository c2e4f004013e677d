package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// This file decides what damage means for a node that starts or fails.

// FormatCheck tells a store's newer ledger format from damage.
var FormatCheck = raftstore.FormatCheck{Checkpoint: ledger.CheckCheckpointFormat, Command: ledger.CheckCommandFormat}

// RestoreFiles restores a member's identity and keys from their spare copies, and returns the names of the restored files.
// hasKey says that the configuration supplies the cluster key. Later steps of the start report every error that matters.
func RestoreFiles(disk files.FS, dir string, hasKey bool) []string {
	if member, _ := disk.Exists(filepath.Join(dir, "state")); !member {
		return nil
	}
	lock, err := files.LockDir(disk, dir)
	if err != nil {
		return nil
	}
	defer lock.Close()
	restored, _ := Mirror(disk, dir)
	if hasKey && SetAsideKey(disk, dir) {
		restored = append(restored, security.KeyFile)
	}
	return restored
}

// OpenReplicas calls open unless the store is known to be unusable. It returns waits if the replicas stay closed; the node
// must then continue as a gateway under the raft ID Pending().New.
func (s *State) OpenReplicas(ctx context.Context, store raftstore.Config, open func() error) (waits bool, _ error) {
	if _, hasPeers := s.Peers(); !hasPeers && !s.Pending().Swapped {
		return false, s.openAlone(ctx, store, open)
	}
	if p := s.Pending(); !s.Damaged() || !p.Failed && !p.Swapped {
		err := open()
		if err == nil || !s.failedToRead(err) {
			return false, err
		}
	}
	s.log.Error("this node's replicas stay closed until they are repaired", "layer", "L5", "damage", s.Pending().Reason,
		"hint", "if the other nodes cannot regain a quorum, "+problem.RestoreNode)
	return true, s.SetFailed(false)
}

// openAlone opens the store of a node without peers. It rescues the data at most once.
func (s *State) openAlone(ctx context.Context, store raftstore.Config, open func() error) error {
	for {
		known := s.Damaged()
		if err := s.Rescue(ctx, store); err != nil {
			return err
		}
		err := open()
		if err == nil || !s.failedToRead(err) {
			return err
		}
		if remedy := s.PermitRescue(); remedy != nil {
			return &UnrescuedError{err, remedy}
		}
		if known {
			return err
		}
	}
}

// UnrescuedError is damage that keeps a node without peers from starting.
type UnrescuedError struct {
	error
	Remedy error
}

func (e *UnrescuedError) Unwrap() error { return e.error }

// failedToRead is causedByDamage for an error from opening the replicas, which reads files of every kind.
func (s *State) failedToRead(err error) bool {
	if raftstore.IsMediaError(err) {
		s.Found(err)
	}
	return s.causedByDamage(err)
}

// causedByDamage records the damage that err reports, and returns whether a repair can remove err. Once a store is
// known to be damaged, its failures take many forms.
func (s *State) causedByDamage(err error) bool {
	if OutOfSpace(err) || errors.Is(err, raftstore.ErrDiverged) || errors.Is(err, ledger.ErrNewerFormat) {
		return false
	}
	if errors.Is(err, raftstore.ErrCorrupt) {
		s.Found(err)
	}
	return s.Damaged()
}

// OutOfSpace reports whether err was caused by a full disk.
func OutOfSpace(err error) bool {
	return err != nil && (errors.Is(err, syscall.ENOSPC) || strings.Contains(err.Error(), syscall.ENOSPC.Error())) // Pebble reports fatal errors as text
}

// MarkFatal wraps the fatal error of the node with a raft ID in ErrRestart or ErrRescue, if the next start will not meet
// it again.
func (s *State) MarkFatal(err error, raftID uint64) error {
	if !s.causedByDamage(err) {
		return err
	}
	if _, hasPeers := s.Peers(); !hasPeers {
		if remedy := cmp.Or(s.PermitRescue(), s.Permit()); remedy != nil {
			return fmt.Errorf("the node's data is damaged; %v: %w", remedy, err)
		}
		return fmt.Errorf("%w: %w", ErrRescue, err)
	}
	if s.Pending().Old != raftID || s.SetFailed(true) != nil {
		return err
	}
	return fmt.Errorf("%w: %w", ErrRestart, err)
}

// Replaces returns the raft ID of the damaged store that the gateway with raftID has yet to set aside, or 0.
func (s *State) Replaces(raftID uint64) uint64 {
	if p := s.Pending(); p.New == raftID && s.Damaged() {
		return p.Old
	}
	return 0
}

package agents

import (
	"math"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/files"
)

// saveLoop saves the local leases periodically and on shutdown.
func (n *Agents) saveLoop() {
	n.loadLeasesOnce()
	t := n.Ticker(lease.SaveInterval)
	defer t.Stop()
	noted := uint64(1) // forces a rewrite of the previous process's file
	for {
		select {
		case <-t.C:
			if list, sum := unpinnedLeases(n.Router, n.Holds); sum != noted {
				noted = sum
				n.saveLeases(list)
			}
		case <-n.Ctx.Done():
			list, _ := n.Holds.HeldSince(n.NowMillis(), math.MaxInt, nil)
			n.saveLeases(lease.SavedLeases{Tasks: list, Stopped: true})
			return
		}
	}
}

func (n *Agents) saveLeases(x lease.SavedLeases) {
	if err := (files.FS{FS: n.Cfg.FS}).WriteJSON(filepath.Join(n.Cfg.DataDir, lease.SavedLeasesFile), x); err != nil {
		n.Cfg.Logger.Warn("failed to save leases; their tasks may be reassigned after a restart", "layer", "L5", "error", err)
	}
}

// loadLeasesOnce loads the saved leases on its first call. Call it before reporting leases to a leader or
// comparing them with an agent's list.
func (n *Agents) loadLeasesOnce() { n.Holds.Noted.Do(n.readHeldNotes) }

func (n *Agents) readHeldNotes() {
	var x *lease.SavedLeases
	if err := (files.FS{FS: n.Cfg.FS}).ReadJSON(filepath.Join(n.Cfg.DataDir, lease.SavedLeasesFile), &x); err != nil {
		n.Dispatcher.Crashed.Store(true)
		n.Cfg.Logger.Warn("failed to read saved leases; their tasks may be reassigned", "layer", "L5", "error", err)
		return
	}
	if x == nil { // a new data directory
		x = &lease.SavedLeases{Stopped: true}
	}
	n.Dispatcher.Crashed.Store(!x.Stopped)
	if x.Stopped { // from now on, the file shows a crash
		n.saveLeases(lease.SavedLeases{Tasks: x.Tasks})
	}
	now := n.NowMillis()
	byShard := map[uint32][]lease.RenewRequest{}
	for _, t := range x.Tasks {
		n.Holds.Add(t.ID, t.Agent, "", t.Epoch, t.LeaseMillis, now)
		byShard[t.ID.Shard()] = append(byShard[t.ID.Shard()], lease.RenewRequest{ID: t.ID, Agent: t.Agent, Epoch: t.Epoch, Verb: "renew"})
	}
	for shard, list := range byShard {
		n.Background(func() { n.validateSavedLeases(shard, list) })
	}
}

// validateSavedLeases validates saved leases with the shard leader and drops the stale ones.
func (n *Agents) validateSavedLeases(shard uint32, list []lease.RenewRequest) {
	for part := range slices.Chunk(list, lease.MaxRenewals) {
		for n.Ctx.Err() == nil {
			ctx, cancel := n.WithPeerTimeout(n.Ctx, renewalsTimeout)
			answers := n.claims(ctx, shard, part)
			cancel()
			if answers != nil || !n.Pause(n.Ctx, nil) {
				break
			}
		}
	}
}

// unpinnedLeases returns the long-running leases that no pin in a local replica protects, and their checksum.
func unpinnedLeases(r *route.Router, holds *lease.Holdings) (lease.SavedLeases, uint64) {
	before := r.NowMillis() - lease.SaveInterval.Milliseconds()
	all, _ := holds.HeldSince(before, lease.MaxSaved, nil)
	pinned := map[ledger.TaskID]uint64{}
	for _, x := range all {
		if m := r.TaskShard(x.ID.Shard()); m != nil {
			m.View(func(t *task.Tasks) {
				if t.Pinned(x.ID, x.Epoch) {
					pinned[x.ID] = x.Epoch
				}
			})
		}
	}
	list, sum := holds.HeldSince(before, lease.MaxSaved, pinned)
	return lease.SavedLeases{Tasks: list}, sum
}

package repair

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// A node without peers builds a new store from the readable data in rescue/, and then exchanges the two; see
// rescue_install.go. Apart from corrected bits, the old store is unchanged until the new one is durable and has been
// replayed once.

const (
	rescueSlackBytes = 16 << 20  // free space that a rescue needs beyond a copy of state/
	rescueRetryDelay = time.Hour // after a failed rescue, a running node does not restart for another
	closedFile       = "closed.json"
)

// ErrRescue is the fatal error of a node that rescues its data when it is opened again.
var ErrRescue = errors.New("the node's data is damaged; it rescues the intact data when it starts again")

// closedAt records where the shards' logs ended when the node was closed in order.
type closedAt struct {
	Incarnation uint64            `json:"incarnation"`
	Commits     map[uint32]uint64 `json:"commit_indexes"`
}

// Closed records an orderly stop, which lets a rescue prove that a damaged log has cost nothing.
func (s *State) Closed(shards []raftstore.ShardStatus) {
	if !s.SelfRescue {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at := closedAt{s.id.Incarnation, map[uint32]uint64{}}
	for _, x := range shards {
		at.Commits[x.Shard] = x.Commit
	}
	_ = s.saveLocked(closedFile, at) // without it, a rescue assumes a loss
}

// PermitRescue returns nil if the node may rescue its data. Otherwise the error's text is the operator's remedy.
func (s *State) PermitRescue() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.permitRescueLocked()
}

func (s *State) permitRescueLocked() error {
	switch {
	case s.hasPeersLocked():
		return errors.New(problem.RestoreNode)
	case !s.SelfRescue:
		return errors.New(problem.RescueNode)
	case time.Since(s.rescueFailed) < rescueRetryDelay:
		return s.rescueError
	case s.exhausted():
		return s.errExhausted()
	}
	usage, err := s.disk().GetDiskUsage(s.dir)
	if err != nil {
		return nil // the file system does not tell
	}
	missing := s.size("state") + rescueSlackBytes - s.size(raftstore.SetAsideDir) - int64(usage.AvailBytes)
	if missing > 0 {
		return fmt.Errorf("free %d MiB on the disk of %s, so that the node can rescue its data", missing>>20+1, s.dir)
	}
	return nil
}

// size returns the bytes in a subdirectory of the data directory.
func (s *State) size(name string) (bytes int64) {
	_ = s.fs.Walk(filepath.Join(s.dir, name), func(_ string, size int64) { bytes += size }) // an estimate suffices
	return bytes
}

// Rescue replaces the closed, damaged store that cfg describes, if [State.PermitRescue] allows it and the attempt
// succeeds. An error means that neither store may be opened.
func (s *State) Rescue(ctx context.Context, cfg raftstore.Config) error {
	if !s.Damaged() || s.PermitRescue() != nil {
		return nil
	}
	reason := s.Pending().Reason
	s.log.Warn("rescuing this node's intact data", "layer", "L5", "damage", reason)
	err := contain.Call(s.log, "rescue", func() error { return s.stageRescue(ctx, cfg, reason) })
	if errors.Is(err, ledger.ErrNewerFormat) { // the newer build can still rescue it
		return err
	}
	if err != nil {
		s.log.Error("the rescue failed", "layer", "L5", "error", err)
		s.mu.Lock()
		s.rescueFailed = time.Now()
		s.rescueError = fmt.Errorf("the node cannot rescue its data (%v): %s", err, problem.RestoreNode)
		_ = s.saveLocked(historyFile, append(s.recent(), event{At: s.now(), Reason: reason})) // rescueFailed prevents a loop too
		s.mu.Unlock()
	}
	return s.FinishRescue()
}

func (s *State) stageRescue(ctx context.Context, cfg raftstore.Config, reason string) error {
	old, err := raftstore.OpenRescue(ctx, cfg)
	if err != nil {
		return err
	}
	defer old.Close()
	report := RescueReport{At: s.now(), Damage: reason}
	marks, inDoubt, err := s.patchCopies(ctx, old.Copies, &report)
	if err != nil {
		return err
	}
	unused, err := old.UnusedJournalFiles()
	if err != nil {
		return err
	}
	if err := errors.Join(s.deleteSetAside(), s.fs.MkdirAll(s.staged(""))); err != nil {
		return err
	}
	cfg.Dir = s.staged(stagedStore)
	err = old.Write(cfg.Dir, func(shard uint32) ([]raftstore.KV, bool) {
		if shard == ledger.ControlShard {
			return nil, old.Copies[shard].LostEntries
		}
		return marks, inDoubt // on every task shard, because a key may have changed its shard
	})
	if err != nil {
		return err
	}
	if err := replayRescued(cfg, &report); err != nil {
		return err
	}
	return s.commitRescue(&report, unused)
}

// patchCopies makes the copies consistent and adds their losses to report. It returns the rows that mark the lost
// idempotency keys, and whether effects are in doubt.
func (s *State) patchCopies(ctx context.Context, copies []*raftstore.ShardCopy, report *RescueReport) (rows []raftstore.KV, inDoubt bool, err error) {
	closed := load[closedAt](s, closedFile)
	var marks [][16]byte
	lostSubmissions := false
	for i, c := range copies {
		shard := uint32(i)
		if commit, known := closed.Commits[shard]; known && closed.Incarnation+1 == s.id.Incarnation {
			c.LostEntries = c.Last < commit
		}
		switch {
		case shard == ledger.ControlShard && c.LostRows: // without a rule or a budget, the node would allow too much
			return nil, false, errors.New("tokens, rules or budgets are lost")
		case c.LostEntries && c.Meta() == nil:
			return nil, false, fmt.Errorf("shard %d has neither a whole log nor a checkpoint", shard)
		case !c.LostEntries && !c.LostRows && !c.LostJournal:
			continue
		}
		p, err := Patch(ctx, s.fs, shard, c)
		if err != nil {
			return nil, false, fmt.Errorf("shard %d: %w", shard, err)
		}
		report.Losses = append(report.Losses, p.Loss)
		marks = append(marks, p.Marks...)
		lostSubmissions = lostSubmissions || c.LostEntries && shard != ledger.ControlShard
		inDoubt = inDoubt || c.LostRows && !c.OnlyPayloads
	}
	return task.LostKeyRows(marks, lostSubmissions), inDoubt || lostSubmissions, nil
}

// replayRescued proves that the node can start from the new store and is its cluster's only member. It sets
// report.LostAfter.
func replayRescued(cfg raftstore.Config, report *RescueReport) error {
	store, err := raftstore.OpenSurvivor(cfg)
	if err != nil {
		return err
	}
	defer store.Close()
	for _, shard := range store.Shards() {
		millis, err := replayShard(store, shard, cfg.RaftID)
		if err != nil {
			return err
		}
		for _, loss := range report.Losses {
			if loss.Shard == shard && loss.LostEntries {
				report.LostAfter = append(report.LostAfter, ShardTime{shard, time.UnixMilli(millis).UTC()})
			}
		}
	}
	return nil
}

// replayShard returns the time of the shard's last entry.
func replayShard(store *raftstore.Survivor, shard uint32, self uint64) (millis int64, err error) {
	var state *control.Control
	var tasks *task.Tasks
	err = store.Replay(shard, func(rows raftstore.Reader, meta []byte) error {
		if shard == ledger.ControlShard {
			state = control.NewControl(rows, func([]byte) {})
			return state.Restore(meta)
		}
		tasks = task.NewTasks(shard, rows, func([]byte) {})
		tasks.SetCacheBytes(1) // the backlog may not fit in memory
		return tasks.Restore(meta)
	}, func(e raftstore.Entry) {
		at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
		for _, command := range e.Commands {
			if state != nil {
				state.Apply(at, command, nil)
			} else {
				tasks.Apply(at, command, nil)
			}
		}
	})
	switch {
	case err != nil:
		return 0, err
	case state == nil:
		return tasks.NowMillis(), nil
	case slices.ContainsFunc(state.Nodes(), func(x ledger.Node) bool { return x.RaftID != self }):
		return 0, raftstore.ErrHasPeers
	}
	return state.NowMillis(), nil
}

package restore

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// survivors holds the open data directories that a restore reads.
type survivors struct {
	raftstore.SurvivorSet
	dirs   []string
	nodes  map[string]string // node IDs by directory
	locks  []io.Closer
	copies []*raftstore.ShardCopy // by shard; nil if lost
	term   uint64                 // highest raft term of any shard
}

func (s *survivors) close() {
	_ = s.Close() // nothing was written
	for _, lock := range s.locks {
		lock.Close()
	}
}

// survivorDirs returns the distinct directories of Survivor and Survivors.
func (c *RestoreConfig) survivorDirs() (dirs []string) {
	for _, dir := range append([]string{c.Survivor}, c.Survivors...) {
		if dir != "" && !slices.Contains(dirs, filepath.Clean(dir)) {
			dirs = append(dirs, filepath.Clean(dir))
		}
	}
	return dirs
}

// openSurvivors opens the directories and chooses a copy of each shard.
func (r *restore) openSurvivors(ctx context.Context) error {
	s, out := r.survivor, new(RestoredSurvivor)
	r.out.Survivor = out
	for i, dir := range s.dirs {
		id, err := loadSurvivorIdentity(dir)
		switch {
		case err != nil:
			return err
		case id.ClusterID.IsZero():
			return fmt.Errorf("%s belongs to a node that never joined a cluster", dir)
		case i > 0 && id.ClusterID != r.from:
			return fmt.Errorf("%s and %s belong to different clusters: pass the directories of one cluster", s.dirs[0], dir)
		}
		lock, err := files.LockDir(files.FS{}, dir)
		if err != nil {
			return err
		}
		s.locks = append(s.locks, lock)
		damage := s.Add(raftstore.Config{Dir: dir, RaftID: id.RaftID, FormatCheck: repair.FormatCheck})
		if errors.Is(damage, ledger.ErrNewerFormat) {
			return fmt.Errorf("%s: %w", dir, damage)
		}
		if damage != nil {
			r.warn(fmt.Sprintf("%s is damaged: %v", dir, damage))
		}
		r.from, r.name, r.count = id.ClusterID, id.Cluster, id.Shards
		s.nodes[dir] = id.NodeID
		out.NodeID = cmp.Or(out.NodeID, id.NodeID)
		out.NodeIDs = append(out.NodeIDs, id.NodeID)
		for _, v := range id.Voters {
			out.Lost = append(out.Lost, v.NodeID)
		}
	}
	slices.Sort(out.Lost)
	out.Lost = slices.DeleteFunc(slices.Compact(out.Lost), func(id string) bool { return slices.Contains(out.NodeIDs, id) })
	r.what = "survivor " + strings.Join(out.NodeIDs, ", ")
	if err := r.chooseCopies(ctx); err != nil {
		return err
	}
	if err := r.checkLosses(); err != nil {
		return errors.New(strings.Join(append([]string{err.Error()}, r.out.Warnings...), "\n"))
	}
	return nil
}

// loadSurvivorIdentity reads a directory's identity or its spare copy.
func loadSurvivorIdentity(dir string) (bootstrap.Identity, error) {
	id, err := bootstrap.Load(files.FS{}, dir)
	if err != nil {
		if spare, err := bootstrap.Load(files.FS{}, repair.SpareDir(dir)); err == nil {
			return spare, nil
		}
	}
	return id, err
}

func (r *restore) chooseCopies(ctx context.Context) error {
	s := r.survivor
	for shard := uint32(0); shard < r.count; shard++ { // the control shard may raise the count
		s.copies = append(s.copies, nil)
		c, err := s.Best(ctx, shard)
		if errors.Is(err, raftstore.ErrNoCopy) {
			r.out.Survivor.Shards = append(r.out.Survivor.Shards, shard)
			r.warn(fmt.Sprintf("shard %d: %v", shard, err))
			continue
		}
		if err != nil {
			return err
		}
		s.copies[shard] = c
		s.term = max(s.term, c.Term)
		for _, damage := range c.Damage {
			r.warn(fmt.Sprintf("a copy of shard %d is damaged: %v", shard, damage))
		}
		err = r.repairCopy(ctx, shard, c)
		if err == nil && shard == spec.ControlShard {
			err = r.loadControl(ctx)
			if err != nil {
				err = cmp.Or(r.checkLosses(), err) // damage explains the failure, and has a remedy
			}
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", shard, err)
		}
	}
	return nil
}

// checkLosses returns an error for each kind of loss that the caller has not accepted.
func (r *restore) checkLosses() (err error) {
	out := r.out.Survivor
	sources := r.survivor.dirs[0] + " has"
	if len(r.survivor.dirs) > 1 {
		sources = "the survivors have"
	}
	if slices.Contains(out.Shards, spec.ControlShard) {
		return fmt.Errorf("%s no usable replica of the control shard: add another node's directory, or restore a backup", sources)
	}
	if len(out.Shards) > 0 && !r.cfg.AcceptLost {
		names := make([]string, len(out.Shards))
		for i, shard := range out.Shards {
			names[i] = health.ShardName(shard)
		}
		err = fmt.Errorf("%s no replica of shard %s (of %d), so all their tasks, keys and audit records would be lost: add another node's directory with --from-survivor, or accept the loss with --accept-lost-shards",
			sources, strings.Join(names, ", "), r.count)
	}
	if len(out.Damaged) > 0 && !r.cfg.SkipDamaged {
		err = errors.Join(err, fmt.Errorf("%s damaged data: add another node's directory with --from-survivor, or accept the loss with --skip-damaged", sources))
	}
	return err
}

// fromSurvivors seeds every shard. A lost shard starts empty.
func (r *restore) fromSurvivors(ctx context.Context, s *raftstore.Seed, report bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for shard := range r.count {
		sh, out := raftstore.SeedShard{Commands: r.commands}, RestoredShard{Lost: true}
		highest := r.survivor.term
		if c := r.survivor.copies[shard]; c != nil {
			sh, highest = c.Seed(ctx, r.commands), c.Term
			out = RestoredShard{Commit: c.Commit, Uncertain: c.Last - c.Commit, MayHaveLed: c.LastLed, From: r.survivor.nodes[c.Dir]}
		}
		sh.FirstTerm = func(own uint64) uint64 { return r.firstTerm(max(own, highest)) }
		head := ledger.NewChain(shard)
		sh.Journal = repair.VerifiedJournal(shard, &head, func(*ledger.Record) {})
		info, err := s.Add(sh)
		if err != nil {
			return err
		}
		if report {
			out.Shard, out.Index, out.EpochFloor = shard, info.Last, epochFloor(info.NewTerm)
			out.Records, out.LedgerHead = head.Seq, hex.EncodeToString(head.Hash[:])
			r.out.Shards = append(r.out.Shards, out)
		}
	}
	return nil
}

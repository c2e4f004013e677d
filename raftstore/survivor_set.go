package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// SurvivorSet recovers shards from several stopped stores of one cluster, any of which may be damaged.
//
// A shard consists of a checkpoint and the log after it. Every checkpoint is a committed prefix of the one history,
// so any store's log that contains the checkpoint's last entry continues it. The empty state is such a checkpoint
// too. The set therefore pairs each checkpoint with each log, and ranks the pairs as raft ranks candidates.
type SurvivorSet struct{ stores []*Survivor }

// ErrNoCopy means that no survivor has a usable copy of a shard.
var ErrNoCopy = errors.New("no usable copy")

// Add opens a directory like [OpenSurvivor], but keeps the readable parts of a damaged one. It returns the damage,
// or the error of Config.FormatCheck.
func (set *SurvivorSet) Add(cfg Config) (damage error) {
	s := openSurvivor(cfg)
	set.stores = append(set.stores, s)
	if err := s.d.checkFormat(); err != nil {
		return err
	}
	return errors.Join(s.stateDamage, s.logDamage)
}

// Close closes all directories.
func (set *SurvivorSet) Close() (err error) {
	for _, s := range set.stores {
		err = errors.Join(err, s.Close())
	}
	return err
}

// Best returns the most up-to-date readable copy of a shard. It reads that copy completely.
func (set *SurvivorSet) Best(ctx context.Context, shard uint32) (*ShardCopy, error) {
	found := set.survey(shard)
	pairs := found.pairs(shard)
	for len(pairs) > 0 {
		equal := 1
		for equal < len(pairs) && pairs[equal].end() == pairs[0].end() {
			equal++
		}
		for _, read := range []func(*ShardCopy, context.Context) error{(*ShardCopy).verify, (*ShardCopy).skipDamage, (*ShardCopy).skipJournal} {
			for _, c := range pairs[:equal] {
				err := read(c, ctx)
				if err == nil {
					found.describe(c)
					return c, nil
				}
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				found.note(c.state.store, err)
			}
		}
		pairs = pairs[equal:]
	}
	return nil, errors.Join(append([]error{ErrNoCopy}, found.damage...)...)
}

// survivorState is a store's checkpoint, or the empty state if store is nil.
type survivorState struct {
	store *Survivor
	checkpoint
}

// survivorLog is a store's log of one shard.
type survivorLog struct {
	store *Survivor
	*shardLog
	end logEnd
}

// termAt returns the term of an entry, or 0 if the log does not know it.
func (l *survivorLog) termAt(index uint64) uint64 {
	if index == l.truncated {
		return l.truncatedTerm
	}
	if index < l.truncated || index > l.last {
		return 0
	}
	return l.storedTerm(index)
}

// shardParts holds what all survivors have of one shard.
type shardParts struct {
	states   []survivorState
	logs     []*survivorLog
	wholeLog bool // some log is known to be complete
	damage   []error
}

func (p *shardParts) note(s *Survivor, err error) {
	if err == nil {
		return
	}
	err = fmt.Errorf("%s: %w", s.d.cfg.Dir, readError(err))
	if !slices.ContainsFunc(p.damage, func(old error) bool { return old.Error() == err.Error() }) {
		p.damage = append(p.damage, err)
	}
}

func (set *SurvivorSet) survey(shard uint32) *shardParts {
	p := new(shardParts)
	for _, s := range set.stores {
		if s.logDamage == nil && !slices.Contains(s.d.present, shard) {
			continue
		}
		if s.d.state != nil {
			p.note(s, containPanic(func() error { return p.addState(s, shard) }))
		}
		if s.gap != nil {
			p.addFragments(s, shard)
		} else if s.d.logDB != nil {
			p.note(s, p.addLog(s, shard))
		}
	}
	p.states = append(p.states, survivorState{checkpoint: checkpoint{index: bootIndex, term: bootTerm}})
	return p
}

func (p *shardParts) addState(s *Survivor, shard uint32) error {
	c, found, err := s.d.state.checkpoint(shard)
	if found && c.index > bootIndex {
		p.states = append(p.states, survivorState{s, c})
	}
	return err
}

func (p *shardParts) addLog(s *Survivor, shard uint32) error {
	opened, err := openShardLog(s.d.logDB, shard, s.d.marks)
	if opened == nil {
		return err
	}
	l := &survivorLog{store: s, shardLog: opened}
	l.end = logEnd{l.termAt(l.last), l.last}
	p.logs = append(p.logs, l)
	if err != nil || s.logDamage != nil {
		return err
	}
	err = s.d.marks.check(shard, mark{l.hard.GetTerm(), l.hard.GetVote(), l.last})
	p.wholeLog = p.wholeLog || err == nil
	return err
}

// pairs returns each checkpoint with the best log that continues it, most up-to-date first.
func (p *shardParts) pairs(shard uint32) (pairs []*ShardCopy) {
	for _, state := range p.states {
		c := &ShardCopy{shard: shard, state: state}
		for _, l := range p.logs {
			better := l.end.compare(c.end())
			if l.termAt(state.index) == state.term && (better > 0 || better == 0 && l.store == state.store) {
				c.log = l
			}
		}
		if c.end().index > bootIndex { // otherwise the replica was still waiting for its first snapshot
			pairs = append(pairs, c)
		}
	}
	slices.SortStableFunc(pairs, func(a, b *ShardCopy) int { return b.end().compare(a.end()) })
	return pairs
}

// describe sets the exported fields of the chosen copy.
func (p *shardParts) describe(c *ShardCopy) {
	c.Last, c.Commit, c.Term, c.Damage = c.end().index, c.state.index, c.state.term, p.damage
	source := c.state.store
	if l := c.log; l != nil {
		source = l.store
		c.Commit = max(c.Commit, min(l.hard.GetCommit(), l.last))
		c.LastLed = l.hard.GetVote() == source.d.cfg.RaftID
	}
	c.Dir = source.d.cfg.Dir
	c.LostEntries = !p.wholeLog
	for _, l := range p.logs {
		c.Term = max(c.Term, l.hard.GetTerm())
		c.LostEntries = c.LostEntries || l.end.compare(c.end()) > 0
	}
	for _, state := range p.states {
		c.LostEntries = c.LostEntries || state.index > c.Last
	}
}

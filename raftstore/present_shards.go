package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// presentVersion is the format version of the list of local replicas. The log records which
// replicas a directory holds. Bootstrap stores the shard count under the key 'n'. After the first
// Create or Drop, the key 'p' lists the shards: version u8, then a u32 per shard.
const presentVersion = 1

var presentKey = []byte{'p'}

// readPresent returns the directory's shards. known is false if it never had any.
func (d *disk) readPresent() (ids []uint32, known bool, err error) {
	if v, found := d.logDB.Get(presentKey); found {
		if len(v) == 0 || v[0] != presentVersion {
			return nil, false, fmt.Errorf("list of shards has an unknown version")
		}
		for v = v[1:]; len(v) >= 4; v = v[4:] {
			ids = append(ids, binary.LittleEndian.Uint32(v))
		}
		if len(v) != 0 || !slices.IsSorted(ids) {
			return nil, false, fmt.Errorf("list of shards: %w", ErrCorrupt)
		}
		return ids, true, nil
	}
	n, found := d.logDB.Get(shardCountKey)
	if !found {
		return nil, false, nil
	}
	if len(n) != 4 {
		return nil, false, fmt.Errorf("shard count: %w", ErrCorrupt)
	}
	return firstShards(binary.LittleEndian.Uint32(n)), true, nil
}

func firstShards(n uint32) []uint32 {
	ids := make([]uint32, n)
	for i := range ids {
		ids[i] = uint32(i)
	}
	return ids
}

func presentValue(ids []uint32) []byte {
	v := []byte{presentVersion}
	for _, id := range ids {
		v = binary.LittleEndian.AppendUint32(v, id)
	}
	return v
}

// create initializes an empty replica and clears any leftovers of a dropped one. The log is written
// last and is the commit point.
func (d *disk) create(id uint32, founders []uint64, added bool) error {
	if err := d.clearState(id); err != nil {
		return err
	}
	tomb, found, err := readU64s(d.logDB, logKey(id, 'd'), 3)
	if err != nil {
		return err
	}
	term, vote := uint64(bootTerm), uint64(0)
	if found {
		term, vote = max(term, tomb[0]), tomb[1]
	} else if !added && slices.Contains(founders, d.cfg.RaftID) {
		return fmt.Errorf("this node was an initial voter of the shard, but its replica is missing and its earlier votes are unknown: %w", ErrCorrupt)
	}
	c := checkpoint{index: bootIndex, term: bootTerm, conf: &pb.ConfState{Voters: founders}}
	if err := d.state.write(fmt.Sprintf("create-%d", id), []*stateWrite{{shard: id, c: c}}, nil); err != nil {
		return err
	}
	present := append(slices.Clone(d.present), id)
	slices.Sort(present)
	var b wal.Batch
	b.Cut(id, 0)
	b.Set(logKey(id, 'h'), u64s(term, vote, bootIndex))
	b.Set(logKey(id, 't'), u64s(bootIndex, bootTerm))
	b.Set(presentKey, presentValue(present))
	if err := d.logDB.Apply(&b); err != nil {
		return err
	}
	d.present, d.known = present, true
	return errors.Join(d.marks.raise(id, mark{term, vote, bootIndex}), d.marks.flush())
}

// dropReplica deletes a replica. The same write stores a tombstone with its term, vote and last index.
func (d *disk) dropReplica(l *shardLog) error {
	present := slices.DeleteFunc(slices.Clone(d.present), func(id uint32) bool { return id == l.shard })
	if err := d.marks.forget(l.shard); err != nil {
		return err
	}
	var b wal.Batch
	b.Cut(l.shard, 0)
	for _, kind := range []byte("hstqa") {
		b.Delete(logKey(l.shard, kind))
	}
	b.Set(logKey(l.shard, 'd'), u64s(l.hard.GetTerm(), l.hard.GetVote(), max(l.last, l.silentUntil)))
	b.Set(presentKey, presentValue(present))
	return d.purges.after(l.shard, 0, nil, func() error { // later erasures do not reach this node
		if err := d.logDB.Apply(&b); err != nil {
			return err
		}
		d.present = present
		return d.clearState(l.shard)
	})
}

// clearState deletes an absent shard's state and moves its journal to removed/.
func (d *disk) clearState(id uint32) error {
	err := d.state.remove(id)
	if err != nil {
		return err
	}
	all, err := listSegments(d.fs, d.path("journal"), id)
	if err != nil || len(all) == 0 {
		return err
	}
	dir := d.path("removed")
	if err := d.fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, s := range all {
		if err := d.moveAway(s.path, dir); err != nil {
			return err
		}
	}
	return errors.Join(syncDir(d.fs, dir), syncDir(d.fs, d.path("journal")), syncDir(d.fs, d.cfg.Dir))
}

// moveAway moves a file into dir under an unused name, since a shard can be dropped more than once.
func (d *disk) moveAway(from, dir string) error {
	for n := 0; ; n++ {
		to := d.fs.PathJoin(dir, fmt.Sprintf("%s.%d", d.fs.PathBase(from), n))
		if _, err := d.fs.Stat(to); errors.Is(err, os.ErrNotExist) {
			return d.fs.Rename(from, to)
		} else if err != nil {
			return err
		}
	}
}

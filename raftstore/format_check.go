package raftstore

import (
	"cmp"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// FormatCheck recognizes data that a later version of the state machine has written. The store applies it to every shard
// before it recovers or replays any. The log matters too, because a crash can precede the first checkpoint in a new format.
// The zero value accepts everything.
type FormatCheck struct {
	Checkpoint func(meta []byte) error    // gets the metadata of each shard's checkpoint
	Command    func(command []byte) error // gets each command after that checkpoint
}

// checkFormat returns the first error of Config.FormatCheck. It skips unreadable data, which later steps report.
func (d *disk) checkFormat() error {
	for _, id := range d.present {
		var rejection error
		_ = containPanic(func() error {
			rejection = d.checkShardFormat(id)
			return nil
		})
		if rejection != nil {
			return fmt.Errorf("shard %d: %w", id, rejection)
		}
	}
	return nil
}

func (d *disk) checkShardFormat(id uint32) (rejection error) {
	check := d.cfg.FormatCheck
	var c checkpoint
	if d.state != nil && check.Checkpoint != nil {
		c, _, _ = d.state.checkpoint(id)
		rejection = check.Checkpoint(c.machine)
	}
	if rejection != nil || d.logDB == nil || check.Command == nil {
		return rejection
	}
	var commands [][]byte
	log := shardLog{db: d.logDB, shard: id}
	_ = log.scan(c.index+1, ^uint64(0), func(e *pb.Entry) bool {
		if e.GetType() == pb.EntryNormal {
			_, commands, _ = unpackEntry(e.GetData(), commands)
			for _, command := range commands {
				rejection = cmp.Or(rejection, check.Command(command))
			}
		}
		return rejection == nil
	})
	return rejection
}

package task

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// An erasure and a purge find a task's notes through its index row, and then through each note's predecessor. A repair
// links the remaining notes again, because one lost row would otherwise keep them from being deleted.

// checkNote links a note to the task's previous one. The rows arrive in the order of their numbers.
func (p *repair) checkNote(key, value []byte) error {
	number := binary.BigEndian.Uint64(key[1:])
	if number == 0 {
		return nil
	}
	n, err := decodeNote(value)
	if err != nil {
		return err
	}
	if previous := p.lastNotes[n.Task]; n.previous != previous {
		n.previous = previous
		p.out.Rows = append(p.out.Rows, shard.KV{wire.Clone(key), n.encode()})
	}
	p.lastNotes[n.Task] = number
	return nil
}

// checkNoteIndex deletes an index row that names a lost note.
func (p *repair) checkNoteIndex(key, value []byte) {
	p.deleteUnless(bytes.Equal(value, wire.AppendUint(nil, p.lastNotes[shard.TaskID(key[1:])])), key)
}

func (p *repair) rebuildNoteIndex() {
	var latest uint64
	for _, id := range slices.SortedFunc(maps.Keys(p.lastNotes), shard.TaskID.Compare) {
		key := lastNoteKey(id)
		p.putIfLost(key[:], wire.AppendUint(nil, p.lastNotes[id]))
		latest = max(latest, p.lastNotes[id])
	}
	if latest > 0 {
		key := noteKey(0)
		p.putIfLost(key[:], wire.AppendUint(nil, latest))
	}
}

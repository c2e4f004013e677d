package task

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A checkpoint that lost arbitrary rows to disk damage breaks the invariants on which Restore and Apply rely.
// RepairCheckpoint reestablishes them offline. Rows that derive from others, such as idempotency keys, are written
// again, and rows that refer to a lost one are deleted. Links to lost tasks are left to [shard.ClusterRestored].

// CheckpointRepair lists the changes that make a task shard's checkpoint consistent, and what it has lost.
type CheckpointRepair struct {
	Meta []byte
	Rows []shard.KV // to apply in order; a nil value deletes the row

	LostCount  uint64         // number of lost tasks
	Lost       []shard.TaskID // the lost tasks that another row names
	Incomplete []shard.TaskID // tasks that lost a finished step or a payload
	Suspected  []shard.TaskID // see AddRecord

	IncompleteKeys []KeyRef // keys of workflows that lost their state or an unread message

	// LostRows counts the lost rows of the kinds with the rule [shard.RescueCounts], by name. It needs metadata of format 6.
	LostRows map[string]uint64

	repair *repair
}

// CheckpointHead returns the end of the audit log according to a checkpoint's metadata.
func CheckpointHead(shard uint32, meta []byte) (h shard.Head, err error) {
	r := wire.NewReader(meta)
	journal.ReadMetaVersion(&r)
	if shard > 0 {
		r.Uint() // a task shard's number
	}
	r.Int() // the time
	h.Seq = r.Uint()
	r.Fixed(h.Hash[:])
	return h, r.Err
}

// RepairCheckpoint examines the remaining rows, which scan yields in key order on each call. unreadable holds the
// known keys of the lost rows.
func RepairCheckpoint(shardID uint32, meta []byte, unreadable [][]byte, scan func(func(key, value []byte) error) error) (CheckpointRepair, error) {
	p := repair{t: NewTasks(shardID, nil, nil), has: map[string]bool{}, indexed: map[payloadKey]bool{},
		steps: map[shard.TaskID]uint32{}, lost: map[shard.TaskID]bool{}, incomplete: map[shard.TaskID]bool{}, marked: map[shard.TaskID]bool{}, requests: map[shard.TaskID][16]byte{}}
	p.out.repair = &p
	p.keyed = newKeyRepairs()
	if err := p.t.readMeta(meta); err != nil {
		return p.out, err
	}
	for _, n := range p.t.counts {
		p.out.LostCount += n
	}
	p.t.counts, p.t.endedSum = [shard.NumStates]uint64{}, 0
	p.t.stored.reset()
	counted := p.t.rowCounts
	p.t.rowCounts = rowCounts{known: true}
	p.lastNotes = map[shard.TaskID]uint64{}
	for _, pass := range []func(key, value []byte) error{p.index, p.checkTask, p.checkReferences} {
		if err := scan(pass); err != nil {
			return p.out, err
		}
	}
	p.rebuildKeys()
	p.rebuildNoteIndex()
	counted.byPrefix[prefixKeyMessage] += p.keyed.returned
	if counted.known {
		p.out.LostRows = p.t.rowCounts.lostSince(&counted)
	}
	for _, key := range unreadable {
		if len(key) == rowKeySize && (key[0] == prefixOpen || key[0] == prefixEnded) {
			p.exists(shard.TaskID(key[1:]))
		}
	}
	p.unmarked = max(int(p.out.LostCount), len(p.lost)) - len(p.marked)
	if p.out.LacksKeys() {
		p.out.mark(anyCapability)
	}
	p.out.Meta = p.t.appendMeta(nil)
	p.out.Lost = slices.SortedFunc(maps.Keys(p.lost), shard.TaskID.Compare)
	p.out.Incomplete = slices.SortedFunc(maps.Keys(p.incomplete), shard.TaskID.Compare)
	return p.out, nil
}

type repair struct {
	t                *Tasks              // holds only the metadata
	has              map[string]bool     // keys of the remaining rows, without the deleted ones
	indexed          map[payloadKey]bool // index entries of the remaining steps
	steps            map[shard.TaskID]uint32
	lost, incomplete map[shard.TaskID]bool
	marked           map[shard.TaskID]bool     // lost tasks whose key is known
	unmarked         int                       // other lost tasks that AddRecord has yet to find
	missing          []shard.TaskID            // the first of those that no row names
	wholeLog         bool                      // the audit log has its first record
	requests         map[shard.TaskID][16]byte // of the missing tasks that are not suspected yet
	lastNotes        map[shard.TaskID]uint64
	keyed            keyRepairs
	out              CheckpointRepair
}

func (p *repair) hasRow(prefix byte, name []byte) bool {
	return p.has[string(append([]byte{prefix}, name[:min(len(name), 16)]...))]
}

func (p *repair) hasKey(key payloadKey) bool { return p.has[string(key[:])] }

func (p *repair) remains(id shard.TaskID) bool {
	return p.hasRow(prefixOpen, id[:]) || p.hasRow(prefixEnded, id[:])
}

// exists reports whether a task remains, and otherwise notes it as lost.
func (p *repair) exists(id shard.TaskID) bool {
	if p.remains(id) {
		return true
	}
	if !p.hasRow(prefixTombstone, id[:]) {
		p.lost[id] = true
	}
	return false
}

func (p *repair) putIfLost(key, value []byte) {
	if !p.has[string(key)] {
		p.out.Rows = append(p.out.Rows, shard.KV{key, value})
	}
}

func (p *repair) deleteUnless(keep bool, key []byte) {
	if !keep {
		delete(p.has, string(key))
		p.out.Rows = append(p.out.Rows, shard.KV{Key: wire.Clone(key)})
	}
}

// checkKey replaces the row of an idempotency key whose task is lost by a mark.
func (p *repair) checkKey(hasTask bool, key []byte, id shard.TaskID) {
	p.deleteUnless(hasTask, key)
	if !hasTask {
		p.markKeyLost(id, (*[16]byte)(key[len(key)-16:]))
	}
}

func (p *repair) markKeyLost(id shard.TaskID, hash *[16]byte) {
	p.marked[id] = true
	if *hash != [16]byte{} {
		p.putIfLost(appendRowKey(nil, prefixLostKey, hash), []byte{1})
	}
}

func (p *repair) index(key, _ []byte) error {
	p.has[string(key)] = true
	p.t.rowCounts.addRow(key)
	if key[0] == prefixStep {
		p.steps[shard.TaskID(key[1:])]++
	}
	return nil
}

// checkTask counts a task and restores its key. A task that lost an open step can never continue, and is deleted.
func (p *repair) checkTask(key, value []byte) error {
	if key[0] != prefixOpen && key[0] != prefixEnded {
		return nil
	}
	var w row
	id := shard.TaskID(key[1:])
	if err := w.decode(id, value); err != nil {
		return err
	}
	e := w.entry(p.t.names)
	if e.steps != nil && slices.ContainsFunc(e.steps.open, func(o openStep) bool { return !p.hasKey(stepKey(id, o.seq)) }) {
		p.deleteUnless(false, key)
		p.markKeyLost(id, &e.key)
		p.lost[id] = true
		return nil
	}
	if e.keyed() {
		p.keyed.addRun(&e)
	}
	p.t.counts[e.state]++
	p.t.stored.add(e.class.fleet, e.counted)
	p.out.LostCount--
	if e.state.Terminal() {
		p.t.endedSum += e.sum()
	}
	if e.key != [16]byte{} {
		p.putIfLost(appendKeyKey(nil, e.era, &e.key), id[:])
	}
	if e.stuck() {
		p.putIfLost(appendRowKey(nil, prefixStuck, (*[16]byte)(&id)), []byte{1})
	}
	if e.steps != nil && p.steps[id] < e.steps.count {
		p.incomplete[id] = true
	}
	for s := range slot(taskSlots) {
		p.checkPayload(id, stepPayload{e.stored.ref(s), s})
	}
	return nil
}

func (p *repair) checkPayload(id shard.TaskID, x stepPayload) {
	if x.ref.size > 0 && !p.hasKey(x.ref.key(id, x.slot)) {
		p.incomplete[id] = true
	}
}

// checkReferences deletes a row that refers to a lost one, and restores the rows that derive from it.
func (p *repair) checkReferences(key, value []byte) error {
	switch key[0] {
	case prefixKey, prefixOldKey:
		p.checkKey(p.exists(shard.TaskID(value)), key, shard.TaskID(value))
	case prefixStubs: // it may describe a lost task; the shard builds it again
		p.deleteUnless(false, key)
	case prefixPin, prefixStuck:
		p.deleteUnless(p.exists(shard.TaskID(key[1:])), key)
	case prefixPayload:
		p.deleteUnless(p.exists(shard.TaskID(key[9:])), key)
	case prefixStep:
		return p.checkStep(key, value)
	case prefixStepIndex: // a count of signals is only a shortcut, and would skip a lost one
		p.deleteUnless(p.indexed[payloadKey(key)], key)
	case prefixTombstone:
		var w row
		if err := w.decode(shard.TaskID(key[1:]), value[len(Tombstone{}.Fingerprint):]); err != nil || w.e.key == [16]byte{} {
			return err
		}
		p.putIfLost(appendRowKey(nil, prefixTombstoneKey, &w.e.key), wire.Clone(key[1:]))
	case prefixTombstoneKey:
		p.exists(shard.TaskID(value))
		p.checkKey(p.hasRow(prefixTombstone, value), key, shard.TaskID(value))
	case prefixKeyHead, prefixKeyMessage, prefixKeyReceipt, prefixKeyState, prefixKeyValues:
		return p.keyed.addRow(key, value)
	case prefixRunReceipt, prefixKeyDue:
		p.checkKeyIndex(key, value)
	case prefixNote:
		return p.checkNote(key, value)
	case prefixLastNote:
		p.checkNoteIndex(key, value)
	case prefixLimitKey:
		p.deleteUnless(p.hasRow(prefixLimit, value), key)
	case prefixLimitRequest:
		p.deleteUnless(p.hasRow(prefixLimitKey, value), key)
	case prefixOutbox: // the first row holds the highest sequence number
		p.putIfLost(appendRowKey(nil, prefixOutbox, &[16]byte{}), wire.AppendUint(nil, binary.BigEndian.Uint64(key[9:])))
	}
	return nil
}

func (p *repair) checkStep(key, value []byte) error {
	id := shard.TaskID(key[1:])
	if !p.exists(id) {
		p.deleteUnless(false, key)
		return nil
	}
	s, err := decodeStep(binary.BigEndian.Uint32(key[rowKeySize:]), value)
	if err != nil {
		return err
	}
	p.keyed.addStep(id, s)
	name := indexKey(id, indexName, s.Name)
	p.indexed[name] = true
	p.putIfLost(name[:], wire.AppendUint(nil, uint64(s.Seq)))
	if s.key != "" {
		signal := indexKey(id, indexSignalKey, signalKey(s.signalName(), s.key))
		p.indexed[signal] = true
		p.putIfLost(signal[:], wire.AppendUint(nil, uint64(s.Seq)))
	}
	for _, x := range append(s.parts, s.stored) {
		p.checkPayload(id, x)
	}
	return nil
}

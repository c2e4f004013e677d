package task

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// A repair rebuilds each key's head from the rows and runs that remain. The messages of a lost open run return to the
// mailbox. A lost state or unread message cannot be rebuilt, and is reported.

// keyRepair holds what remains of one key.
type keyRepair struct {
	old, head keyHead
	messages  map[KeyMessageID]unreadMessage
	receipts  map[KeyMessageID]keyReceipt
	inSteps   map[KeyMessageID]shard.TaskID
}

// keyRepairs is the part of a repair that concerns keys.
type keyRepairs struct {
	keys   map[KeyHash]*keyRepair
	runs   map[shard.TaskID]*KeyedRun
	ringed map[ringEntry]bool

	returned int64 // messages that a lost run had read
}

type ringEntry struct {
	run     shard.TaskID
	message KeyMessageID
}

func newKeyRepairs() keyRepairs {
	return keyRepairs{map[KeyHash]*keyRepair{}, map[shard.TaskID]*KeyedRun{}, map[ringEntry]bool{}, 0}
}

func (r *keyRepairs) key(hash KeyHash) *keyRepair {
	if r.keys[hash] == nil {
		r.keys[hash] = &keyRepair{head: keyHead{hash: hash}, messages: map[KeyMessageID]unreadMessage{},
			receipts: map[KeyMessageID]keyReceipt{}, inSteps: map[KeyMessageID]shard.TaskID{}}
	}
	return r.keys[hash]
}

func (r *keyRepairs) addRun(e *entry) {
	r.runs[e.id] = e.steps.run
	k := &r.key(e.steps.run.hash).head
	if k.Key == "" {
		k.KeyRef = e.keyRef()
	}
	if e.openRun() || e.queuedRun() {
		k.customer = cmp.Or(e.customer(), k.customer)
	} else if !k.busy() { // the latest run has written the state
		k.customer = e.customer()
	}
	if e.openRun() {
		k.open = e.id
	}
	if e.queuedRun() {
		k.queued = append(k.queued, e.id)
	}
}

func (r *keyRepairs) addStep(task shard.TaskID, s *Step) {
	if id, ok := s.messageID(); ok && r.runs[task] != nil {
		r.key(r.runs[task].hash).inSteps[id] = task
	}
}

func (r *keyRepairs) addRow(key, value []byte) error {
	x := r.key(KeyHash(key[1:]))
	id := KeyMessageID(key[rowKeySize:])
	switch key[0] {
	case prefixKeyHead:
		old, err := decodeKeyHead(x.head.hash, value)
		x.old = *old
		return err
	case prefixKeyMessage:
		m, err := decodeKeyMessage(value)
		x.messages[id] = m.unread()
		x.head.KeyRef = m.KeyRef
		if run, _ := decodeRun(m.Task); run != nil {
			x.head.customer = cmp.Or(run.Spec.Customer(), x.head.customer)
		}
		x.head.ttl = m.StateTTLMillis
		x.head.sent = max(x.head.sent, m.number)
		return err
	case prefixKeyReceipt:
		receipt, err := decodeReceipt(value)
		if err != nil {
			return err
		}
		x.receipts[id] = *receipt
	case prefixKeyState:
		x.head.stateBytes = int64(len(value))
	case prefixKeyValues:
		values, err := decodePublished(value)
		x.head.valueBytes = int64(len(values.JSON))
		return err
	}
	return nil
}

// checkKeyIndex handles a row of a run's ring, or of the due keys. The heads precede both.
func (p *repair) checkKeyIndex(key, value []byte) {
	if payloadKey(key) == skippedTimeRow {
		return
	}
	if key[0] == prefixKeyDue {
		hash := KeyHash(key[9:])
		p.deleteUnless(payloadKey(key) == keyDueRow(p.keyed.key(hash).old.expires, hash), key)
		return
	}
	run := shard.TaskID(key[1:])
	p.deleteUnless(p.exists(run) || p.hasRow(prefixTombstone, run[:]), key)
	p.keyed.ringed[ringEntry{run, KeyMessageID(value[rowKeySize:])}] = true
}

func (p *repair) putKeyedRow(row payloadKey, value []byte) {
	p.has[string(row[:])] = value != nil
	p.out.Rows = append(p.out.Rows, shard.KV{row[:], value})
}

func (p *repair) rebuildKeys() {
	for _, hash := range slices.SortedFunc(maps.Keys(p.keyed.keys), func(a, b KeyHash) int { return bytes.Compare(a[:], b[:]) }) {
		x := p.keyed.keys[hash]
		lostMessage := p.rebuildMailbox(x)
		p.rebuildHead(x)
		if lostMessage || x.head.stateBytes < x.old.stateBytes {
			p.out.IncompleteKeys = append(p.out.IncompleteKeys, x.head.KeyRef)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(p.keyed.runs), shard.TaskID.Compare) {
		for p.fillRing(id, KeyMessageID{}, false) { // a gap would hide the places after it
		}
	}
}

// rebuildMailbox gives each message one place and a receipt, and reports whether an unread one is lost.
func (p *repair) rebuildMailbox(x *keyRepair) (lost bool) {
	ids := slices.Collect(maps.Keys(x.receipts))
	ids = slices.AppendSeq(slices.AppendSeq(ids, maps.Keys(x.messages)), maps.Keys(x.inSteps))
	for _, m := range x.old.mailbox {
		ids = append(ids, m.id)
	}
	slices.SortFunc(ids, func(a, b KeyMessageID) int { return bytes.Compare(a[:], b[:]) })
	for _, id := range slices.Compact(ids) {
		row := messageRow(prefixKeyReceipt, x.head.hash, id)
		receipt, hadReceipt := x.receipts[id]
		m, unsettled := x.messages[id]
		owner := cmp.Or(x.inSteps[id], receipt.owner)
		if unsettled && x.inSteps[id].IsZero() {
			if !owner.IsZero() {
				p.keyed.returned++
			}
			owner = shard.TaskID{}
			x.head.mailbox = append(x.head.mailbox, m)
		} else if owner.IsZero() { // without a receipt, its sender can repeat it
			p.putKeyedRow(row, nil)
			lost = true
			continue
		}
		x.head.receipts++
		if !hadReceipt || owner != receipt.owner {
			p.putKeyedRow(row, keyReceipt{owner, receipt.sum}.encode())
		}
		if !p.keyed.ringed[ringEntry{owner, id}] {
			p.fillRing(owner, id, unsettled)
		}
	}
	x.head.sortMailbox()
	return lost
}

// fillRing puts a message into a lost place of a run's ring, and reports whether there was one.
func (p *repair) fillRing(task shard.TaskID, id KeyMessageID, unsettled bool) bool {
	run := p.keyed.runs[task]
	if run == nil {
		return false
	}
	place := run.read - min(run.read, runReceipts)
	if unsettled {
		place = run.settled
	}
	for ; place < run.read; place++ {
		if row := runReceiptRow(task, place); !p.hasKey(row) {
			receipt := messageRow(prefixKeyReceipt, run.hash, id)
			p.putKeyedRow(row, receipt[:])
			return true
		}
	}
	return false
}

func (p *repair) rebuildHead(x *keyRepair) {
	k, old := &x.head, &x.old
	if old.exists {
		k.KeyRef, k.last, k.sent = old.KeyRef, old.last, old.sent
		k.classes, k.salt = old.classes, old.salt
		k.customer = old.customer
		k.ttl, k.expires = old.ttl, old.expires
		k.updated, k.revision = old.updated, old.revision
	}
	p.t.stored.add(k.Fleet, k.storedBytes())
	p.t.rowCounts.replaceKey(keyRowCounts{}, k.rowCounts())
	if row := k.append(nil); !bytes.Equal(row, old.append(nil)) {
		p.putKeyedRow(keyedRow(prefixKeyHead, k.hash), row)
	}
	if k.expires != 0 || k.busy() && k.open.IsZero() {
		due := keyDueRow(k.expires, k.hash)
		p.putIfLost(due[:], []byte{1})
	}
}

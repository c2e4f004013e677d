package task

import (
	"bytes"
	"encoding/binary"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// keyedRows is the component that reads and writes the rows of keyed workflows: heads, states, messages and receipts.
//
// It owns no memory. It needs the [rowStore], and the [applyContext] for the shard's format and hash of changes. It
// knows a key's runs only by their IDs. Saving a head also updates the fleet's usage, so [Tasks.saveKey] is part of
// the core.
type keyedRows struct {
	*applyContext
	store *rowStore
}

// A key has no memory of its own. Its rows are written through the payload store's batches, and padded with zeros.
//
//	'K' key hash              a keyHead
//	'M' key hash, message ID  a keyMessage, until the run that owns it has ended or continued
//	'R' key hash, message ID  a keyReceipt, until that run is evicted
//	'T' key hash              the state
//	'V' key hash              the published values: version, JSON
//	'W' task ID, place u32    the row key of the receipt of a message that the run has read
//	'X' time u64, key hash    the key is due at that key time; see keyed_clock.go
const (
	prefixKeyHead    = 'K'
	prefixKeyMessage = 'M'
	prefixKeyReceipt = 'R'
	prefixKeyState   = 'T'
	prefixKeyValues  = 'V'
	prefixRunReceipt = 'W'
	prefixKeyDue     = 'X'
)

func keyedRow(prefix byte, hash KeyHash) payloadKey { return messageRow(prefix, hash, KeyMessageID{}) }

func lastKeyedRow(prefix byte, hash KeyHash) payloadKey {
	return messageRow(prefix, hash, KeyMessageID(bytes.Repeat([]byte{0xff}, len(KeyMessageID{}))))
}

func messageRow(prefix byte, hash KeyHash, id KeyMessageID) (row payloadKey) {
	row[0] = prefix
	copy(row[1:], hash[:])
	copy(row[rowKeySize:], id[:])
	return row
}

// runReceipts is the size of a run's ring of receipts. Only a run that continues can fill it.
const runReceipts = MaxTaskSteps + RememberedSignals

func runReceiptRow(run shard.TaskID, n uint64) payloadKey {
	row := stepKey(run, uint32(n%runReceipts))
	row[0] = prefixRunReceipt
	return row
}

func keyDueRow(millis int64, hash KeyHash) (row payloadKey) {
	row[0] = prefixKeyDue
	binary.BigEndian.PutUint64(row[1:], uint64(millis))
	copy(row[9:], hash[:])
	return row
}

// put writes a row, or deletes it if value is nil.
func (kr *keyedRows) put(row payloadKey, value []byte) {
	kr.store.put(row, value)
	kr.changes = wire.Mix(wire.HashBytes(kr.changes, row[:]), uint64(checksum(value)))
}

// keyHead is a decoded copy of a key's main row.
type keyHead struct {
	KeyRef     // Key is empty once the key is deleted
	open, last shard.TaskID
	queued     []shard.TaskID
	mailbox    []unreadMessage // by number
	sent       uint64          // number of the latest message
	revision   uint64
	receipts   int64
	ttl        int64
	expires    int64 // in key time
	updated    int64

	stateBytes, valueBytes int64

	classes []string // the data classes of the state
	salt    [16]byte // for the runs that inherit them

	customer string // see currentCustomer; stored only if it is set, since format 9

	// These fields are not stored.
	hash        KeyHash
	exists      bool
	skipped     int64 // ledger time minus key time, if expires is set
	counted     int64 // the key's part of storedIndex
	countedRows keyRowCounts
}

// unreadMessage is the entry of a message in its mailbox.
type unreadMessage struct {
	id      KeyMessageID
	name    string
	number  uint64
	bytes   int64
	ownRun  bool
	started bool     // a run may have had the ID of its task
	classes []string // its sensitive data classes
}

func (k *keyHead) numbers() [6]*int64 {
	return [...]*int64{&k.receipts, &k.ttl, &k.expires, &k.updated, &k.stateBytes, &k.valueBytes}
}

func (k *keyHead) append(dst []byte) []byte {
	dst = append(append(k.KeyRef.append(dst), k.open[:]...), k.last[:]...)
	dst = wire.AppendUint(wire.AppendUint(wire.AppendIDs(dst, k.queued), k.sent), k.revision)
	for _, n := range k.numbers() {
		dst = wire.AppendInt(dst, *n)
	}
	dst = append(wire.AppendStrings(dst, k.classes), k.salt[:]...)
	dst = wire.AppendUint(dst, uint64(len(k.mailbox)))
	for _, m := range k.mailbox {
		dst = wire.AppendInt(wire.AppendUint(wire.AppendString(dst, m.name), m.number), m.bytes)
		dst = append(wire.AppendBool(wire.AppendBool(dst, m.ownRun), m.started), m.id[:]...)
		dst = wire.AppendStrings(dst, m.classes)
	}
	if k.customer != "" {
		dst = wire.AppendString(dst, k.customer)
	}
	return dst
}

func decodeKeyHead(hash KeyHash, b []byte) (*keyHead, error) {
	r := wire.NewReader(b)
	k := &keyHead{KeyRef: readKeyRef(&r), hash: hash, exists: true}
	r.Fixed(k.open[:])
	r.Fixed(k.last[:])
	k.queued, k.sent, k.revision = wire.ReadIDs[shard.TaskID](&r), r.Uint(), r.Uint()
	for _, n := range k.numbers() {
		*n = r.Int()
	}
	k.classes = wire.ReadStrings(&r)
	r.Fixed(k.salt[:])
	k.mailbox = make([]unreadMessage, r.Count(len(KeyMessageID{})))
	for i := range k.mailbox {
		k.mailbox[i] = unreadMessage{name: r.Text(), number: r.Uint(), bytes: r.Int(), ownRun: r.Bool(), started: r.Bool()}
		r.Fixed(k.mailbox[i].id[:])
		k.mailbox[i].classes = wire.ReadStrings(&r)
	}
	if len(r.Rest()) > 0 {
		k.customer = r.Text()
	}
	k.counted = k.storedBytes()
	k.countedRows = k.rowCounts()
	return k, r.End()
}

func (k *keyHead) mailboxBytes() (n int64) {
	for i := range k.mailbox {
		n += k.mailbox[i].bytes
	}
	return n
}

// storedBytes returns the size that counts towards the fleet's quota.
func (k *keyHead) storedBytes() int64 {
	if k.Fleet == "" { // a repair has found only the state
		return 0
	}
	return int64(len(k.Key)) + k.stateBytes + k.valueBytes + k.mailboxBytes()
}

// head returns an empty head for a key that does not exist.
func (kr *keyedRows) head(hash KeyHash) (*keyHead, error) {
	b, err := kr.store.get(keyedRow(prefixKeyHead, hash))
	if b == nil || err != nil {
		return &keyHead{hash: hash}, err
	}
	return kr.loadHead(hash, b)
}

// loadHead is decodeKeyHead for a caller that needs the expiry time.
func (kr *keyedRows) loadHead(hash KeyHash, b []byte) (*keyHead, error) {
	k, err := decodeKeyHead(hash, b)
	if err == nil && k.expires != 0 {
		k.skipped, err = kr.skippedMillis()
	}
	return k, err
}

// saveKey writes a head, or deletes a key of which nothing is left.
func (t *Tasks) saveKey(k *keyHead) {
	var row []byte
	if k.receipts > 0 || k.stateBytes > 0 || !k.open.IsZero() {
		row = k.append(make([]byte, 0, 128+32*len(k.mailbox)))
	} else {
		t.keyedRows.clear(k)
	}
	t.keyedRows.put(keyedRow(prefixKeyHead, k.hash), row)
	size := k.storedBytes()
	t.stored.add(k.Fleet, size-k.counted)
	k.counted = size
	t.rowCounts.replaceKey(k.countedRows, k.rowCounts())
	k.countedRows = k.rowCounts()
}

// publishKey is saveKey for a change that readers see.
func (t *Tasks) publishKey(k *keyHead) {
	k.updated = t.now
	k.revision = t.index
	t.saveKey(k)
	if t.keyChangesAt != t.index {
		t.keyChanges = t.keyChanges[:0]
		t.keyChangesAt = t.index
	}
	t.keyChanges = append(t.keyChanges, k.hash)
}

// countStoredKeys adds the keys to storedIndex, and reports whether it could read all of them.
func (t *Tasks) countStoredKeys() bool {
	known := true
	from, to := prefixRange(prefixKeyHead)
	err := t.cold.Scan(from, to, func(_, value []byte) bool {
		if k, err := decodeKeyHead(KeyHash{}, value); err == nil {
			t.stored.add(k.Fleet, k.counted)
		} else {
			known = false
		}
		return true
	})
	return known && err == nil
}

// keyMessage is an accepted message.
type keyMessage struct {
	KeySend
	number  uint64
	millis  int64
	format9 bool // accepted under format 9 or later; its row then starts with a zero, which is no message's number
}

func (m *keyMessage) encode() []byte {
	b := make([]byte, 0, 128+m.bytes())
	if m.format9 {
		b = wire.AppendUint(b, 0)
	}
	return m.Append(wire.AppendInt(wire.AppendUint(b, m.number), m.millis))
}

func (c *KeySend) bytes() int64 { return int64(len(c.Name) + len(c.Value) + len(c.Task)) }

func (m *keyMessage) unread() unreadMessage {
	return unreadMessage{id: m.MessageID(), name: m.Name, number: m.number, bytes: m.bytes(), ownRun: m.OwnRun, classes: m.sensitiveClasses()}
}

// decodeKeyMessage decodes a message's row. The result aliases b.
func decodeKeyMessage(b []byte) (*keyMessage, error) {
	r := wire.Reader{Data: b, Alias: true}
	m := &keyMessage{number: r.Uint()}
	if m.number == 0 {
		m.format9 = true
		m.number = r.Uint()
	}
	m.millis = r.Int()
	wire.ReadHead(&r)
	m.read(&r)
	return m, r.End()
}

// findMessage returns a message for Apply, or nil.
func (kr *keyedRows) findMessage(hash KeyHash, id KeyMessageID) *keyMessage {
	return mustRead(kr.message(hash, id))
}

func (kr *keyedRows) message(hash KeyHash, id KeyMessageID) (*keyMessage, error) {
	b, err := kr.store.get(messageRow(prefixKeyMessage, hash, id))
	if b == nil || err != nil {
		return nil, err
	}
	return decodeKeyMessage(b)
}

// keyReceipt deduplicates a message, and locates its reply.
type keyReceipt struct {
	owner shard.TaskID // zero: the message is in the mailbox
	sum   uint32       // see KeySend.checksum; 0: erased
}

func (c *KeySend) checksum() uint32 { return (31*checksum([]byte(c.Name))+checksum(c.Value))<<1 | 1 }

func (p keyReceipt) encode() []byte { return wire.AppendUint(p.owner[:], uint64(p.sum)) }

func decodeReceipt(b []byte) (*keyReceipt, error) {
	r := wire.NewReader(b)
	p := new(keyReceipt)
	r.Fixed(p.owner[:])
	p.sum = r.Uint32()
	if err := r.End(); err != nil {
		return nil, err
	}
	return p, nil
}

func (kr *keyedRows) receipt(row payloadKey) (*keyReceipt, error) {
	b, err := kr.store.get(row)
	if b == nil || err != nil {
		return nil, err
	}
	return decodeReceipt(b)
}

// runReceipt returns the row key at a place of a run's ring, or zero, and whether the run still owns that message.
func (kr *keyedRows) runReceipt(run shard.TaskID, place uint64) (row payloadKey, owned bool) {
	copied := copy(row[:], mustRead(kr.store.get(runReceiptRow(run, place))))
	return row, copied > 0 && kr.ownsReceipt(run, row)
}

func (kr *keyedRows) ownsReceipt(run shard.TaskID, row payloadKey) bool {
	receipt := mustRead(kr.receipt(row))
	return receipt != nil && receipt.owner == run
}

// eachReceipt calls fn for the used places of a run's ring. It needs only the ID, because a pruned run keeps its receipts.
func (kr *keyedRows) eachReceipt(run shard.TaskID, fn func(place uint64, row payloadKey, owned bool)) {
	for place := uint64(0); place < runReceipts && kr.journal.Rules >= shard.Format5; place++ {
		row, owned := kr.runReceipt(run, place)
		if row == (payloadKey{}) {
			return
		}
		fn(place, row, owned)
	}
}

func (kr *keyedRows) deleteReceipt(k *keyHead, row payloadKey) {
	kr.put(row, nil)
	k.receipts--
}

func (kr *keyedRows) state(k *keyHead) []byte {
	if k.stateBytes == 0 {
		return nil
	}
	return mustRead(kr.store.get(keyedRow(prefixKeyState, k.hash)))
}

// setState replaces the state. A null or empty one deletes it.
func (kr *keyedRows) setState(k *keyHead, state []byte) {
	if string(bytes.TrimSpace(state)) == "null" {
		state = nil
	}
	if k.stateBytes > 0 || len(state) > 0 {
		kr.put(keyedRow(prefixKeyState, k.hash), wire.Clone(state))
	}
	k.stateBytes = int64(len(state))
	k.classes = nil
	k.salt = [16]byte{}
}

func (kr *keyedRows) setExpiry(k *keyHead, millis int64) {
	if k.expires != 0 {
		kr.put(keyDueRow(k.expires, k.hash), nil)
	}
	k.expires = millis
	if millis != 0 {
		kr.put(keyDueRow(millis, k.hash), []byte{1})
	}
}

func (kr *keyedRows) values(hash KeyHash) (Published, error) {
	b, err := kr.store.get(keyedRow(prefixKeyValues, hash))
	if b == nil || err != nil {
		return Published{}, err
	}
	return decodePublished(b)
}

func (kr *keyedRows) skippedMillis() (int64, error) {
	b, err := kr.store.get(skippedTimeRow)
	if b == nil || err != nil {
		return 0, err
	}
	r := wire.NewReader(b)
	millis := r.Int()
	return millis, r.End()
}

// clear deletes the data of an idle key. Its receipts still deduplicate.
func (kr *keyedRows) clear(k *keyHead) {
	kr.store.payloads.freedBytes += k.storedBytes()
	kr.setState(k, nil)
	kr.setExpiry(k, 0)
	if k.valueBytes > 0 {
		kr.put(keyedRow(prefixKeyValues, k.hash), nil)
	}
	k.valueBytes = 0
	k.Key = ""
	k.customer = ""
	k.last = shard.TaskID{}
}

// purge asks for the older versions of a key's rows to be removed from the disk.
func (kr *keyedRows) purge(hash KeyHash) {
	for _, prefix := range []byte{prefixKeyHead, prefixKeyMessage, prefixKeyReceipt, prefixKeyState, prefixKeyValues} {
		first, last := keyedRow(prefix, hash), lastKeyedRow(prefix, hash)
		kr.store.payloads.notePurged(first[:], last[:])
	}
}

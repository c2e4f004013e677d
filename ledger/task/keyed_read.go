package task

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// KeyInfo is a snapshot of a key. Callers must not modify its slices.
type KeyInfo struct {
	KeyRef
	Found bool // the key has a state, a message or a retained run, and was not deleted since
	Moved bool // the shard lacks the key, and a later owner must be asked

	State         []byte // JSON; nil: none. Only [Tasks.Key] sets it.
	StateBytes    int64
	Open, Last    shard.TaskID // Last is the run that ended last
	Unread        int
	UnreadNames   []string // distinct, oldest first. Only [Tasks.Key] sets it.
	Queued        int      // retried runs behind the open one
	UpdatedMillis int64
	ExpiresMillis int64  // 0: never, or a run is open
	Revision      uint64 // log index of the latest change
}

func (k *keyHead) info(nowMillis int64) KeyInfo {
	if k.Key == "" && k.stateBytes == 0 && k.open.IsZero() || k.expired(nowMillis) {
		return KeyInfo{Revision: k.revision}
	}
	return KeyInfo{KeyRef: k.KeyRef, Found: true, StateBytes: k.stateBytes, Open: k.open, Last: k.last, Unread: len(k.mailbox),
		Queued: len(k.queued), UpdatedMillis: k.updated, ExpiresMillis: k.expiresMillis(), Revision: k.revision}
}

// KeySummary returns a key without its state. One whose lifetime has ended by nowMillis is not found.
func (t *Tasks) KeySummary(ref KeyRef, nowMillis int64) (KeyInfo, error) {
	k, err := t.keyedRows.head(ref.Hash())
	if err != nil {
		return KeyInfo{}, wrapCold(t.shard, err)
	}
	info := k.info(nowMillis)
	info.KeyRef = ref
	info.Moved = t.keyMoved(k)
	return info, nil
}

// Key is like KeySummary, and includes the state.
func (t *Tasks) Key(ref KeyRef, nowMillis int64) (KeyInfo, error) {
	info, err := t.KeySummary(ref, nowMillis)
	if info.Unread > 0 {
		info.UnreadNames, err = t.UnreadNames(ref)
	}
	if info.StateBytes == 0 || err != nil {
		return info, err
	}
	info.State, err = t.store.get(keyedRow(prefixKeyState, ref.Hash()))
	return info, wrapCold(t.shard, err)
}

// RemainingKey returns the key of a run, also of an erased one, or nil if the key has neither a state nor published values.
func (t *Tasks) RemainingKey(run shard.TaskID, nowMillis int64) (*KeyRef, error) {
	e, err := t.peekEntry(run)
	if e == nil || err != nil || !e.keyed() {
		return nil, wrapCold(t.shard, err)
	}
	k, err := t.keyedRows.head(e.steps.run.hash)
	if err != nil || !k.hasData(nowMillis) {
		return nil, wrapCold(t.shard, err)
	}
	return &k.KeyRef, nil
}

// UnreadNames returns the distinct names in a key's mailbox, oldest first.
func (t *Tasks) UnreadNames(ref KeyRef) (names []string, err error) {
	k, err := t.keyedRows.head(ref.Hash())
	if err != nil {
		return nil, wrapCold(t.shard, err)
	}
	for _, m := range k.mailbox {
		if !slices.Contains(names, m.name) {
			names = append(names, m.name)
		}
	}
	return names, nil
}

// KeyValues returns the values that a key's runs have published.
func (t *Tasks) KeyValues(ref KeyRef, nowMillis int64) (Published, KeyInfo, error) {
	info, err := t.KeySummary(ref, nowMillis)
	if !info.Found {
		return Published{}, info, err
	}
	values, err := t.keyedRows.values(ref.Hash())
	return values, info, wrapCold(t.shard, err)
}

// KeyReply returns the run that owns a message, or zero while it is unread. The owner is final once that run has
// finished. A message is found for as long as its run is retained.
func (t *Tasks) KeyReply(ref KeyRef, id KeyMessageID) (owner shard.TaskID, found bool, err error) {
	receipt, err := t.keyedRows.receipt(messageRow(prefixKeyReceipt, ref.Hash(), id))
	if receipt == nil {
		return owner, false, wrapCold(t.shard, err)
	}
	return receipt.owner, true, nil
}

// raceOpenMillis is the time that a handler gets to open the other waits of a race. After it, an older message in the
// mailbox is taken for one that the handler does not read.
const raceOpenMillis = 1000

// MayReturnMessage reports whether an open run has withdrawn its wait for a message, or may still prefer an older
// message of another name. A handler saves a race's winner as a value step, so only later signals can be in a race.
func (t *Tasks) MayReturnMessage(run shard.TaskID, id KeyMessageID, nowMillis int64) (bool, error) {
	e, err := t.peekEntry(run)
	if e == nil || err != nil || !e.openRun() {
		return false, wrapCold(t.shard, err)
	}
	var own *Step
	var racing []*Step
	decided := false
	for seq := e.steps.seq; seq > e.steps.past().base; seq-- {
		s, err := t.stepRows.at(e, seq)
		if err != nil {
			return false, wrapCold(t.shard, err)
		}
		if s == nil {
			continue
		}
		decided = decided || s.Kind == StepValue
		if decided && (own != nil || e.steps.unread == 0) {
			break
		}
		switch held, isMessage := s.messageID(); {
		case !isMessage:
		case held == id && (s.Unread || decided):
			return s.Unread, nil
		case held == id:
			own = s
		case !s.Unread && !decided:
			racing = append(racing, s)
		}
	}
	if own == nil {
		return false, nil
	}
	wins := func(name string, number uint64) bool { return name != own.signalName() && number < own.MessageNumber() }
	loses := slices.ContainsFunc(racing, func(s *Step) bool { return wins(s.signalName(), s.MessageNumber()) })
	if loses || nowMillis >= own.Millis+raceOpenMillis {
		return loses, nil
	}
	k, err := t.keyedRows.head(e.steps.run.hash)
	if err != nil {
		return false, wrapCold(t.shard, err)
	}
	return slices.ContainsFunc(k.mailbox, func(m unreadMessage) bool { return wins(m.name, m.number) }), nil
}

// keyPageRows limits the rows that one call examines, and so how long it blocks Apply.
const keyPageRows = 1024

// Keys lists up to limit keys in the order of their hashes, without their states. An empty fleet or capability matches
// all. next is the value of after for the next page, or zero at the end. A page before the end may be empty.
func (t *Tasks) Keys(fleet, capability string, after KeyHash, limit int, nowMillis int64) (list []KeyInfo, next KeyHash, err error) {
	rows, more, err := t.store.between(keyedRow(prefixKeyHead, after), payloadKey{prefixKeyHead + 1})
	for _, row := range rows {
		next = KeyHash(row.key[1:])
		k, err := t.keyedRows.loadHead(next, row.stored)
		if err != nil {
			return nil, next, wrapCold(t.shard, err)
		}
		matches := cmp.Or(fleet, k.Fleet) == k.Fleet && cmp.Or(capability, k.Capability) == k.Capability
		if matches && k.Key != "" && !k.expired(nowMillis) {
			list = append(list, k.info(nowMillis))
		}
		if limit > 0 && len(list) == limit {
			return list, next, nil
		}
	}
	if !more {
		next = KeyHash{}
	}
	return list, next, wrapCold(t.shard, err)
}

// KeyRuns returns a page of the retained runs that own a message of a key, even a deleted key. A run may be on
// several pages. next is the value of after for the next page, or zero at the end.
func (t *Tasks) KeyRuns(ref KeyRef, after KeyMessageID) (runs []shard.TaskID, next KeyMessageID, err error) {
	hash := ref.Hash()
	rows, more, err := t.store.between(messageRow(prefixKeyReceipt, hash, after), lastKeyedRow(prefixKeyReceipt, hash))
	for _, row := range rows {
		receipt, err := decodeReceipt(row.stored)
		if err != nil {
			return nil, next, wrapCold(t.shard, err)
		}
		if !receipt.owner.IsZero() {
			runs = append(runs, receipt.owner)
		}
		if more {
			next = KeyMessageID(row.key[rowKeySize:])
		}
	}
	slices.SortFunc(runs, shard.TaskID.Compare)
	return slices.Compact(runs), next, wrapCold(t.shard, err)
}

// DueKeys returns the keys for one [KeysDue].
func (t *Tasks) DueKeys(nowMillis int64) (keys []KeyHash, err error) {
	skipped, err := t.keyedRows.skippedMillis()
	if err != nil {
		return nil, wrapCold(t.shard, err)
	}
	rows, _, err := t.store.between(payloadKey{prefixKeyDue}, keyDueRow(max(nowMillis-skipped, 0)+1, KeyHash{}))
	for _, row := range rows {
		keys = append(keys, KeyHash(row.key[1+binary.Size(nowMillis):]))
	}
	return keys, wrapCold(t.shard, err)
}

// KeyChanges returns the keys that changed in the latest log entry, like [Tasks.StepChanges].
func (t *Tasks) KeyChanges() []KeyHash {
	if t.keyChangesAt != t.index {
		return nil
	}
	return t.keyChanges
}

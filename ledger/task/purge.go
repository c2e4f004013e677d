package task

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Some rows of a fleet outlive its tasks, and a later fleet of the same name would inherit them. They have no index by
// fleet, so the shard's leader finds them with [Tasks.FleetRows], and [PurgeTaskRows] names them. A late duplicate of
// that command deletes nothing of a later fleet, because a row's name or revision never repeats.

// MaxPurgedRows limits the rows of one [PurgeTaskRows].
const MaxPurgedRows = keyPageRows

// FleetRow identifies a row within its kind.
type FleetRow struct {
	Name     [16]byte
	Revision uint64 // 0 for a kind whose names never repeat
}

// PurgeTaskRows deletes rows of a fleet that is being purged. It skips the rows of other fleets, those that have
// changed, and a key with an open run. The outcome is Replayed if it has deleted nothing.
type PurgeTaskRows struct {
	Fleet string
	Kind  string // a [shard.StoredKind].Name with the rule [shard.PurgeRows]
	Rows  []FleetRow
	By    string
}

// rowPurger finds and deletes the rows of one kind. delete is nil for the rule [shard.PurgeAwaits].
type rowPurger struct {
	find   func(fleet string, after [16]byte) (rows []FleetRow, next [16]byte, err error)
	delete func(c *PurgeTaskRows) (deleted int)
}

// eachRow returns a delete function for a kind whose rows can be deleted one by one.
func eachRow(remove func(*PurgeTaskRows, FleetRow) bool) func(*PurgeTaskRows) int {
	return func(c *PurgeTaskRows) (deleted int) {
		for _, row := range c.Rows {
			if remove(c, row) {
				deleted++
			}
		}
		return deleted
	}
}

func (t *Tasks) rowPurgerOf(kind string) rowPurger {
	switch kind {
	case "tombstone":
		return rowPurger{t.fleetTombstones, eachRow(t.purgeTombstone)}
	case "note_index":
		return rowPurger{t.fleetNotes, eachRow(t.purgeNotes)}
	case "key":
		return rowPurger{t.fleetKeys, eachRow(t.purgeIdleKey)}
	case "message":
		return rowPurger{t.mail.ofFleet, t.purgeMail}
	case "reservation":
		return rowPurger{t.booked.ofFleet, eachRow(t.booked.purge)}
	case "step_bytes":
		return rowPurger{t.fleetStepBytes, eachRow(t.purgeStepBytes)}
	case "schedule_cursor":
		return rowPurger{find: t.fleetScheduleCursors}
	case "limit_rule":
		return rowPurger{find: t.limits.ofFleet}
	}
	return rowPurger{}
}

// FleetRows returns up to [MaxPurgedRows] of a fleet's rows of a kind with the rule [shard.PurgeRows] or [shard.PurgeAwaits]. next is
// the value of after for the next page, or zero at the end. A page before the end may be empty.
func (t *Tasks) FleetRows(fleet, kind string, after [16]byte) (rows []FleetRow, next [16]byte, err error) {
	find := t.rowPurgerOf(kind).find
	if find == nil {
		return nil, next, fmt.Errorf("ledger: a purge cannot find rows of kind %q", kind)
	}
	rows, next, err = find(fleet, after)
	return rows, next, wrapCold(t.shard, err)
}

func (t *Tasks) purgeRows(c *PurgeTaskRows) shard.Outcome {
	remove := t.rowPurgerOf(c.Kind).delete
	switch {
	case remove == nil:
		return invalid("a purge cannot delete rows of this kind")
	case c.Fleet == "" || max(len(c.Fleet), len(c.By)) > wire.MaxNameBytes:
		return invalid("the fleet is missing, or a name is too long")
	case len(c.Rows) > MaxPurgedRows:
		return invalid(fmt.Sprintf("%d rows exceed the limit of %d", len(c.Rows), MaxPurgedRows))
	}
	deleted := remove(c)
	if deleted == 0 {
		return shard.Outcome{Replayed: true}
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now, Fleet: c.Fleet, Actor: c.By,
		Detail: fmt.Sprintf("%d rows of kind %s, because the fleet is purged", deleted, c.Kind)})
	return shard.Outcome{}
}

// pageOfRows sorts the rows of a kind that is in memory, and returns one page of them.
func pageOfRows(all []FleetRow, after [16]byte) (rows []FleetRow, next [16]byte, err error) {
	rows = slices.DeleteFunc(all, func(row FleetRow) bool { return bytes.Compare(row.Name[:], after[:]) <= 0 })
	slices.SortFunc(rows, func(a, b FleetRow) int { return bytes.Compare(a.Name[:], b.Name[:]) })
	rows = slices.Compact(rows)
	if len(rows) < MaxPurgedRows {
		return rows, next, nil
	}
	return rows[:MaxPurgedRows], rows[MaxPurgedRows-1].Name, nil
}

// selectRows returns the selected rows among one page of those that are named by 16 bytes and written like payloads.
func (t *Tasks) selectRows(prefix byte, after [16]byte, selects func(row *FleetRow, value []byte) (bool, error)) (rows []FleetRow, next [16]byte, err error) {
	page, more, err := t.store.between(keyedRow(prefix, after), payloadKey{prefix + 1})
	for _, stored := range page {
		row := FleetRow{Name: [16]byte(stored.key[1:])}
		selected, err := selects(&row, stored.stored)
		if err != nil {
			return nil, next, err
		}
		if selected {
			rows = append(rows, row)
		}
		if more {
			next = row.Name
		}
	}
	return rows, next, err
}

func (t *Tasks) fleetTombstones(fleet string, after [16]byte) (rows []FleetRow, next [16]byte, err error) {
	var all []FleetRow
	_, to := prefixRange(prefixTombstone)
	err = t.cold.Scan(append(appendRowKey(nil, prefixTombstone, &after), 0), to, func(key, _ []byte) bool {
		if len(key) == rowKeySize {
			all = append(all, FleetRow{Name: [16]byte(key[1:])})
		}
		return len(all) < MaxPurgedRows
	})
	for x := range t.pending {
		if x.prefix == prefixTombstone {
			all = append(all, FleetRow{Name: x.name})
		}
	}
	all, next, _ = pageOfRows(all, after)
	var w row
	for _, x := range all {
		_, found, bad := t.readTombstone(x.Name, &w)
		err = cmp.Or(err, bad)
		if found && string(w.v.fleet) == fleet {
			rows = append(rows, x)
		}
	}
	return rows, next, err
}

func (t *Tasks) purgeTombstone(c *PurgeTaskRows, row FleetRow) bool {
	e := t.findTombstone(row.Name)
	if e == nil || e.class.fleet != c.Fleet {
		return false
	}
	t.deleteTombstone(e)
	t.purge(e.id)
	return true
}

// fleetOfNotes returns the fleet of a task that has notes, or "".
func (t *Tasks) fleetOfNotes(id shard.TaskID) (string, error) {
	last, err := t.readNumber(lastNoteKey(id))
	if err != nil {
		return "", err
	}
	n, err := t.readNote(last)
	if n == nil {
		return "", err
	}
	return n.Fleet, err
}

func (t *Tasks) fleetNotes(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	return t.selectRows(prefixLastNote, after, func(row *FleetRow, _ []byte) (bool, error) {
		owner, err := t.fleetOfNotes(row.Name)
		return owner == fleet, err
	})
}

func (t *Tasks) purgeNotes(c *PurgeTaskRows, row FleetRow) bool {
	if mustRead(t.fleetOfNotes(row.Name)) != c.Fleet {
		return false
	}
	t.eraseNotes(row.Name)
	return true
}

func (t *Tasks) fleetKeys(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	return t.selectRows(prefixKeyHead, after, func(row *FleetRow, value []byte) (bool, error) {
		k, err := decodeKeyHead(row.Name, value)
		row.Revision = k.revision
		return k.Fleet == fleet, err
	})
}

func (t *Tasks) purgeIdleKey(c *PurgeTaskRows, row FleetRow) bool {
	k := mustRead(t.keyedRows.head(row.Name))
	if k.Fleet != c.Fleet || k.revision != row.Revision || k.busy() {
		return false
	}
	for more := k.receipts > 0; more; { // the receipts that no retained run owns
		var receipts []payloadRow
		var err error
		receipts, more, err = t.store.between(keyedRow(prefixKeyReceipt, k.hash), lastKeyedRow(prefixKeyReceipt, k.hash))
		for _, receipt := range mustRead(receipts, err) {
			t.keyedRows.put(receipt.key, nil)
		}
	}
	k.receipts = 0
	t.keyedRows.put(keyDueRow(0, k.hash), nil) // written by a repair
	t.keyedRows.clear(k)
	t.keyedRows.purge(k.hash)
	t.publishKey(k)
	return true
}

// purgeMail deletes messages, and asks for the older versions of their rows to be removed from the disk.
func (t *Tasks) purgeMail(c *PurgeTaskRows) int {
	deleted := t.mail.purge(c)
	t.store.payloads.notePurged(prefixRange(prefixMessage))
	return deleted
}

// fleetStepBytes finds a total that still counts the steps that damage has destroyed. Any other ends with its tasks.
func (t *Tasks) fleetStepBytes(fleet string, _ [16]byte) (rows []FleetRow, next [16]byte, err error) {
	total, err := t.StepBytes(fleet)
	if total != 0 {
		rows = []FleetRow{{Revision: uint64(total)}}
	}
	return rows, next, err
}

func (t *Tasks) purgeStepBytes(c *PurgeTaskRows, row FleetRow) bool {
	if uint64(mustRead(t.StepBytes(c.Fleet))) != row.Revision {
		return false
	}
	t.store.put(stepBytesKey(c.Fleet), nil)
	return true
}

func (t *Tasks) fleetScheduleCursors(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	var all []FleetRow
	for name, cursor := range t.schedules.rows {
		if cursor.Fleet == fleet {
			all = append(all, FleetRow{Name: name})
		}
	}
	return pageOfRows(all, after)
}

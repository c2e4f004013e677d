package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Tasks, steps and transactions are one state machine, the core: one transition can involve all three, so their
// functions are methods of [Tasks]. The subjects that never decide about a task are components:
//
//	Component     File                  Owns                                 Needs
//	reservations  reservation_table.go  locks on files and names             context
//	mail          message_mail.go       messages to agents and people        context
//	outbox        outbox.go             letters to other shards              changed rows
//	limitTable    limit_queue.go        the queues and slots of limits       context, outbox, changed rows
//	rowStore      store_rows.go         rows that await a checkpoint         context
//	stepRows      step_rows.go          access to the rows of steps          rowStore
//	keyedRows     keyed_rows.go         access to the rows of keys           context, rowStore
//
// The context is [applyContext]. The core calls a component, and a component never calls the core: it has no pointer
// to Tasks and no callback that finds or moves a task. Code that needs either belongs to the core. Exported methods
// stay on Tasks, in the files of their component.
//
// The functions below name each component, instead of looping over a registry, because the order of the calls
// determines the shard's digest. It must stay the same in every release.

// resetComponents empties each component, and gives it what it needs.
func (t *Tasks) resetComponents() {
	shared := &t.applyContext
	t.booked = reservations{applyContext: shared}
	t.mail = mail{applyContext: shared}
	t.outbox = outbox{changed: &t.extras}
	t.limits = limitTable{applyContext: shared, outbox: &t.outbox, changed: &t.extras}
	t.store = rowStore{applyContext: shared}
	t.stepRows = stepRows{store: &t.store}
	t.keyedRows = keyedRows{applyContext: shared, store: &t.store}
}

// Auxiliary rows of a task shard's checkpoint:
//
//	'x' zeros           highest outbox sequence number
//	'x' Letter.Seq      destination shard (a number) and command
//	's' task ID         marks an unresolved failed rollback (one byte)
//	'r' zeros           highest reservation epoch and place (two numbers)
//	'r' reservation ID  see Reservation.appendRow
//	'm' zeros           highest message number
//	'm' Message.Number  see Message.appendRow
const (
	prefixOutbox      = 'x'
	prefixStuck       = 's'
	prefixReservation = 'r'
	prefixMessage     = 'm'
)

// extra identifies an auxiliary row or an idempotency key row.
type extra struct {
	prefix byte
	name   [16]byte
	era    uint32 // for key rows only
}

// changedRows lists the rows that the next Freeze must write or delete, possibly with duplicates.
type changedRows []extra

func (c *changedRows) add(prefix byte, name [16]byte) {
	*c = append(*c, extra{prefix: prefix, name: name})
}

func seqRowName(seq uint64) (name [16]byte) {
	binary.BigEndian.PutUint64(name[8:], seq)
	return name
}

// freezeExtras encodes the auxiliary rows that changed.
func (t *Tasks) freezeExtras() {
	slices.SortFunc(t.extras, func(a, b extra) int {
		return cmp.Or(cmp.Compare(a.prefix, b.prefix), cmp.Compare(a.era, b.era), bytes.Compare(a.name[:], b.name[:]))
	})
	for _, x := range slices.Compact(t.extras) {
		if x.prefix == prefixKey {
			t.freezeGoneKey(x)
			continue
		}
		key := appendRowKey(nil, x.prefix, &x.name)
		if value := t.extraRow(x); value != nil {
			t.rows.puts = append(t.rows.puts, shard.KV{key, value})
		} else {
			t.rows.deletes = append(t.rows.deletes, key)
		}
	}
	t.extras = t.extras[:0]
	t.booked.freeze(&t.rows)
	t.mail.freeze(&t.rows)
}

// extraRow encodes an auxiliary row, or returns nil if it was deleted.
func (t *Tasks) extraRow(x extra) []byte {
	switch {
	case x.prefix == prefixPin:
		return t.pins.row(x.name)
	case x.prefix == prefixTombstone || x.prefix == prefixTombstoneKey:
		return t.pending[x].value
	case x.prefix == prefixSchedule:
		return t.schedules.row(x.name)
	case x.prefix >= prefixLimit && x.prefix <= prefixLimitRequest:
		return t.limits.row(x)
	case x.prefix == prefixStuck:
		if _, ok := slices.BinarySearchFunc(t.stuck, shard.TaskID(x.name), shard.TaskID.Compare); ok {
			return []byte{1}
		}
		return nil
	}
	return t.outbox.row(x.name)
}

// restoreExtras loads the auxiliary rows from the checkpoint.
func (t *Tasks) restoreExtras() error {
	var bad error
	scan := func(prefix byte, fn func(name [16]byte, r *wire.Reader)) error {
		from, to := prefixRange(prefix)
		err := t.cold.Scan(from, to, func(key, value []byte) bool {
			if bad = checkRowKey(key); bad != nil {
				return false
			}
			r := wire.NewReader(value)
			fn([16]byte(key[1:]), &r)
			if err := r.End(); err != nil {
				bad = fmt.Errorf("row %x: %w", key, err)
			}
			return bad == nil
		})
		return cmp.Or(err, bad)
	}
	if err := scan(prefixOutbox, t.outbox.restore); err != nil {
		return err
	}
	err := scan(prefixStuck, func(name [16]byte, r *wire.Reader) {
		if r.U8() != 1 {
			r.Fail("invalid failed-rollback marker")
		}
		t.stuck = append(t.stuck, shard.TaskID(name))
	})
	if err != nil {
		return err
	}
	if err = cmp.Or(scan(prefixPin, t.pins.restore), scan(prefixSchedule, t.schedules.restore), t.limits.restore(scan)); err != nil {
		return err
	}
	if err = scan(prefixReservation, t.booked.restore); err != nil {
		return err
	}
	return scan(prefixMessage, t.mail.restore)
}

// digestExtras adds the auxiliary state to the shard's digest.
func (t *Tasks) digestExtras(h uint64) uint64 {
	h = t.outbox.digest(h)
	h += t.schedules.sum
	for i := range t.stuck {
		h = wire.HashBytes(h, t.stuck[i][:])
	}
	return t.mail.digest(t.booked.digest(h + t.pins.sum + t.limits.sum))
}

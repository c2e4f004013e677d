package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Letter is a cross-shard message that carries a command. Letters are replicated state, and the
// shard leader redelivers them until an [Ack] removes them. Their commands are idempotent, so
// duplicates are harmless.
type Letter struct {
	Seq     uint64
	Shard   uint32 // destination shard; for a [SagaAsk], the sending shard
	Command []byte
}

// outbox holds unacknowledged cross-shard messages, sorted by Seq.
type outbox struct {
	last    uint64 // highest Seq assigned
	letters []Letter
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

func seqRowName(seq uint64) (name [16]byte) {
	binary.BigEndian.PutUint64(name[8:], seq)
	return name
}

// Outbox returns up to limit unacknowledged cross-shard messages, oldest first. Callers must not
// modify their commands.
func (t *Tasks) Outbox(limit int) []Letter {
	n := min(limit, len(t.outbox.letters))
	return slices.Clone(t.outbox.letters[:n])
}

// OutboxFrom iterates over the unacknowledged messages whose Seq is at least seq, oldest first.
func (t *Tasks) OutboxFrom(seq uint64) iter.Seq[Letter] {
	first, _ := slices.BinarySearchFunc(t.outbox.letters, seq, func(l Letter, seq uint64) int { return cmp.Compare(l.Seq, seq) })
	return slices.Values(t.outbox.letters[first:])
}

// IsSagaAsk reports whether the message is a [SagaAsk].
func (l Letter) IsSagaAsk() bool { return len(l.Command) > 1 && wire.Kind(l.Command[1]) == kindSagaAsk }

// Stuck returns the IDs of tasks with an unresolved failed rollback, in ascending order.
func (t *Tasks) Stuck() []shard.TaskID { return slices.Clone(t.stuck) }

func (t *Tasks) sendToShard(shard uint32, c shard.Command) {
	message := c
	if wrapper, ok := c.(*TakeClasses); ok && wrapper.Report != nil { // the repair of a report also sends its classes
		message = wrapper.Report
	}
	if !reconciled[message.CommandKind()] {
		panic(fmt.Sprintf("ledger: invariant: no entry of links repairs a lost message of kind %d", c.CommandKind()))
	}
	t.outbox.last++
	t.outbox.letters = append(t.outbox.letters, Letter{Seq: t.outbox.last, Shard: shard, Command: c.Append(nil)})
	t.extras = append(t.extras, extra{prefix: prefixOutbox, name: seqRowName(t.outbox.last)}, extra{prefix: prefixOutbox})
}

func (t *Tasks) ack(c *Ack) shard.Outcome {
	seqs := slices.Clone(c.Seqs)
	slices.Sort(seqs)
	letters, end := t.outbox.letters, 0
	for len(seqs) > 0 && end < len(letters) && letters[end].Seq <= seqs[len(seqs)-1] {
		end++
	}
	first := end // the remaining letters move towards the end, so that the cost does not depend on the later ones
	for i := end - 1; i >= 0; i-- {
		if _, ok := slices.BinarySearch(seqs, letters[i].Seq); ok {
			t.extras = append(t.extras, extra{prefix: prefixOutbox, name: seqRowName(letters[i].Seq)})
			continue
		}
		first--
		letters[first] = letters[i]
	}
	clear(letters[:first])
	if t.outbox.letters = letters[first:]; first == len(letters) {
		t.outbox.letters = nil
	}
	return shard.Outcome{Replayed: first == 0}
}

// setStuck adds a task to the list of failed rollbacks, or removes it.
func (t *Tasks) setStuck(e *entry, on bool) {
	i, ok := slices.BinarySearchFunc(t.stuck, e.id, shard.TaskID.Compare)
	if e.x.Stuck = on; on == ok {
		return
	}
	if on {
		t.stuck = slices.Insert(slices.Clone(t.stuck), i, e.id)
	} else {
		t.stuck = slices.Delete(slices.Clone(t.stuck), i, i+1)
	}
	t.extras = append(t.extras, extra{prefix: prefixStuck, name: e.id})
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
	case x.name == [16]byte{}:
		return wire.AppendUint(nil, t.outbox.last)
	}
	seq := binary.BigEndian.Uint64(x.name[8:])
	i, ok := slices.BinarySearchFunc(t.outbox.letters, seq, func(l Letter, seq uint64) int { return cmp.Compare(l.Seq, seq) })
	if !ok {
		return nil
	}
	return wire.AppendBytes(wire.AppendUint(nil, uint64(t.outbox.letters[i].Shard)), t.outbox.letters[i].Command)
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
	err := scan(prefixOutbox, func(name [16]byte, r *wire.Reader) {
		seq := binary.BigEndian.Uint64(name[8:])
		if name == ([16]byte{}) {
			t.outbox.last = r.Uint()
			return
		}
		l := Letter{Seq: seq, Shard: r.Uint32(), Command: wire.Clone(r.View())}
		if _, err := DecodeCommand(l.Command); err != nil || seq > t.outbox.last {
			r.Fail("a cross-shard message that was never queued")
		}
		t.outbox.letters = append(t.outbox.letters, l)
	})
	if err != nil {
		return err
	}
	err = scan(prefixStuck, func(name [16]byte, r *wire.Reader) {
		if r.U8() != 1 {
			r.Fail("invalid failed-rollback marker")
		}
		t.stuck = append(t.stuck, shard.TaskID(name))
	})
	if err != nil {
		return err
	}
	if err = cmp.Or(scan(prefixPin, t.pins.restore), scan(prefixSchedule, t.schedules.restore), t.loadLimits(scan)); err != nil {
		return err
	}
	if err = scan(prefixReservation, t.booked.restore); err != nil {
		return err
	}
	return scan(prefixMessage, t.mail.restore)
}

// digestExtras adds the auxiliary state to the shard's digest.
func (t *Tasks) digestExtras(h uint64) uint64 {
	if t.outbox.last > 0 {
		h = wire.Mix(h, t.outbox.last)
	}
	for i := range t.outbox.letters {
		h = wire.HashBytes(wire.Mix(h, t.outbox.letters[i].Seq), t.outbox.letters[i].Command)
	}
	h += t.schedules.sum
	for i := range t.stuck {
		h = wire.HashBytes(h, t.stuck[i][:])
	}
	return t.mail.digest(t.booked.digest(h + t.pins.sum + t.limits.sum))
}

// Ack removes delivered messages from the outbox.
type Ack struct{ Seqs []uint64 }

package task

import (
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

// outbox is the component that keeps cross-shard messages until they are acknowledged.
//
// It owns the letters, sorted by Seq, and their numbers. It needs only the list of changed rows. The sender decides what
// a letter says, and the shard leader delivers it.
type outbox struct {
	changed *changedRows

	last    uint64 // highest Seq assigned
	letters []Letter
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

// send queues a command for a shard. It panics for a kind that reconcile.go cannot repair after a loss of history.
func (o *outbox) send(shard uint32, c shard.Command) {
	message := c
	if wrapper, ok := c.(*TakeClasses); ok && wrapper.Report != nil { // the repair of a report also sends its classes
		message = wrapper.Report
	}
	if !reconciled[message.CommandKind()] {
		panic(fmt.Sprintf("ledger: invariant: no entry of links repairs a lost message of kind %d", c.CommandKind()))
	}
	o.last++
	o.letters = append(o.letters, Letter{Seq: o.last, Shard: shard, Command: c.Append(nil)})
	o.touch(o.last)
	o.touch(0)
}

// touch marks a letter's row as changed. Number 0 is the row of the counter.
func (o *outbox) touch(seq uint64) { o.changed.add(prefixOutbox, seqRowName(seq)) }

func (o *outbox) ack(c *Ack) shard.Outcome {
	seqs := slices.Clone(c.Seqs)
	slices.Sort(seqs)
	letters, end := o.letters, 0
	for len(seqs) > 0 && end < len(letters) && letters[end].Seq <= seqs[len(seqs)-1] {
		end++
	}
	first := end // the remaining letters move towards the end, so that the cost does not depend on the later ones
	for i := end - 1; i >= 0; i-- {
		if _, ok := slices.BinarySearch(seqs, letters[i].Seq); ok {
			o.touch(letters[i].Seq)
			continue
		}
		first--
		letters[first] = letters[i]
	}
	clear(letters[:first])
	o.letters = letters[first:]
	if first == len(letters) {
		o.letters = nil
	}
	return shard.Outcome{Replayed: first == 0}
}

// discard deletes the letters whose command kind is between first and last, inclusive.
func (o *outbox) discard(first, last wire.Kind) {
	o.letters = slices.DeleteFunc(o.letters, func(l Letter) bool {
		k := wire.Kind(l.Command[1])
		if k < first || k > last {
			return false
		}
		o.touch(l.Seq)
		return true
	})
}

// row encodes a row for the checkpoint, or returns nil if it was deleted.
func (o *outbox) row(name [16]byte) []byte {
	if name == [16]byte{} {
		return wire.AppendUint(nil, o.last)
	}
	seq := binary.BigEndian.Uint64(name[8:])
	i, ok := slices.BinarySearchFunc(o.letters, seq, func(l Letter, seq uint64) int { return cmp.Compare(l.Seq, seq) })
	if !ok {
		return nil
	}
	return wire.AppendBytes(wire.AppendUint(nil, uint64(o.letters[i].Shard)), o.letters[i].Command)
}

func (o *outbox) restore(name [16]byte, r *wire.Reader) {
	seq := binary.BigEndian.Uint64(name[8:])
	if name == ([16]byte{}) {
		o.last = r.Uint()
		return
	}
	l := Letter{Seq: seq, Shard: r.Uint32(), Command: wire.Clone(r.View())}
	if _, err := DecodeCommand(l.Command); err != nil || seq > o.last {
		r.Fail("a cross-shard message that was never queued")
	}
	o.letters = append(o.letters, l)
}

// digest adds the counter and the letters to the shard's digest.
func (o *outbox) digest(h uint64) uint64 {
	if o.last > 0 {
		h = wire.Mix(h, o.last)
	}
	for i := range o.letters {
		h = wire.HashBytes(wire.Mix(h, o.letters[i].Seq), o.letters[i].Command)
	}
	return h
}

// Ack removes delivered messages from the outbox.
type Ack struct{ Seqs []uint64 }

func (o *outbox) eachPendingSpawn(fn func(*Letter, *Spawn)) {
	for k := range o.letters {
		if l := &o.letters[k]; wire.Kind(l.Command[1]) == kindSpawn {
			fn(l, mustRead(DecodeCommand(l.Command)).(*Spawn))
		}
	}
}

// markSpawnsRestored sets [Spawn].Restored in the pending letters, because the lost history has probably delivered them.
func (o *outbox) markSpawnsRestored() {
	o.eachPendingSpawn(func(l *Letter, c *Spawn) {
		c.Restored = true
		l.Command = c.Append(nil)
		o.touch(l.Seq)
	})
}

// OutboxRange returns the Seq of the oldest unacknowledged message, or last+1, and the highest Seq assigned.
func (t *Tasks) OutboxRange() (first, last uint64) {
	if len(t.outbox.letters) == 0 {
		return t.outbox.last + 1, t.outbox.last
	}
	return t.outbox.letters[0].Seq, t.outbox.last
}

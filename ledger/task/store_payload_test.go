//lint:file-ignore SA1019 Releases up to 0.4.0 stored the blocks of s2.Encode, so replicas must still read them.

package task

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// prose returns a compressible JSON string of n bytes.
func prose(topic string, n int) []byte {
	return []byte(`"` + strings.Repeat("a sentence about "+topic+". ", n/16+1)[:n-2] + `"`)
}

// noise returns an incompressible JSON string of n bytes.
func noise(seed uint64, n int) []byte {
	r, b := rand.New(rand.NewPCG(seed, 0)), make([]byte, n)
	for i := range b {
		b[i] = byte('0' + r.IntN(43))
	}
	b[0], b[n-1] = '"', '"'
	return b
}

// payloadShard is a shard with helpers for the tests in this file.
type payloadShard struct {
	*replica
	t *testing.T
}

func newPayloadShard(t *testing.T, format uint8) payloadShard {
	p := payloadShard{newReplica(t), t}
	p.must(&shard.AuditFormat{Version: shard.AuditFormatNow})
	p.must(&shard.Format{Version: format})
	return p
}

func (p payloadShard) apply(c shard.Command) shard.Outcome {
	o, _ := p.s.Apply(shard.At{Index: 1, Term: 1, TimeMillis: 1000}, c.Append(nil), nil)
	return o
}

func (p payloadShard) must(c shard.Command) shard.Outcome {
	p.t.Helper()
	o := p.apply(c)
	if o.Code != shard.OK {
		p.t.Fatalf("%T: %+v", c, o)
	}
	return o
}

// checkpoint writes a checkpoint and returns the total size of its rows.
func (p payloadShard) checkpoint() (size int) {
	puts, deletes, meta := p.s.Freeze()
	for _, kv := range puts {
		size += len(kv.Value)
	}
	p.cold.Write(puts, deletes)
	p.meta = meta
	p.s.Thaw()
	return size
}

func (p payloadShard) task(id shard.TaskID) Task {
	p.t.Helper()
	x, ok, err := p.s.Task(id)
	if !ok || err != nil {
		p.t.Fatalf("task %s: %v, %v", id, ok, err)
	}
	return x
}

func (p payloadShard) retained() int {
	_, specs := p.s.InMemory()
	return specs + p.s.UnwrittenPayloadBytes()
}

func (p payloadShard) payloadRows() (n int) {
	for key := range p.cold.Rows {
		if key[0] == prefixPayload {
			n++
		}
	}
	return n
}

func largeSubmit(serial uint64, input, context []byte) *Submit {
	s := testSpec()
	s.Input, s.Context, s.Compliance = input, context, []byte(`{"after":"the context"}`)
	return submitOf(shard.NewTaskID(1, 1, serial), s)
}

func compress(c shard.Command) shard.Command { return new(Compressor).Compress(c) }

func TestWaitingTasksKeepPayloadsOnDisk(t *testing.T) {
	for _, size := range []int{StoredPayloadBytes, 64 << 10, 1 << 20} {
		p := newPayloadShard(t, shard.Format3)
		submits := []*Submit{largeSubmit(1, prose("x", size), nil), largeSubmit(2, noise(1, size), []byte(`1`)), largeSubmit(3, []byte(`1`), prose("y", size)),
			largeSubmit(4, prose("z", size), noise(2, size))}
		var logical int64
		for _, c := range submits {
			p.must(compress(c))
			logical += int64(len(c.Spec.Append(nil)))
		}
		check := func(when string, onDisk bool) {
			t.Helper()
			before := p.cold.Gets.Load()
			for _, c := range submits {
				var offer Task
				if !p.s.Offer(&c.ID, &offer) || !bytes.Equal(offer.Spec.Input, c.Spec.Input) || !reflect.DeepEqual(p.task(c.ID).Spec, c.Spec) {
					t.Errorf("%d bytes, %s: task %s differs from its submission", size, when, c.ID)
				}
			}
			if read := p.cold.Gets.Load() > before; read != onDisk || onDisk && p.retained() > 100*len(submits) {
				t.Errorf("%d bytes, %s: read from disk: %v; %d bytes in memory", size, when, read, p.retained())
			}
			if w := p.s.Waiting("", nil)["default"]; w.Bytes != logical {
				t.Errorf("%d bytes, %s: %d bytes count towards the quota, want %d", size, when, w.Bytes, logical)
			}
			checkInvariants(t, p.s)
		}
		check("just submitted", false)
		p.checkpoint()
		check("after a checkpoint", true)
		if err := p.s.Restore(p.meta); err != nil {
			t.Fatal(err)
		}
		check("after a restart", true)
		for _, c := range submits {
			p.must(&Complete{ID: c.ID, Agent: "w", Epoch: 1})
		}
		if written := p.checkpoint(); written > 300*len(submits) {
			t.Errorf("%d bytes: completing the tasks wrote %d bytes", size, written)
		}
	}
}

func TestPayloadsMoveOnUpgrade(t *testing.T) {
	p := newPayloadShard(t, shard.Format2)
	waiting, failed := largeSubmit(1, prose("x", 64<<10), nil), largeSubmit(2, noise(1, 64<<10), nil)
	if o := p.apply(compress(waiting)); o.Code != shard.UpgradeNotFinished {
		t.Fatalf("a compressed command in format 2: %+v", o)
	}
	p.must(waiting)
	p.must(failed)
	p.must(&Fail{ID: failed.ID, Agent: "w", Epoch: 1, Result: prose("y", 64<<10)})
	p.checkpoint()
	for key, row := range p.cold.Rows {
		if key[0] == prefixPayload || row[0] != wire.RowVersion {
			t.Fatalf("format 2 wrote row %x of version %d", key, row[0])
		}
	}
	p.must(&shard.Format{Version: shard.Format3})
	p.must(&Retry{ID: failed.ID})
	if p.checkpoint(); p.retained() > 200 {
		t.Errorf("%d bytes are still in memory", p.retained())
	}
	for _, c := range []*Submit{waiting, failed} {
		if o := p.must(compress(c)); !o.Replayed || !reflect.DeepEqual(p.task(c.ID).Spec, c.Spec) {
			t.Errorf("task %s differs from its submission; repeating it gives %+v", c.ID, o)
		}
	}
}

func TestEraseAndEvictDeletePayloads(t *testing.T) {
	p := newPayloadShard(t, shard.Format3)
	var ids []shard.TaskID
	for i := range uint64(4) {
		c := largeSubmit(i, prose("x", reclaimBytes/4), prose("y", 4<<10))
		p.must(compress(c))
		p.must(compress(&Complete{ID: c.ID, Agent: "w", Epoch: 1, Result: prose("z", reclaimBytes/4)}))
		ids = append(ids, c.ID)
	}
	p.checkpoint()
	peeked, _, _ := p.s.Peek(ids[0])
	p.must(&Erase{ID: ids[0]})
	purged := p.s.Purgeable()
	for key, row := range p.cold.Rows {
		covered := slices.ContainsFunc(purged, func(r shard.KeyRange) bool { return string(r.First) <= key && key <= string(r.Last) })
		if strings.Contains(key, string(ids[0][:])) && len(row) > len(ids[0]) && !covered {
			t.Errorf("row %x of the erased task is not purged", key)
		}
	}
	p.checkpoint()
	if x := p.task(ids[0]); p.payloadRows() != 9 || len(x.Spec.Input)+len(x.Spec.Context)+len(x.Result) > 0 {
		t.Errorf("%d payloads are left, and the input has %d bytes", p.payloadRows(), len(x.Spec.Input))
	}
	if err := peeked.Load(AllPayloads); !errors.Is(err, ErrPayloadGone) {
		t.Errorf("loading a task that was erased after it was read: %v", err)
	}
	p.must(&Evict{BeforeMillis: 2000, IDs: ids})
	ranges := p.s.Reclaimable()
	for key := range p.cold.Rows {
		if key[0] == prefixPayload && (len(ranges) != 1 || key < string(ranges[0].First) || key > string(ranges[0].Last)) {
			t.Errorf("payload %x is outside %x", key, ranges)
		}
	}
	if p.checkpoint(); p.payloadRows() != 0 || p.s.Reclaimable() != nil {
		t.Errorf("%d payloads are left", p.payloadRows())
	}
}

func TestHooksSeeStoredPayloads(t *testing.T) {
	p := newPayloadShard(t, shard.Format3)
	s, m := testSpec(), Terms{Self: true, Rollback: Hook{Action: "undo", Target: "it"}}
	s.Input = prose("x", maxEchoBytes)
	id, result := shard.NewTaskID(1, 1, 1), prose("y", 20<<10)
	o := p.must(compress(&Declare{ID: id, RequestHash: DeclareHash(&s, &m), Spec: s, Terms: m, Agent: "w"}))
	p.checkpoint()
	p.must(&Complete{ID: id, Agent: "w", Epoch: o.Epoch, Result: result})
	p.checkpoint()
	if o := p.apply(compress(&Complete{ID: id, Agent: "w", Epoch: o.Epoch, Result: result})); !o.Replayed {
		t.Errorf("the same result again: %+v", o)
	}
	if o := p.apply(&Complete{ID: id, Agent: "w", Epoch: o.Epoch}); o.Code != shard.ResultDiffers {
		t.Errorf("another result: %+v", o)
	}
	p.must(&Rollback{ID: id, By: "someone"})
	p.checkpoint()
	want := fmt.Sprintf(`"input":%s,"result":%s}`, s.Input, result)
	if got := p.task(p.task(id).Txn.Rollback).Spec.Context; !bytes.HasSuffix(got, []byte(want)) || p.retained() > 500 {
		t.Errorf("the hook's context has %d bytes, and %d are in memory", len(got), p.retained())
	}
}

func TestRestateReplacesStoredContext(t *testing.T) {
	p := newPayloadShard(t, shard.Format3)
	s, m := testSpec(), Terms{Self: true, Approvers: 1}
	s.Input, s.Context = prose("x", 20<<10), prose("y", 20<<10)
	id, hash := shard.NewTaskID(1, 1, 1), DeclareHash(&s, &m)
	p.must(compress(&Declare{ID: id, RequestHash: hash, Spec: s, Terms: m, Agent: "w"}))
	for i, context := range [][]byte{prose("z", 20<<10), []byte(`{}`)} {
		p.checkpoint()
		was := hash
		hash[0]++
		p.must(&Restate{ID: id, Was: was, RequestHash: hash, Context: context})
		p.checkpoint()
		if s.Context = context; !reflect.DeepEqual(p.task(id).Spec, s) || p.payloadRows() != 2-i {
			t.Errorf("context %d: the spec differs, or %d payloads are stored", i, p.payloadRows())
		}
	}
}

func TestUnreadablePayloadIsAnError(t *testing.T) {
	for name, damage := range map[string]func(c *ledgertest.MemCold, key string){
		"I/O error": func(c *ledgertest.MemCold, _ string) { c.Fail = ledgertest.ErrDisk },
		"missing":   func(c *ledgertest.MemCold, key string) { c.Write(nil, [][]byte{[]byte(key)}) },
		"changed":   func(c *ledgertest.MemCold, key string) { c.Rows[key][100] ^= 1 },
	} {
		p := newPayloadShard(t, shard.Format3)
		c := largeSubmit(1, noise(1, 4<<10), nil)
		p.must(c)
		p.checkpoint()
		damage(p.cold, p.cold.Keys[len(p.cold.Keys)-1])
		_, found, err := p.s.Task(c.ID)
		_, listErr := p.s.List(Query{States: []shard.State{shard.StateReady}})
		if found || err == nil || listErr == nil || p.s.Offer(&c.ID, new(Task)) {
			t.Errorf("%s: found %v, %v; listing: %v", name, found, err, listErr)
		}
		if x, found, err := p.s.Peek(c.ID); !found || err != nil || x.Loaded() {
			t.Errorf("%s: peeking: %v, %v", name, found, err)
		}
	}
}

func TestInvalidCompressedPayloadsChangeNothing(t *testing.T) {
	field := func(block []byte) compressedField { return compressedField{block, checksum(block)} }
	good := s2.Encode(nil, prose("x", 64<<10))
	claims := func(n uint64) compressedField { return field(append(binary.AppendUvarint(nil, n), 0, 'x')) }
	submit, complete := largeSubmit(2, nil, nil), &Complete{ID: shard.NewTaskID(1, 1, 1), Agent: "w", Epoch: 1}
	for name, c := range map[string]*Compressed{
		"wrong checksum":     {submit, [taskSlots]compressedField{{good, checksum(good) + 1}}},
		"no length":          {submit, [taskSlots]compressedField{field([]byte{0x80})}},
		"4 GiB":              {submit, [taskSlots]compressedField{claims(1<<32 - 1)}},
		"too large together": {submit, [taskSlots]compressedField{claims(shard.MaxCommandBytes / 2), claims(shard.MaxCommandBytes/2 + 1)}},
		"too small":          {submit, [taskSlots]compressedField{field(s2.Encode(nil, []byte(`1`)))}},
		"wrong field":        {submit, [taskSlots]compressedField{slotResult: field(good)}},
		"both forms":         {largeSubmit(2, []byte(`1`), nil), [taskSlots]compressedField{field(good)}},
		"truncated":          {complete, [taskSlots]compressedField{slotResult: field(good[:len(good)-1])}},
	} {
		p := newPayloadShard(t, shard.Format3)
		p.must(largeSubmit(1, nil, nil))
		before := p.s.Digest()
		if o := p.apply(c); o.Code != shard.Invalid || p.s.Digest() != before || p.s.UnwrittenPayloadBytes() != 0 {
			t.Errorf("%s: %+v", name, o)
		}
	}
	for _, inner := range []shard.Command{&Compressed{Command: submit}, &Due{}} {
		if _, err := DecodeCommand((&Compressed{Command: inner}).Append(nil)); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("a compressed %T: %v", inner, err)
		}
	}
}

func TestCompressorCompressesOnlyWhatPays(t *testing.T) {
	huge := largeSubmit(1, prose("x", 64<<10), nil)
	huge.Spec.Rollback = prose("x", maxUncompressedBytes)
	for name, tc := range map[string]struct {
		c    *Submit
		want bool
	}{
		"small":             {largeSubmit(1, prose("x", CompressedPayloadBytes-1), nil), false},
		"large":             {largeSubmit(1, prose("x", CompressedPayloadBytes), nil), true},
		"random":            {largeSubmit(1, noise(1, 64<<10), nil), false},
		"half random":       {largeSubmit(1, append(noise(1, 32<<10), prose("x", 32<<10)...), nil), true},
		"large other field": {huge, false},
	} {
		before := tc.c.Append(nil)
		if got := compress(tc.c); (got != shard.Command(tc.c)) != tc.want || !bytes.Equal(tc.c.Append(nil), before) {
			t.Errorf("%s: the result is a %T, or the original changed", name, got)
		}
	}
}

// TestLargeRequestHash checks that hashing in pieces equals hashing the encoding.
func TestLargeRequestHash(t *testing.T) {
	for _, n := range []int{2, 127, 128, 300, 64 << 10} {
		s := largeSubmit(1, prose("x", n), prose("y", n)).Spec
		if RequestHash(&s) != wire.Digest(s.Append(nil)) || DeclareHash(&s, &Terms{Self: true}) != wire.Digest(append(s.Append(nil), 1, 0, 0)) {
			t.Errorf("the hashes differ at %d bytes", n)
		}
	}
}

// TestReplayWithPayloads is TestReplay for large payloads. A log with compressed commands must also
// give the same tasks and audit records as the original, and leave no payload without a task.
func TestReplayWithPayloads(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		r := testseed.Rand(seed, 1)
		log, at := randomLog(r, *opsFlag/4)
		upgrade := len(log) / 4
		log[upgrade] = (&shard.Format{Version: shard.Format3}).Append(nil)
		original := newReplica(t)
		for i := range log {
			c, err := DecodeCommand(log[i])
			if err != nil {
				c, _, _ = shard.DecodeCommand(log[i])
			}
			for _, field := range fieldsOf(c) {
				if field != nil && r.IntN(2) == 0 {
					*field = slices.Concat(*field, bytes.Repeat([]byte{' '}, r.IntN(2*CompressedPayloadBytes)))
				}
			}
			log[i] = c.Append(nil)
			if original.s.Apply(at[i], log[i], nil); i > upgrade {
				log[i] = compress(c).Append(nil)
			}
		}
		p := payloadShard{replayLog(t, r, log, at), t}
		all := checkList(t, p.s, Query{})
		if p.s.Head() != original.s.Head() || !reflect.DeepEqual(all, checkList(t, original.s, Query{})) {
			t.Fatalf("seed %d: compression changed the audit log or the tasks", seed)
		}
		p.checkpoint()
		refs := 0
		for i := range all {
			_, e := p.s.find(all[i].ID)
			for s := range taskSlots {
				refs += min(int(e.stored.ref(s).size), 1)
			}
		}
		if refs == 0 || refs != p.payloadRows() || p.s.UnwrittenPayloadBytes() != 0 {
			t.Errorf("seed %d: %d references, %d payloads, %d unwritten bytes", seed, refs, p.payloadRows(), p.s.UnwrittenPayloadBytes())
		}
	}
}

// FuzzCompressedPayload checks that no block with a valid checksum stops a replica or yields a payload
// of another size.
func FuzzCompressedPayload(f *testing.F) {
	block := s2.Encode(nil, prose("x", StoredPayloadBytes))
	f.Add(block)
	f.Add(block[:len(block)-1])
	f.Fuzz(func(t *testing.T, block []byte) {
		p := newPayloadShard(t, shard.Format3)
		c, field := largeSubmit(1, nil, nil), compressedField{nilIfEmpty(block), checksum(block)}
		p.apply(&Compressed{c, [taskSlots]compressedField{field}})
		p.apply(&Compressed{&Complete{ID: c.ID, Agent: "w", Epoch: 1}, [taskSlots]compressedField{slotResult: field}})
		p.checkpoint()
		if x, found, _ := p.s.Task(c.ID); found {
			if size, _ := s2.DecodedLen(block); len(x.Spec.Input) != size || !bytes.Equal(x.Result, x.Spec.Input) {
				t.Errorf("a block of %d bytes gives an input of %d and a result of %d", size, len(x.Spec.Input), len(x.Result))
			}
		}
	})
}

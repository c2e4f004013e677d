package task

import (
	"runtime"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// TestTableAndOrder compares the hash tables and the ordered index with plain maps and slices.
func TestTableAndOrder(t *testing.T) {
	r := testseed.Rand(1, 2)
	var s slab
	byID := newTable(&s, false)
	o := order{places: &s}
	model := map[shard.TaskID]uint32{}
	var ids []shard.TaskID
	enter := func(id shard.TaskID) {
		i, e := s.take()
		e.id = id
		byID.add(i)
		o.add(id, i)
		model[id] = i
		ids = append(ids, id)
	}
	for round := range 60 {
		for range r.IntN(400) {
			enter(shard.NewTaskID(1, int64(round*100)+r.Int64N(500), r.Uint64()))
		}
		r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		drop := r.IntN(len(ids) + 1)
		if round%7 == 0 {
			drop = len(ids)
		}
		for _, id := range ids[:drop] {
			i := byID.find((*[16]byte)(&id))
			if i != model[id] {
				t.Fatalf("%s at %d, want %d", id, i, model[id])
			}
			byID.remove(i)
			o.drop(id)
			s.put(i)
			delete(model, id)
		}
		o.sweep()
		gone := ids[:drop]
		ids = ids[drop:]
		for len(gone) > 0 && r.IntN(3) > 0 { // reinsert, possibly at the old position
			ids = slices.Clone(ids)
			enter(gone[len(gone)-1])
			gone = gone[:len(gone)-1]
		}
		for _, id := range gone {
			if byID.find((*[16]byte)(&id)) != 0 {
				t.Fatalf("%s was not removed", id)
			}
		}
		want := slices.Clone(ids)
		slices.SortFunc(want, shard.TaskID.Compare)
		for _, from := range append([]shard.TaskID{{}, shard.NewTaskID(1, int64(round*100), 1<<63)}, want...) {
			k, _ := slices.BinarySearchFunc(want, from, func(a, b shard.TaskID) int {
				if a.Compare(b) <= 0 {
					return -1
				}
				return 1
			})
			w := o.from(from)
			for n := 0; n < 5; n++ {
				it, ok := w.peek()
				if ok != (k+n < len(want)) || ok && (it.id != want[k+n] || it.place != model[it.id]) {
					t.Fatalf("round %d: item %d after %s: %v %v", round, n, from, it, ok)
				}
				w.next()
			}
		}
		if byID.count() != len(model) || s.used != len(model) {
			t.Fatalf("%d in the table, %d in the slab, want %d", byID.count(), s.used, len(model))
		}
	}
}

// TestBloom checks for no false negatives and few false positives.
func TestBloom(t *testing.T) {
	if testing.Short() {
		t.Skip("measures the error rate of many keys")
	}
	t.Run("keys", func(t *testing.T) { testBloom(t, bloom{}) })
	t.Run("ids", func(t *testing.T) { testBloom(t, bloom{ids: true}) })
}

func testBloom(t *testing.T, f bloom) {
	name := func(i uint64) *[16]byte {
		id := shard.NewTaskID(1, int64(i/100), wire.Mix(i, 77))
		return (*[16]byte)(&id)
	}
	const n = 3 * bloomFirstNames
	if f.mayHave(name(1)) {
		t.Fatal("an empty filter reports a name as present")
	}
	for i := range uint64(n) {
		f.add(name(i))
	}
	for i := range uint64(n) {
		if !f.mayHave(name(i)) {
			t.Fatalf("false negative for name %d", i)
		}
	}
	wrong := 0
	for i := range uint64(n) {
		if f.mayHave(name(n + i)) {
			wrong++
		}
	}
	if limit := n * 5 / 1000; wrong > limit {
		t.Errorf("%d false positives among %d absent names, want at most %d", wrong, n, limit)
	}
	if len(f.layers) != 2 {
		t.Errorf("%d layers", len(f.layers))
	}
	// The first insert into a multi-megabyte layer allocates no more than other inserts.
	grown := bloom{layers: []bloomLayer{{mask: 1<<19 - 1}}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	grown.add(new([16]byte))
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 256<<10 || grown.layers[1].capacityLeft < 4*bloomBlockNames<<19-1 {
		t.Errorf("one insert allocated %d bytes; the next layer has capacity for %d names", after.TotalAlloc-before.TotalAlloc, grown.layers[1].capacityLeft)
	}
}

// TestDelays checks the full range of delays for overflow.
func TestDelays(t *testing.T) {
	for _, c := range []struct {
		p    RetryPolicy
		n    uint32
		want int64
	}{
		{RetryPolicy{InitialDelayMillis: 1000, MaxDelayMillis: 60_000}, 1, 1000},
		{RetryPolicy{InitialDelayMillis: 1000, MaxDelayMillis: 60_000}, 6, 32_000},
		{RetryPolicy{InitialDelayMillis: 1000, MaxDelayMillis: 60_000}, 7, 60_000},
		{RetryPolicy{InitialDelayMillis: 1000, MaxDelayMillis: 60_000}, 1 << 31, 60_000},
		{RetryPolicy{InitialDelayMillis: 5000, MaxDelayMillis: 1000}, 1, 1000},
		{RetryPolicy{InitialDelayMillis: 1}, 1 << 31, maxDelayMillis},
		{RetryPolicy{InitialDelayMillis: 1 << 62}, 2, maxDelayMillis},
		{RetryPolicy{InitialDelayMillis: 0, MaxDelayMillis: 5}, 9, 0},
		{RetryPolicy{Backoff: BackoffLinear, InitialDelayMillis: 1000}, 7, 7000},
		{RetryPolicy{Backoff: BackoffLinear, InitialDelayMillis: 1 << 40}, 1<<32 - 1, maxDelayMillis},
		{RetryPolicy{Backoff: BackoffFixed, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}, 50, 1000},
	} {
		if got := c.p.delayMillis(c.n); got != c.want {
			t.Errorf("%+v after %d: %d ms, want %d", c.p, c.n, got, c.want)
		}
	}
}

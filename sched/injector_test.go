package sched

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"pgregory.net/rapid"
)

func TestInjectorModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q injector
		var model []item
		next := Handle(0)
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				xs := make([]item, rapid.IntRange(1, 700).Draw(t, "n"))
				for i := range xs {
					xs[i] = item{Handle: next, ReadyMillis: int64(next%7) - 3}
					next++
				}
				q.push(xs)
				model = append(model, xs...)
			},
			"take": func(t *rapid.T) {
				buf := make([]Handle, rapid.IntRange(0, 700).Draw(t, "n"))
				n, _ := q.take(buf)
				if n > len(model) || n == 0 && len(model) > 0 && len(buf) > 0 {
					t.Fatalf("took %d of %d", n, len(model))
				}
				for i, h := range buf[:n] {
					if h != model[i].Handle {
						t.Fatalf("handle %d, want %d", h, model[i].Handle)
					}
				}
				model = model[n:]
			},
			"": func(t *rapid.T) {
				if q.len() != len(model) {
					t.Fatalf("len %d, want %d", q.len(), len(model))
				}
				_, _, millis, ok := q.front()
				if ok != (len(model) > 0) || ok && millis != model[0].ReadyMillis {
					t.Fatalf("front %d %t", millis, ok)
				}
			},
		})
	})
}

// TestInjectorVoids stalls a pusher between reserving and stamping its slots. Takers wait for the
// last slot but void one that has a successor, and the pusher then retries.
func TestInjectorVoids(t *testing.T) {
	var q injector
	q.push([]item{{Handle: 1}})
	b := q.tail.Load()
	b.enq.Add(1) // the slow pusher's slot
	buf := make([]Handle, 8)
	if n, _ := q.take(buf); n != 1 || buf[0] != 1 {
		t.Fatalf("took %d", n)
	}
	if n, _ := q.take(buf); n != 0 || b.stamps[1].Load()&maxLife == b.life {
		t.Fatal("the last slot was voided, which could starve a pusher")
	}
	q.push([]item{{Handle: 3}, {Handle: 4}})
	if n, _ := q.take(buf); n != 2 || buf[0] != 3 || buf[1] != 4 {
		t.Fatalf("took %v", buf[:n])
	}
	if b.publish(1, 1, 0) {
		t.Fatal("the slow pusher could publish to a slot that takers have skipped")
	}
	if q.len() != 0 {
		t.Fatalf("len %d", q.len())
	}
}

// TestInjectorVoidsAcrossBlocks is TestInjectorVoids with the stalled slot at the end of its block.
func TestInjectorVoidsAcrossBlocks(t *testing.T) {
	var q injector
	xs := make([]item, blockSlots-1)
	q.push(xs)
	buf := make([]Handle, blockSlots)
	for n := 0; n < len(xs); {
		k, _ := q.take(buf)
		n += k
	}
	q.tail.Load().enq.Add(1)
	q.push([]item{{Handle: 9}})
	if n, _ := q.take(buf); n != 1 || buf[0] != 9 {
		t.Fatalf("took %v", buf[:n])
	}
}

// TestInjectorVoidedPush checks that a pusher retries handles whose slots were voided.
func TestInjectorVoidedPush(t *testing.T) {
	var q injector
	q.push([]item{{Handle: 1}})
	b := q.tail.Load()
	b.stamps[1].Store(b.life)
	b.stamps[3].Store(b.life)
	q.push([]item{{Handle: 2, ReadyMillis: 5}, {Handle: 3, ReadyMillis: 5}, {Handle: 4, ReadyMillis: 6}})
	if x := b.stamps[4].Load(); x != 5<<stampBits|2<<lifeBits|b.life {
		t.Errorf("the voided run was pushed again as %x", x)
	}
	buf := make([]Handle, 8)
	n := 0
	for k := 1; k > 0; n += k { // the remainder of a voided run stops a take
		k, _ = q.take(buf[n:])
	}
	slices.Sort(buf[:n])
	if !slices.Equal(buf[:n], []Handle{1, 2, 3, 4}) {
		t.Errorf("took %v", buf[:n])
	}
}

// TestInjectorStress counts the handles taken from concurrent single and batch pushes. It uses more
// threads than cores, so that pushers are preempted before stamping and their slots are voided.
func TestInjectorStress(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	const pushers, each = 4, 20_000
	var q injector
	acc := newAccount(pushers * each)
	var wg sync.WaitGroup
	for p := range pushers {
		wg.Go(func() {
			for i := 0; i < each; {
				k := min(1+i%3*5, each-i)
				xs := make([]item, k)
				for j := range xs {
					xs[j].Handle = Handle(p*each + i + j)
				}
				q.push(xs)
				i += k
			}
		})
	}
	for range 3 {
		wg.Go(func() {
			buf := make([]Handle, 50)
			for acc.left.Load() > 0 {
				n, _ := q.take(buf)
				acc.got(buf[:n])
				if n == 0 {
					runtime.Gosched()
				}
			}
		})
	}
	wg.Wait()
	if err := acc.check(); err != nil {
		t.Fatal(err)
	}
}

// TestBlocksAreReused cycles through more nodes than a block has generations, with a backlog of
// two nodes.
func TestBlocksAreReused(t *testing.T) {
	const backlog = 2 * blockSlots
	var q injector
	var most uint64
	buf := make([]Handle, 1)
	for h := range Handle(blockSlots * 3 * maxLife) {
		q.push([]item{{Handle: h, ReadyMillis: int64(h)}})
		life := q.tail.Load().life
		if most = max(most, life); life == 0 || life > maxLife {
			t.Fatalf("life %d", life)
		}
		if h < backlog {
			continue
		}
		if n, _ := q.take(buf); n != 1 || buf[0] != h-backlog {
			t.Fatalf("took %d: %d, want %d", n, buf[0], h-backlog)
		}
	}
	if t.Logf("up to %d generations", most); most < 3 { // sync.Pool drops items under the race detector
		t.Errorf("no block had more than %d generations", most)
	}
}

func TestSizes(t *testing.T) {
	if n := unsafe.Sizeof(block{}); n <= 3072-16 || n > 3072 {
		t.Errorf("a block is %d bytes, not a size class", n)
	}
	for name, off := range map[string]uintptr{
		"lane.tail": unsafe.Offsetof(lane{}.tail), "lane.handles": unsafe.Offsetof(lane{}.handles),
		"node.deq":      unsafe.Offsetof(node{}.deq),
		"injector.tail": unsafe.Offsetof(injector{}.tail), "bitPage.words": unsafe.Offsetof(bitPage{}.words),
	} {
		if off%cacheLine != 0 {
			t.Errorf("%s is at %d", name, off)
		}
	}
}

// TestMillionQueuedBytes bounds the memory used by a backlog.
func TestMillionQueuedBytes(t *testing.T) {
	const tasks, limit = 1 << 20, 64
	s := New(Config{})
	c := s.Class("vet:go")
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	for h := range Handle(tasks) {
		s.Push(h, c, Band(h&3), 1)
	}
	per := float64(heap()-before) / tasks
	t.Logf("%.1f bytes per queued task", per)
	if per > limit {
		t.Errorf("%.1f bytes per queued task, limit %d", per, limit)
	}
	if d := s.Depths()[0]; d.Queued != tasks {
		t.Errorf("%d queued", d.Queued)
	}
}

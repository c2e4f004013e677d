package sched

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// account counts how often each handle was taken.
type account struct {
	seen []atomic.Int32
	left atomic.Int64
	done chan struct{}
}

func newAccount(n int) *account {
	a := &account{seen: make([]atomic.Int32, n), done: make(chan struct{})}
	a.left.Store(int64(n))
	return a
}

func (a *account) got(hs []Handle) {
	for _, h := range hs {
		if a.seen[h].Add(1) == 1 && a.left.Add(-1) == 0 {
			close(a.done)
		}
	}
}

// check reports the first handles that were not taken exactly once.
func (a *account) check() error {
	for h := range a.seen {
		if n := a.seen[h].Load(); n != 1 {
			return fmt.Errorf("handle %d came out %d times (%d missing in all)", h, n, a.left.Load())
		}
	}
	return nil
}

var testCaps = []string{"vet:go", "lint:go", "build:go", "vet:c"}

// capSets are the capabilities of the stress tests' workers. Together they cover every class.
var capSets = [][]string{{"vet:*"}, {"*:go"}, {"lint:go", "vet:c"}, {"*:*"}, {"build:go"}}

// TestExactlyOnce checks that each handle is taken once under concurrent pushes, parking, polling,
// local pushes, peer takes, wakes and closes.
func TestExactlyOnce(t *testing.T) {
	const pushers, perPusher, workers = 4, 6000, 10
	for _, procs := range []int{2, 4} {
		t.Run(fmt.Sprintf("procs=%d", procs), func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(procs))
			s := New(Config{NowMillis: func() int64 { return 1 << 40 }})
			acc := newAccount(pushers * perPusher)
			ctx, cancel := context.WithCancel(t.Context())
			var push, take sync.WaitGroup
			for p := range pushers {
				push.Go(func() { pushSome(s, p*perPusher, perPusher) })
			}
			for i := range workers {
				take.Go(func() { workerLife(ctx, s, i, acc) })
			}
			take.Go(func() {
				buf := make([]Handle, 40)
				for ctx.Err() == nil {
					acc.got(buf[:s.TakeFor(capSets[rand.IntN(len(capSets))], buf)])
					s.Depths()
					s.Workers()
					runtime.Gosched()
				}
			})
			push.Wait()
			<-acc.done
			cancel()
			take.Wait()
			if err := acc.check(); err != nil {
				t.Fatal(err)
			}
			for _, d := range s.Depths() {
				if d.Queued != 0 || d.OldestMillis != 0 {
					t.Errorf("left over: %+v", d)
				}
			}
		})
	}
}

func pushSome(s *Scheduler, from, n int) {
	var batch []Item
	for h := from; h < from+n; {
		k := min(1+rand.IntN(3)*rand.IntN(30), from+n-h)
		if rand.IntN(4) == 0 {
			run := make([]Handle, k)
			for i := range run {
				run[i] = Handle(h + i)
			}
			s.PushRun(run, s.Class(testCaps[rand.IntN(len(testCaps))]), Band(rand.IntN(5)), int64(rand.IntN(1<<20)))
			h += k
			continue
		}
		batch = batch[:0]
		for range k {
			c := s.Class(testCaps[rand.IntN(len(testCaps))])
			batch = append(batch, Item{Handle(h), c, Band(rand.IntN(5)), int64(rand.IntN(1 << 20))})
			h++
		}
		if k == 1 {
			s.Push(batch[0].Handle, batch[0].Class, batch[0].Band, batch[0].ReadyMillis)
		} else {
			s.PushBatch(batch)
		}
	}
}

// workerLife runs a series of workers on one goroutine. Each takes handles, and sometimes pushes
// them to its own lanes, until it is closed.
func workerLife(ctx context.Context, s *Scheduler, i int, acc *account) {
	buf := make([]Handle, 1+i*7)
	for ctx.Err() == nil {
		w := s.AddWorker(WorkerConfig{Name: fmt.Sprint(i), Capabilities: capSets[i%len(capSets)], Success: rand.Float64()})
		var closer sync.WaitGroup
		for turn := 0; ctx.Err() == nil && turn < 400; turn++ {
			var n int
			var err error
			if rand.IntN(4) == 0 {
				n = w.TryTake(buf)
			} else if n, err = w.Take(ctx, buf); n == 0 && err == nil {
				break // closed or woken
			}
			if n > 0 && rand.IntN(3) == 0 {
				own := make([]Item, n)
				for j, h := range buf[:n] {
					own[j] = Item{h, s.Class(testCaps[rand.IntN(len(testCaps))]), Band(rand.IntN(4)), 5}
				}
				switch rand.IntN(3) {
				case 0:
					w.PushBatch(own)
				case 1:
					w.PushRun(buf[:n], own[0].Class, own[0].Band, 5)
				default:
					for _, x := range own {
						w.PushLater(x.Handle, x.Class, x.Band, x.ReadyMillis)
					}
				}
				if rand.IntN(10) == 0 {
					closer.Go(w.Close)
				}
				continue
			}
			acc.got(buf[:n])
			switch rand.IntN(40) {
			case 0:
				closer.Go(w.Close)
			case 1:
				closer.Go(w.Wake)
			case 2:
				w.Update(rand.Float64(), rand.Float64(), 0)
			case 3:
				w.UpdateCapabilities(capSets[rand.IntN(len(capSets))])
			}
		}
		w.Close()
		w.Close()
		w.Flush() // publish handles left over when ctx was cancelled
		closer.Wait()
	}
}

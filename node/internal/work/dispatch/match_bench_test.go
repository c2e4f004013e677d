package dispatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/sched"
)

const testStart = 1_700_000_000_000 // arbitrary Unix time in ms

// BenchmarkMatchLease measures matching, ranking and leasing a task. It queues 8,192 tasks in 100
// classes across four fleets. 10,000 agents, each with a subset of the capabilities, lease one or
// eight at a time in cache-unfriendly order. Empty lease calls are included.
func BenchmarkMatchLease(b *testing.B) {
	for _, atOnce := range []int{1, 8} {
		b.Run(fmt.Sprint(atOnce), func(b *testing.B) { benchMatchLease(b, atOnce) })
	}
}

func benchMatchLease(b *testing.B, atOnce int) {
	const agents, classes, fleets = 10_000, 100, 4
	now := int64(testStart)
	s := sched.New(sched.Config{NowMillis: func() int64 { return now }})
	rated := make([]ratedAgent, agents)
	workers, names := make([]*sched.Worker, agents), make([]string, agents)
	for i := range agents {
		names[i] = fmt.Sprintf("agent-%05d", i)
		caps := []ledger.CapabilitySpec{{Action: fmt.Sprint("a", i%classes), Target: "t"}, {Action: fmt.Sprint("a", (i*7+3)%classes), Target: "*"}}
		rated[i] = ratedAgent{id: names[i], caps: caps, well: true}
		workers[i] = s.AddWorker(sched.WorkerConfig{Name: names[i], Capabilities: []string{caps[0].Action + ":t", caps[1].Action + ":*"}})
	}
	r := &ranker{weights: lease.RankWeights{Success: 1, Load: .3, Trust: .3}, view: func() []ratedAgent { return rated }, now: func() int64 { return now }}
	r.Refresh()
	d := lease.NewTable(1, func(list []lease.Ready) {
		for _, x := range list {
			c, err := s.ClassOf(x.Fleet, x.Capability)
			if err != nil {
				b.Fatal(err)
			}
			s.Push(x.Handle, c, x.Band, x.Millis)
		}
	})
	d.Now, d.Why = func() int64 { return now }, r.Choose
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, now)
	capabilities, fleetNames := make([]string, classes), make([]string, fleets)
	for i := range capabilities {
		capabilities[i] = fmt.Sprintf("a%d:t", i)
	}
	for i := range fleetNames {
		fleetNames[i] = fmt.Sprint("fleet", i)
	}
	for _, c := range capabilities { // the ranking is cached for a second
		r.Choose(c, names[0])
	}
	const run = 8192
	events := make([]ledger.Event, run)
	rest, buf, grants := make([]sched.Handle, 256), make([]sched.Handle, atOnce), make([]lease.Grant, 0, atOnce)
	seq, spent := uint64(0), time.Duration(0)
	b.ReportAllocs()
	for range b.N/run + 1 {
		for i := range events {
			seq++
			events[i] = ledger.Event{Brief: ledger.Brief{ID: ledger.NewTaskID(1, now, seq), Fleet: fleetNames[seq%fleets], Capability: capabilities[seq/fleets%classes],
				State: ledger.StateReady, Priority: ledger.Priority(seq % 4), LeaseMillis: 60_000, CreatedMillis: now, ReadyMillis: now}}
		}
		d.Applied(events)
		began, left := time.Now(), run/2
		for i := 0; left > 0; i++ {
			k := i * 7919 % agents
			n := workers[k].TryTake(buf[:min(left, atOnce)])
			if grants = d.LeaseTo(buf[:n], names[k], 1, now, grants[:0]); len(grants) != n {
				b.Fatal("not leased")
			}
			left -= n
		}
		spent += time.Since(began)
		for i := range events { // also complete unleased tasks, making their handles stale
			events[i].State = ledger.StateCompleted
		}
		d.Applied(events)
		for i := range workers {
			for n := 1; n > 0; n = workers[i].TryTake(rest) {
				continue
			}
		}
	}
	b.ReportMetric(float64(spent.Nanoseconds())/float64((b.N/run+1)*run/2), "ns/task")
}

// BenchmarkRanking measures ranking 10,000 agents for one capability. This happens once per second
// while the capability's tasks are being leased.
func BenchmarkRanking(b *testing.B) {
	rated := make([]ratedAgent, 10_000)
	for i := range rated {
		rated[i] = ratedAgent{id: fmt.Sprint("agent", i), caps: []ledger.CapabilitySpec{{Action: fmt.Sprint("a", i%100), Target: "t"}, {Action: "b", Target: "*"}},
			well: true, t: trust.Tally{Completed: uint64(i % 13), Failed: uint64(i % 3)}}
	}
	for _, capability := range []string{"a7:t", "b:x"} {
		b.Run(capability, func(b *testing.B) {
			c := rate(0, rated)
			for b.Loop() {
				c.of.Clear()
				c.ranking(capability, lease.RankWeights{Success: 1, Load: .3, Trust: .3})
			}
		})
	}
}

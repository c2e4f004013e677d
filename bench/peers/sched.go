package main

import (
	"context"
	"runtime"
	"sync"

	"github.com/alitto/pond/v2"
	"github.com/panjf2000/ants/v2"
	"github.com/puzpuzpuz/xsync/v4"

	"github.com/quorate/quorate/bench"
)

// schedWorkload compares in-process queues and worker pools.
var schedWorkload = Workload{
	Name: "sched",
	About: "nanoseconds per handle or task, in one process; tasks have an empty body with panic recovery, and Quorate's also have a class, four priority bands and a generation. " +
		"Taskflow (C++) is not measured because Debian does not package it; one earlier run on two cores took 431 ns per externally submitted task and 165 ns per task in a prebuilt graph of 1 M",
	Quorate: schedContender(bench.SchedContenders()[0], "lanes, injectors and parking of package sched"),
	Peers: append([]Contender{
		schedContender(schedLocalTake(), "Quorate's own take for a local agent, as the reference for a remote agent"),
		schedContender(xsyncQueue(), "MPMCQueue of 1,024; Gosched when full or empty"),
		schedContender(antsPool(), "Pool of 2 workers"),
		schedContender(pondPool(), "NewPool(2), Go"),
	}, languageContenders()...),
}

func languageContenders() (out []Contender) {
	notes := map[string]string{"channel": "buffered, 1,024", "mutex": "sync.Mutex, slice, sync.Cond", "goroutines": "one per task, WaitGroup.Go"}
	for _, c := range bench.SchedContenders()[1:] {
		out = append(out, schedContender(c, notes[c.Name]))
	}
	return out
}

// schedOperations is the number of operations per metric and round.
const schedOperations = 1_000_000

func schedContender(c bench.SchedContender, note string) Contender {
	name := c.Name
	if name == "sched" {
		name = "quorate"
	}
	return Contender{Name: name, Note: note, Run: func(ctx context.Context, _ Options) (out []Value, err error) {
		for _, metric := range bench.SchedMetrics() {
			if c.Work[metric] == nil {
				continue
			}
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			out = append(out, Value{Metric: metric, Unit: "ns", Value: c.Measure(metric, schedOperations), Lower: true})
		}
		return out, nil
	}}
}

// schedLocalTake runs the local agent's benchmark under the remote agent's name, so that the table
// shows their ratio.
func schedLocalTake() bench.SchedContender {
	local := bench.SchedContenders()[0].Work[bench.SchedNodeQueue]
	return bench.SchedContender{Name: "local", Work: map[string]func(int){bench.SchedNodeRemote: local}}
}

func xsyncQueue() bench.SchedContender {
	pass := func(n int) {
		q := xsync.NewMPMCQueue[uint64](1024)
		var wg sync.WaitGroup
		wg.Go(func() {
			for got := 0; got < n; {
				if _, ok := q.TryDequeue(); ok {
					got++
				} else {
					runtime.Gosched()
				}
			}
		})
		for i := range n {
			for !q.TryEnqueue(uint64(i)) {
				runtime.Gosched()
			}
		}
		wg.Wait()
	}
	own := func(n int) {
		q := xsync.NewMPMCQueue[uint64](1024)
		for i := range n {
			q.TryEnqueue(uint64(i))
			q.TryDequeue()
		}
	}
	return bench.SchedContender{Name: "xsync", Work: map[string]func(int){
		bench.SchedOwn: own, bench.SchedHandOff: pass, bench.SchedHandOff1: pass, bench.SchedSubmit: pass}}
}

// antsPool returns the contender for the ants library. Like the pond library, ants recovers from task panics.
func antsPool() bench.SchedContender {
	return bench.SchedContender{Name: "ants", Work: map[string]func(int){bench.SchedTasks: func(n int) {
		p, err := ants.NewPool(2)
		if err != nil {
			panic(err) // 2 is a valid size
		}
		defer p.Release()
		var wg sync.WaitGroup
		wg.Add(n)
		for range n {
			if p.Submit(wg.Done) != nil {
				wg.Done()
			}
		}
		wg.Wait()
	}}}
}

func pondPool() bench.SchedContender {
	return bench.SchedContender{Name: "pond", Work: map[string]func(int){bench.SchedTasks: func(n int) {
		p := pond.NewPool(2)
		for range n {
			if err := p.Go(func() {}); err != nil {
				panic(err) // fails only after StopAndWait
			}
		}
		p.StopAndWait()
	}}}
}

package raftstore

import (
	"sync/atomic"
	"time"
)

// A checkpoint of a busy shard takes about 100 ms of CPU and writes several megabytes. If all
// replicas did that at once, commits would stall. Each replica therefore checkpoints in its own
// part of the interval (checkpointPhase), which leaves a majority free to commit. Writers also
// sleep after every paceWork of work, for paceRest times as long. Sleep is capped at half of the
// elapsed time, because a heavily loaded node has no slack.
const (
	paceWork = time.Millisecond
	paceRest = 3
	paceRows = 64 // rows between clock reads
)

// checkpointPhase returns a replica's slot in the checkpoint interval: its rank among the voters,
// and their number.
func checkpointPhase(id uint64, voters []uint64) (part, of int) {
	for _, v := range voters {
		if v < id {
			part++
		}
	}
	of = max(len(voters), 1)
	return part % of, of
}

// pacer throttles background work. One goroutine at a time calls rest between small steps. A nil
// pacer never sleeps.
type pacer struct {
	most     time.Duration // maximum sleep per job
	left     time.Duration
	worked   time.Time // start of the current work period
	refilled time.Time
	hurry    atomic.Bool // disables sleeping
}

func newPacer(most time.Duration) *pacer { return &pacer{most: most, left: most} }

// begin starts a job and refills the sleep budget.
func (p *pacer) begin() {
	if p == nil {
		return
	}
	p.worked = time.Now()
	p.left = min(p.most, p.left+p.worked.Sub(p.refilled)/2)
	p.refilled = p.worked
}

// throttle sleeps if at least paceWork has passed since the last sleep.
func (p *pacer) throttle() {
	if p == nil || p.left <= 0 || p.hurry.Load() {
		return
	}
	began := time.Now()
	worked := began.Sub(p.worked)
	if worked < paceWork {
		return
	}
	time.Sleep(min(paceRest*worked, p.left)) // yields the CPU and disk to foreground work
	p.worked = time.Now()
	p.left -= p.worked.Sub(began)
}

package board

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// fullReadInterval bounds how long a Poller misses a task that was added and finished between two polls.
const fullReadInterval = time.Minute

var unfinishedStates = []string{"submitted", "awaiting_approval", "ready", "assigned", "running"}

// Poller reads a backlog repeatedly. Most of a backlog is its record, so the finished tasks are read again
// only when the set of unfinished ones has changed, or after fullReadInterval.
type Poller struct {
	Client         *client.Client
	Fleet, Backlog string

	all  []api.Task
	read time.Time
}

// Tasks is like the function [Tasks]. The result is valid until the next call.
func (p *Poller) Tasks(ctx context.Context) ([]api.Task, error) {
	if time.Since(p.read) < fullReadInterval {
		unfinished, err := Tasks(ctx, p.Client, p.Fleet, p.Backlog, unfinishedStates...)
		if err != nil {
			return nil, err
		}
		if p.update(unfinished) {
			return p.all, nil
		}
	}
	all, err := Tasks(ctx, p.Client, p.Fleet, p.Backlog)
	if err == nil {
		p.all, p.read = all, time.Now()
	}
	return all, err
}

// update replaces the unfinished tasks, and reports whether they are still the same ones.
func (p *Poller) update(unfinished []api.Task) bool {
	for i := range p.all {
		if p.all[i].CompletedAt != nil {
			continue
		}
		if len(unfinished) == 0 || unfinished[0].TaskID != p.all[i].TaskID {
			return false
		}
		p.all[i], unfinished = unfinished[0], unfinished[1:]
	}
	return len(unfinished) == 0
}

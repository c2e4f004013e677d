package sites

// A link's poll for carriers waits in the same queue that [end.carry] leases its new carriers from, and would get them
// first. Their payloads would then cross again. A node therefore suspends a site's polls while it serves such a request.
// Only the cost depends on this: a poll at another node can still get a new carrier, which then takes the separate steps.

import (
	"context"
	"sync"
)

// carrierPolls tracks the polls for carriers that this node serves.
type carrierPolls struct {
	mu     sync.Mutex // guards bySite and its values
	bySite map[string]*sitePolls
}

type sitePolls struct {
	running     map[chan struct{}]context.CancelFunc // each channel is closed when its poll has left the queue
	suspensions int
	resumed     chan struct{} // closed when the last suspension ends
}

// of returns the polls of a site. The caller holds the lock.
func (p *carrierPolls) of(site string) *sitePolls {
	if p.bySite == nil {
		p.bySite = map[string]*sitePolls{}
	}
	if p.bySite[site] == nil {
		p.bySite[site] = &sitePolls{running: map[chan struct{}]context.CancelFunc{}}
	}
	return p.bySite[site]
}

// run calls poll with a context that a suspension ends. During a suspension, it only waits for the end of that.
// It returns true in both cases, and the caller should then try again.
func (p *carrierPolls) run(ctx context.Context, site string, poll func(context.Context)) (interrupted bool) {
	p.mu.Lock()
	polls := p.of(site)
	if polls.suspensions > 0 {
		resumed := polls.resumed
		p.mu.Unlock()
		select {
		case <-resumed:
		case <-ctx.Done():
		}
		return ctx.Err() == nil
	}
	waiting, interrupt := context.WithCancel(ctx)
	defer interrupt()
	left := make(chan struct{})
	polls.running[left] = interrupt
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(polls.running, left)
		close(left)
	}()
	poll(waiting)
	return waiting.Err() != nil && ctx.Err() == nil
}

// suspend returns once a site's polls have left the queue. resume may be called more than once.
func (p *carrierPolls) suspend(site string) (resume func()) {
	p.mu.Lock()
	polls := p.of(site)
	if polls.suspensions == 0 {
		polls.resumed = make(chan struct{})
	}
	polls.suspensions++
	var leaving []chan struct{}
	for left, interrupt := range polls.running {
		interrupt()
		leaving = append(leaving, left)
	}
	p.mu.Unlock()
	for _, left := range leaving {
		<-left
	}
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		polls.suspensions--
		if polls.suspensions == 0 {
			close(polls.resumed)
		}
	})
}

package link

// Closing the carrier of a single upload would cost a round trip of its own. It waits instead for the next carry request
// or poll to the hub, so for at most one poll interval. Such a carrier is no longer among its direction's carriers, and
// causes no comparison. If its close is lost, the session ends too, and the next one's comparison finds the carrier.
//
// A carrier with a result or an error waits only briefly, because the hub cannot erase that data while it is open.

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	// maxReported is how many carriers may wait for a poll. More are worth a request.
	maxReported = 32
	// dataCloseWait is how long a carrier with the user's data may wait.
	dataCloseWait = 500 * time.Millisecond
	// lastCloseWait is how long a link that stops tries to close them.
	lastCloseWait = time.Second
)

// reportedCarriers are the leased carriers whose outcomes the origin has. The polls of both directions take them.
type reportedCarriers struct {
	mu   sync.Mutex // guards the other fields
	list []api.Held
	due  time.Time // when they get a request of their own; zero: they wait for a poll
}

func (r *reportedCarriers) add(c *api.LeasedCarrier) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, api.Held{TaskID: c.CarrierID, Epoch: c.Epoch})
	switch {
	case len(r.list) > maxReported:
		r.due = time.Now()
	case r.due.IsZero() && hasData(c.Outcome):
		r.due = time.Now().Add(dataCloseWait)
	}
}

func hasData(o *api.CopyOutcome) bool {
	hasResult := len(o.Result) > 0 && string(o.Result) != "null"
	return hasResult || o.Error != "" || o.Sizes != nil
}

func (r *reportedCarriers) dueAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.due
}

func (r *reportedCarriers) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.list)
}

// take removes and returns as many as one request can close.
func (r *reportedCarriers) take() []api.Held {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := min(len(r.list), api.MaxBatch)
	taken := r.list[:count:count]
	r.list = r.list[count:]
	if len(r.list) == 0 {
		r.due = time.Time{}
	}
	return taken
}

// deferClose leaves a reported carrier to a later request if a carry request has opened it. It returns true if so.
func (d *direction) deferClose(c *api.LeasedCarrier) bool {
	if known := d.carriers[c.CarrierID]; known == nil || known.carriedAt.IsZero() {
		return false
	}
	d.receiver.reported.add(c)
	d.forgetCarrier(c.CarrierID)
	return true
}

// closeReported closes the reported carriers with requests of their own, which a hub of any release accepts.
func (d *direction) closeReported(ctx context.Context) error {
	for d.receiver.reported.count() > 0 {
		results, err := exchange(ctx, d.receiver, d.receiver.reported.take(), func(list []api.Held) api.LinkExchange { return api.LinkExchange{Close: list} })
		if err != nil {
			return err
		}
		for _, r := range results {
			if r.Error != nil {
				d.itemFailed(d.receiver, r.Error)
			}
		}
	}
	return nil
}

// closeBeforeStop closes the reported carriers after the last session, because the device may stay off for long.
func (l *link) closeBeforeStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastCloseWait)
	defer cancel()
	if list := l.hub.reported.take(); len(list) > 0 {
		in := api.LinkExchange{LinkRef: l.hub.ref, Close: list}
		_, _ = call(ctx, l.hub, (*client.Client).LinkExchange, in) // otherwise the next link's comparison finds them
	}
}

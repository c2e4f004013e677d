package link

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	pollWait = api.LinkPollWait
	// unsureFor covers a poll that a node still serves although the link has given it up.
	unsureFor = 90 * time.Second

	maxBatch       = 500     // tasks in one poll
	firstBatch     = 16      // until their size is known
	maxLoadedBytes = 4 << 20 // payloads that wait in memory for their carriers
)

// direction moves the tasks of one cluster to the other. One goroutine owns it; its polls only send it their responses.
type direction struct {
	origin, receiver *end

	opposite *direction
	woken    chan struct{} // from the opposite direction: the receiver may have new carriers

	// These two outlive a session, so that a comparison after an outage need not list them.
	held     map[string]*heldTask // by task ID
	carriers map[string]*carrier  // by carrier ID

	partials map[string]*partial // by task or carrier ID

	taken        uint64 // number of tasks so far
	declarations string // digest of the origin's declarations that the receiver has
	session
}

// session is the state that a direction discards after an error.
type session struct {
	abort    context.CancelCauseFunc // polls call it too
	polls    sync.WaitGroup
	inFlight [pollKinds]bool
	results  chan pollResult

	toCopy   []api.LeasedCarrier
	toReport []api.LeasedCarrier

	expected   map[string]expectedCarrier // by carrier ID
	copyAt     time.Time                  // when toCopy stops waiting for one of them; zero: it does not wait
	fetchBatch int

	takeBatch, carrierBatch, openBatch int
	fullFor                            time.Duration // the pause since the receiver has rejected a carrier; 0: it has space
	openAt                             time.Time

	atOrigin, atReceiver clusterView
	paused               []string // the carriers whose copies the receiver has paused, sorted

	stoppedMillis *int64 // see [api.LinkCompare]; nil until the origin is known to accept it, because earlier releases do not

	comparedAt  time.Time
	compareAt   time.Time
	compareIn   time.Duration
	unsureUntil time.Time // the link may have missed something, although it holds nothing
	logged      string    // the code of the last item error that was logged
}

// heldTask is a task that the link holds at the origin.
type heldTask struct {
	api.LinkHold
	position  position
	task      *api.LinkTask // nil: not fetched, or no longer needed
	fetchedAt time.Time
	note      string // the progress that the origin shows
}

// carrier is an open carrier at the receiver.
type carrier struct {
	api.Carrier
	doubted uint64 // see [api.StalledCopy]

	carriedAt time.Time // when a carry request opened it; zero if that is not known
}

func newDirection(origin, receiver *end) *direction {
	return &direction{origin: origin, receiver: receiver, held: map[string]*heldTask{}, carriers: map[string]*carrier{},
		partials: map[string]*partial{}, woken: make(chan struct{}, 1)}
}

// run moves tasks until ctx ends or a cluster fails to respond.
func (d *direction) run(ctx context.Context) error {
	d.session = session{results: make(chan pollResult, pollKinds), takeBatch: firstBatch, carrierBatch: firstBatch, openBatch: maxBatch}
	d.expected = map[string]expectedCarrier{}
	d.fetchBatch = firstBatch
	if d.origin.acceptsConfirmations {
		d.stoppedMillis = new(int64)
	}
	d.declarations = "" // the receiver may have lost them
	for _, h := range d.held {
		h.task = nil // a mark may have been saved, and the time left is outdated
	}
	d.compareNow()
	ctx, d.abort = context.WithCancelCause(ctx)
	defer d.polls.Wait()
	defer d.abort(nil)
	for {
		if !time.Now().Before(d.compareAt) {
			if err := d.compare(ctx); err != nil {
				return err
			}
		}
		d.startPolls(ctx)
		busy, err := d.transfer(ctx)
		if err != nil {
			return err
		}
		d.startPolls(ctx)
		if err := d.receive(ctx, !busy); err != nil {
			return err
		}
	}
}

// receive applies the responses of the polls that have returned. If wait is true, it first waits for one, or for a timer.
func (d *direction) receive(ctx context.Context, wait bool) error {
	if wait {
		wake := d.compareAt
		if d.fullFor > 0 && d.openAt.Before(wake) {
			wake = d.openAt
		}
		for _, at := range []time.Time{d.copyAt, d.receiver.reported.dueAt()} {
			if !at.IsZero() && at.Before(wake) {
				wake = at
			}
		}
		timer := time.NewTimer(time.Until(wake))
		defer timer.Stop()
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-d.woken:
			d.compareNow()
		case r := <-d.results:
			d.results <- r // its poll's place in the buffer is still free
		}
	}
	for len(d.results) > 0 {
		if err := d.applyPoll(ctx, <-d.results); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// hold returns the entry of a held task. It replaces that of another lease.
func (d *direction) hold(now api.LinkHold) *heldTask {
	h := d.held[now.TaskID]
	if h == nil || h.LinkHold != now {
		d.taken++
		h = &heldTask{LinkHold: now, position: position{taken: d.taken}}
		d.held[now.TaskID] = h
	}
	return h
}

// leaseDigest returns the digest of the held tasks that are running.
func (d *direction) leaseDigest() (digest api.LinkDigest) {
	for _, h := range d.held {
		if !h.Unknown {
			digest.Add(h.TaskID, h.Epoch)
		}
	}
	return digest
}

// carrierIndex lists the open carriers by the ID of their task.
type carrierIndex map[string][]*carrier

func (d *direction) indexCarriers() carrierIndex {
	index := make(carrierIndex, len(d.carriers))
	for _, c := range d.carriers {
		index[c.TaskID] = append(index[c.TaskID], c)
	}
	return index
}

// of returns the carrier of a held task, or nil. A restore raises the epoch of an unknown task, so that has its newest.
func (x carrierIndex) of(h *heldTask) (found *carrier) {
	for _, c := range x[h.TaskID] {
		if c.TaskEpoch == h.Epoch {
			return c
		}
		if h.Unknown && !h.CancelRequested && (found == nil || c.TaskEpoch > found.TaskEpoch) {
			found = c
		}
	}
	return found
}

// itemFailed notes that one item of a batch was not done. A comparison will find it again.
func (d *direction) itemFailed(at *end, e *api.Error) {
	d.beUnsure()
	if e.Retry != api.RetryNo && e.Code != d.logged {
		d.logged = e.Code
		at.log.Warn("a task cannot cross yet; retrying", "layer", "L5", "at", at.name, "error", e)
	}
}

package workload

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

const (
	callTimeout = 300 * time.Millisecond // how long a worker waits for the target's response
	// lateResponse is a delay longer than a node's 15 s timeout for webhooks.
	lateResponse = 17 * time.Second
	noResponse   = time.Hour
	longWork     = 7 * time.Second
	// unusedLease is the end of an unrenewed lease that a worker may leave unused: a tenth as a margin, and a fifth to stop.
	unusedLease = longLease/10 + longLease/5
	// stopDelay is how late the workload may notice that a worker has stopped a command, whose process it polls.
	stopDelay = 250 * time.Millisecond
)

// attempt is one call of a worker's handler.
type attempt struct {
	Key    string `json:"key"`
	Agent  string `json:"agent_id"`
	TaskID string `json:"task_id"`
	Epoch  uint64 `json:"epoch,string"`
}

// response is the target's result for an attempt, and the delay before the target sends it.
type response struct {
	result json.RawMessage
	delay  time.Duration
}

var (
	errBadInput = errors.New("bad input")
	errTimeout  = errors.New("the target did not respond in time")
)

func (w *Workload) startTarget(ctx context.Context) (err error) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /call", w.serveCall)
	mux.HandleFunc("POST /events", w.serveEvent)
	mux.HandleFunc("GET /.well-known/agent-card.json", serveCard)
	mux.HandleFunc("POST /a2a", w.serveA2A)
	if w.targetURL, err = w.serve(mux); err != nil {
		return err
	}
	u, err := url.Parse(w.targetURL)
	if err == nil {
		_, err = w.admin.AllowHost(ctx, u.Hostname())
	}
	return err
}

// perform does the work of an attempt. ctx is canceled when the worker stops the attempt.
func (w *Workload) perform(ctx context.Context, a attempt) (response, error) {
	var n int // number of earlier attempts
	w.log.Task(a.Key, func(t *oracle.Task) {
		n = len(t.Starts)
		t.Starts = append(t.Starts, oracle.Start{Agent: a.Agent, Epoch: a.Epoch, At: time.Now()})
	})
	r := response{result: receipt(a.Key)}
	switch m := modeOf(a.Key); {
	case m == modeBad:
		return r, errBadInput
	case m == modeGated && n == 0:
		return response{result: receipt("draft")}, nil
	case m == modeGated, m == modeGood:
		return r, nil
	case m == modeLong, m == modeHeld:
		if n == 0 {
			w.workLong(ctx, a)
		}
		return r, ctx.Err()
	case n > 0:
	case m == modeDropped:
		return response{delay: noResponse}, nil
	case m == modeLate, m == modePerson:
		r.delay = lateResponse
	case m == modeNever, m == modeListed:
		r.delay = noResponse
	case m == modeSlow, m == modeOverdue:
		w.awaitSilenceEnd(ctx)
	}
	var err error
	w.log.Task(a.Key, func(t *oracle.Task) {
		if err = ctx.Err(); err == nil {
			t.Acts = append(t.Acts, time.Now())
		}
	})
	return r, err
}

// call performs an attempt and waits for the target's response, with a short timeout. The timeout starts
// only after the target has acted, because a verifier cannot detect a request that is still in flight.
func (w *Workload) call(ctx context.Context, a attempt) (json.RawMessage, error) {
	r, err := w.perform(ctx, a)
	if err != nil {
		return nil, err
	}
	if r.delay > callTimeout {
		Sleep(ctx, callTimeout)
		return nil, errTimeout
	}
	return r.result, nil
}

// serveCall is the HTTP version of the call method, for external workers. It reads an attempt as JSON, and
// responds like a gateway whose upstream may time out.
func (w *Workload) serveCall(rw http.ResponseWriter, r *http.Request) {
	var a attempt
	if !decode(rw, r, &a) {
		return
	}
	result, err := w.call(r.Context(), a)
	if err != nil {
		http.Error(rw, err.Error(), http.StatusGatewayTimeout)
		return
	}
	_, _ = rw.Write(result) // the worker may have hung up
}

func decode(rw http.ResponseWriter, r *http.Request, v any) bool {
	err := json.NewDecoder(r.Body).Decode(v)
	if err != nil {
		http.Error(rw, err.Error(), http.StatusBadRequest)
	}
	return err == nil
}

// happened reports whether the target performed the effect for key. Verifiers call it.
func (w *Workload) happened(key string) (yes bool) {
	w.log.Count(countVerification)
	w.log.Task(key, func(t *oracle.Task) { t.Verified, yes = true, len(t.Acts) > 0 })
	return yes
}

// workLong holds a reservation for the task while a rival agent waits in the queue for the same name.
func (w *Workload) workLong(ctx context.Context, a attempt) {
	got, err := w.agent.Reserve(ctx, api.NewReservation{AgentID: a.Agent, TaskID: a.TaskID, Name: a.Key, TTLSeconds: longLease.Seconds()}, 0)
	if err != nil || got.State != api.ReservationHeld {
		return // without a reservation, a new lease may be lost in a leader change
	}
	hold := oracle.Hold{Name: a.Key, Agent: a.Agent, From: time.Now()}
	w.log.Task(a.Key, func(t *oracle.Task) { t.Starts[0].Reserved = hold.From })
	w.log.Count(countReserved)
	rival := newGroup(context.WithoutCancel(ctx))
	defer rival.stop()
	rival.run(func(ctx context.Context) { w.queueFor(ctx, a.Key) })
	if modeOf(a.Key) == modeHeld {
		w.awaitSilenceEnd(ctx)
	}
	Sleep(ctx, longWork)
	w.log.Task(a.Key, func(t *oracle.Task) {
		hold.Until = t.LeasedUntil
		if ctx.Err() != nil && time.Until(t.LeasedUntil) <= unusedLease {
			t.Starts[0].GaveUp = time.Now().Add(-stopDelay)
		}
	})
	w.log.Held(hold)
}

// queueFor waits for a reservation and records it if it is granted.
func (w *Workload) queueFor(ctx context.Context, name string) {
	const rival, ttl = "rival", 6 * time.Second
	for {
		sent := time.Now()
		got, err := w.agent.Reserve(ctx, api.NewReservation{AgentID: rival, Name: name, TTLSeconds: ttl.Seconds()}, ttl/2)
		if err == nil && got.State == api.ReservationHeld {
			w.log.Held(oracle.Hold{Name: name, Agent: rival, From: time.Now(), Until: sent.Add(ttl)})
			return
		}
		if !Sleep(ctx, pollInterval) {
			return
		}
	}
}

package spending

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
)

const (
	callTokens = 1000 // the output limit of a call, and thus its reservation and its highest estimate
	price      = "*=0/1000"
	tokenMoney = 0.001 // at that price

	modelDelay = 400 * time.Millisecond // long enough that many faults interrupt calls
)

// behaviour is how the provider treats a call.
type behaviour int

const (
	reportsUsage behaviour = iota
	omitsUsage
	unavailable // it bills nothing
	hangs       // its caller gives up first
)

// call is one request to the proxy. The provider and the caller each fill in what they observe, under Load.mu.
type call struct {
	task      string
	account   string // see round.accountOf
	tokens    int
	behaviour behaviour

	served    int // times that the provider got it
	arrived   time.Time
	left      time.Time
	delivered bool // the caller has read the provider's whole response
	refused   bool // a budget has rejected it
}

func (c *call) billed() bool { return c.served > 0 && c.behaviour != unavailable }

// ServeHTTP is the provider. A request's message is the call's index.
func (l *Load) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Messages [1]struct {
			Index int `json:"content,string"`
		} `json:"messages"`
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	l.mu.Lock()
	c := l.calls[request.Messages[0].Index]
	c.served++
	c.arrived = time.Now()
	l.mu.Unlock()
	delay := modelDelay
	if c.behaviour == hangs {
		delay = 2 * hangTimeout
	}
	caller.Sleep(r.Context(), delay)
	l.mu.Lock()
	c.left = time.Now()
	l.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	switch c.behaviour {
	case unavailable:
		http.Error(w, `{"error":{"message":"overloaded"}}`, http.StatusServiceUnavailable)
	case omitsUsage:
		fmt.Fprint(w, `{"model":"mock","choices":[{"message":{"role":"assistant","content":"hello"}}]}`)
	default:
		fmt.Fprintf(w, `{"model":"mock","choices":[],"usage":{"prompt_tokens":1,"completion_tokens":%d}}`, c.tokens)
	}
}

// bill sums a list of calls. Amounts are output tokens.
type bill struct {
	admissible int // calls that no budget has refused
	calls      int // billed
	tokens     int
	withUsage  int // billed calls whose response has the usage
	unmetered  int // tokens of the billed calls whose usage has not reached their caller
}

// billOf sums calls.
func billOf(calls []*call) (b bill) {
	for _, c := range calls {
		if !c.refused {
			b.admissible++
		}
		if !c.billed() {
			continue
		}
		b.calls += c.served
		b.tokens += c.served * c.tokens
		if c.behaviour != omitsUsage {
			b.withUsage++
		}
		if c.behaviour == omitsUsage || !c.delivered {
			b.unmetered += c.tokens
		}
	}
	return b
}

// mostAtOnce returns the highest number of delivered calls that the provider served at the same time. Any other call
// may have lost its slot before the provider noticed.
func mostAtOnce(calls []*call) (most int) {
	for _, c := range calls {
		open := 0
		for _, other := range calls {
			if other.delivered && !other.arrived.After(c.arrived) && other.left.After(c.arrived) {
				open++
			}
		}
		most = max(most, open)
	}
	return most
}

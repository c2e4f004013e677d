//go:build e2e && !race

package conformance_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// A request to the shop is the input of a step, child or effect, and has the form ORDER:VERB:LINE.
const (
	book    = "book"    // adds an entry for the line
	reverse = "reverse" // reverses the entries whose line starts with LINE
	void    = "void"    // like reverse, but only the entries with the key in the undo task's context
)

// Lines of an order. A payment in parts has the lines card1, card2 and so on.
const (
	card    = "card"
	wire    = "wire"
	invoice = "invoice" // an effect that nothing undoes
	parcel  = "parcel"
)

// A shop responds to the functions of steps, to children and to effects. Like a payment provider, it deduplicates
// requests by their keys, also after a refund. Its books do not depend on anything that the cluster reports.
type shop map[string]*account // by order; not modified once a worker runs

// An outage makes a request fail while any of its conditions holds.
type outage struct {
	Requests    int  `json:",omitempty"` // this many more requests fail
	Rounds      int  `json:",omitempty"` // the first round in which the request works
	UntilRefund bool `json:",omitempty"`

	Permanent    bool `json:",omitempty"` // the error is not retryable
	LostResponse bool `json:",omitempty"` // the request takes effect before it fails
}

type entry struct{ line, key string }

// An account is the shop's record of one order.
type account struct {
	cardLines []string // the lines of a whole payment by card

	mu         sync.Mutex // guards the rest
	round      int
	outages    map[string]*outage // by request
	intercept  func()             // if set, it is called without the lock before a request takes effect
	inFlight   int
	seen       map[[2]string]bool // by request and key
	fenced     map[string]uint64  // by effect: the last epoch that a verifier has ruled out
	entries    []entry            // without the reversed ones
	refunded   bool
	history    []string
	violations []string
}

func newAccount() *account {
	return &account{cardLines: []string{card}, outages: map[string]*outage{}, seen: map[[2]string]bool{}, fenced: map[string]uint64{}}
}

func (s shop) respond(c *call) bool {
	name, _, _ := strings.Cut(c.Item, ":")
	a := s[name]
	if a == nil {
		return false
	}
	a.mu.Lock()
	a.inFlight++
	intercept := a.intercept
	a.mu.Unlock()
	if intercept != nil {
		intercept()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.inFlight--
	instruction, arg := a.serve(c)
	a.noteLocked("%s %s of %s with key %s: %s %s; books %v", c.Kind, c.Item, c.ID, c.Key, instruction, strings.TrimPrefix(arg, c.Item), a.lines())
	c.send(instruction, arg)
	return true
}

// serve returns the instruction for the caller.
func (a *account) serve(c *call) (instruction, arg string) {
	seen, isEffect := a.seen[[2]string{c.Item, c.Key}], c.Kind == "effect"
	switch {
	case c.Kind == "verify" && seen:
		return "happened", c.Item
	case c.Kind == "verify":
		a.fenced[c.Context.Verify] = max(a.fenced[c.Context.Verify], c.Context.Epoch) // a request may still be in flight
		return "absent", ""
	case isEffect && c.Epoch <= a.fenced[c.ID]:
		return "throw", "not_done"
	case isEffect && seen:
		a.violations = append(a.violations, fmt.Sprintf("the effect %s ran again with the key %s", c.Item, c.Key))
	}
	failure := a.nextFailure(c.Item)
	if !seen && (failure == nil || failure.LostResponse) {
		a.apply(c)
	}
	switch {
	case failure == nil:
		return "return", c.Item
	case failure.Permanent:
		return "throw", "permanent"
	case isEffect && !failure.LostResponse:
		return "throw", "not_done"
	}
	return "throw", "error"
}

// nextFailure counts a request, and returns the outage that fails it, or nil.
func (a *account) nextFailure(request string) *outage {
	o := a.outages[request]
	if o == nil {
		return nil
	}
	o.Requests--
	awaitsRefund := o.UntilRefund && !a.refunded
	if o.Requests >= 0 || a.round < o.Rounds || awaitsRefund {
		return o
	}
	return nil
}

// apply changes the books, and checks the rules that hold at every moment.
func (a *account) apply(c *call) {
	a.seen[[2]string{c.Item, c.Key}] = true
	fields := strings.Split(c.Item, ":")
	verb, line := fields[1], fields[2]
	if verb == book {
		a.entries = append(a.entries, entry{line, c.Key})
	} else {
		a.refunded = true
		a.entries = slices.DeleteFunc(a.entries, func(e entry) bool {
			return strings.HasPrefix(e.line, line) && (verb == reverse || e.key == c.Context.Key)
		})
	}
	lines := a.lines()
	for rule, broken := range map[string]bool{
		"a line is booked twice":        len(slices.Compact(a.lines())) < len(lines),
		"it is paid by card and wire":   slices.Contains(lines, card) && slices.Contains(lines, wire),
		"it is shipped but is not paid": slices.Contains(lines, parcel) && !a.paidOnce(),
	} {
		if broken {
			a.violations = append(a.violations, fmt.Sprintf("after %s, %s: %v", c.Item, rule, lines))
		}
	}
}

// lines returns the sorted lines of the entries, without the given ones.
func (a *account) lines(except ...string) (lines []string) {
	for _, e := range a.entries {
		if !slices.Contains(except, e.line) {
			lines = append(lines, e.line)
		}
	}
	slices.Sort(lines)
	return lines
}

func (a *account) paidOnce() bool {
	payments := a.lines(invoice, parcel)
	return slices.Equal(payments, a.cardLines) || slices.Equal(payments, []string{wire})
}

// The two ways in which an order may end.
const (
	fulfilled = "paid once and shipped"
	unsold    = "unpaid and unshipped"
)

// balance returns fulfilled, unsold, or a description of books that are neither.
func (a *account) balance() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch lines := a.lines(invoice); {
	case len(lines) == 0:
		return unsold
	case a.paidOnce() && slices.Contains(lines, parcel):
		return fulfilled
	default:
		return fmt.Sprint("left with ", lines)
	}
}

func (a *account) beginRound(round int, intercept func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.round = round
	a.intercept = intercept
	a.noteLocked("round %d", round)
}

func (s shop) busy() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s)), func(a *account) bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.inFlight > 0
	})
}

// note adds a line to the history that a failed test prints.
func (a *account) note(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteLocked(format, args...)
}

func (a *account) noteLocked(format string, args ...any) {
	a.history = append(a.history, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (a *account) violate(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.violations = append(a.violations, fmt.Sprintf("round %d: ", a.round)+fmt.Sprintf(format, args...))
}

// report returns the violations with the history, or "" if there are none.
func (a *account) report() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.violations) == 0 {
		return ""
	}
	return strings.Join(slices.Concat(a.violations, a.history), "\n")
}

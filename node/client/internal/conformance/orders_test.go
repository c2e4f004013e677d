//go:build e2e && !race

package conformance_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
)

// A recovery is the way in which an order's handler deals with a failure.
type recovery string

const (
	byUndo   recovery = "undo steps"
	byRetry  recovery = "only retries"
	byRefund recovery = "its own refund" // it catches the failure of the shipment, refunds and raises the error again
)

// troubledRounds is the number of rounds that have cancellations and long outages. Round 0 submits the orders, and
// each later round retries their failed tasks.
const troubledRounds = 2

// A cancelPoint is the moment of a round at which an order is cancelled. The zero value is never.
type cancelPoint struct {
	Request int           `json:",omitempty"` // while the shop works on the order's nth request
	Delay   time.Duration `json:",omitempty"`
}

// An order is a generated workflow that pays and ships, with the faults that it meets.
type order struct {
	*account
	name, id string
	recovery recovery
	cancels  map[int]cancelPoint // by round

	// blockedRounds is the first round in which no outage can stop the order.
	blockedRounds int
	// undoBlocked says that an undo task fails for good in round 0.
	undoBlocked bool

	cancelled, undoFailed bool // how the last round ended
}

// An orderWriter generates an order.
type orderWriter struct {
	*rand.Rand
	*order
	programs  *programs
	keyPrefix string
	serial    int
}

func newOrderWriter(f *fixture, name string, how recovery, seed int) *orderWriter {
	o := &order{account: newAccount(), name: name, recovery: how, cancels: map[int]cancelPoint{}}
	return &orderWriter{Rand: testseed.Rand(uint64(seed), 1), order: o, programs: &f.programs, keyPrefix: f.target}
}

func generateOrder(f *fixture, seed int) *order {
	w := newOrderWriter(f, fmt.Sprint("order", seed), []recovery{byUndo, byRetry, byUndo, byRefund, byUndo}[seed%5], seed)
	code := w.payment()
	if w.oneIn(3) {
		code = append(code, w.operation(book, invoice, "effect"))
	}
	code = append(code, w.shipment()...)
	if w.oneIn(4) {
		code = []op{w.enclose("checkout", code)}
	}
	for round := range troubledRounds {
		w.cancels[round] = pick(w.Rand, cancelPoint{}, cancelPoint{}, cancelPoint{},
			cancelPoint{Request: 1 + w.IntN(5)}, cancelPoint{Delay: time.Duration(1+w.IntN(4000)) * time.Millisecond})
	}
	return w.finish(code)
}

func (w *orderWriter) finish(code []op) *order {
	w.programs.set(w.name, code)
	w.note("recovers by %s; outages %s; cancellations %s\nprogram %s", w.recovery, encode(w.outages), encode(w.cancels), encode(code))
	return w.order
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (w *orderWriter) oneIn(n int) bool { return w.IntN(n) == 0 }

func (w *orderWriter) request(verb, line string) string { return w.name + ":" + verb + ":" + line }

// kind returns the kind of a child, or "" for a function.
func (w *orderWriter) kind() string { return pick(w.Rand, "", "", "task", "effect", "effect") }

// operation returns a step or call that sends one request with its t.key.
func (w *orderWriter) operation(verb, line, kind string) op {
	o := op{Do: "step", Name: verb + "-" + line, Item: w.request(verb, line), Kind: kind}
	if kind != "" {
		o.Do = "call"
		o.Key = pick(w.Rand, "", w.keyPrefix+o.Item)
	}
	return o
}

// enclose moves code into a step's function or into a child workflow.
func (w *orderWriter) enclose(name string, code []op) op {
	if w.oneIn(3) {
		return op{Do: "nest", Name: name, Of: code}
	}
	item := w.childWorkflow(code)
	return op{Do: "call", Name: name, Kind: "flow", Item: item, Key: pick(w.Rand, "", w.keyPrefix+item)}
}

// childWorkflow returns the input of a flow that runs code.
func (w *orderWriter) childWorkflow(code []op) string {
	w.serial++
	item := w.request("flow", fmt.Sprint(w.serial))
	w.programs.set(item, code)
	w.note("program of %s: %s", item, encode(code))
	return item
}

// undoable returns the operation that books a line, after its undo step if the order has those.
func (w *orderWriter) undoable(line string, o op) []op {
	if w.recovery != byUndo {
		return []op{o}
	}
	verb := reverse
	if o.Kind == "" && o.Do != "nest" { // it books under the workflow's key
		verb = pick(w.Rand, reverse, void)
	}
	undo := op{Do: "undo", Name: o.Name, Kind: pick(w.Rand, "task", "effect"), Item: w.request(verb, line)}
	switch w.IntN(12) {
	case 0:
		w.outages[undo.Item] = &outage{Rounds: 1, Permanent: true}
		w.undoBlocked = true
	case 1, 2, 3:
		w.outages[undo.Item] = &outage{Requests: 1 + w.IntN(2), LostResponse: w.oneIn(2)}
	}
	return []op{undo, o}
}

// booking returns code that books one line.
func (w *orderWriter) booking(line, kind string) []op {
	o := w.operation(book, line, kind)
	switch w.IntN(6) {
	case 0, 1:
		return []op{w.enclose(line, w.undoable(line, o))}
	case 2:
		return w.undoable(line, w.enclose(line, []op{o}))
	}
	return w.undoable(line, o)
}

// disturb may give an outage to a line whose error is not caught.
func (w *orderWriter) disturb(line, kind string) {
	o := &outage{LostResponse: w.oneIn(3)}
	switch w.IntN(3) {
	case 0:
		return
	case 1:
		o.Requests = 1 + w.IntN(3) // within the retries of a task
		if kind == "" {
			o.Requests += 2 // beyond the tries of a step
		}
	default:
		o.Rounds = 1 + w.IntN(troubledRounds)
		o.Permanent = w.oneIn(2)
	}
	w.blockedRounds = max(w.blockedRounds, o.Rounds)
	w.outages[w.request(book, line)] = o
}

func (w *orderWriter) disturbedBooking(line string) []op {
	kind := w.kind()
	w.disturb(line, kind)
	return w.booking(line, kind)
}

func (w *orderWriter) payment() []op {
	switch w.IntN(3) {
	case 0:
		return w.disturbedBooking(card)
	case 1:
		return w.paymentInParts()
	}
	// The card works again by the time of the retries, so a retry of the handled failure would pay twice.
	w.outages[w.request(book, card)] = &outage{Rounds: 1, Permanent: w.oneIn(2)}
	return []op{{Do: "try", Of: w.booking(card, w.kind()), Else: w.disturbedBooking(wire)}}
}

// paymentInParts returns a map of functions, tasks or effects with one undo step, or of workflows with their own.
func (w *orderWriter) paymentInParts() []op {
	w.cardLines = []string{card + "1", card + "2", card + "3"}[:2+w.IntN(2)]
	kind := w.kind()
	parts := op{Do: "map", Name: "parts", Kind: pick(w.Rand, kind, kind, "flow"), Raise: true}
	if parts.Kind != "" {
		parts.Key = pick(w.Rand, "", w.keyPrefix)
	}
	for _, line := range w.cardLines {
		item := w.request(book, line)
		if parts.Kind == "flow" {
			item = w.childWorkflow(w.undoable(line, w.operation(book, line, kind)))
		}
		parts.Items = append(parts.Items, item)
		w.disturb(line, kind)
	}
	if parts.Kind == "flow" {
		return []op{parts}
	}
	return w.undoable(card, parts)
}

func (w *orderWriter) shipment() []op {
	switch {
	case w.recovery == byRefund:
		w.refuseUntilRefund()
		refund := w.operation(reverse, "", w.kind())
		w.outages[refund.Item] = &outage{Requests: w.IntN(4), LostResponse: w.oneIn(2)}
		return []op{{Do: "try", Of: w.booking(parcel, w.kind()), Else: []op{refund}, Raise: true}}
	case w.recovery == byUndo && w.oneIn(6): // out of stock
		w.outages[w.request(book, parcel)] = &outage{Rounds: math.MaxInt, Permanent: true}
		w.blockedRounds = math.MaxInt
		return w.booking(parcel, w.kind())
	}
	return w.disturbedBooking(parcel)
}

// refuseUntilRefund makes the shipment fail. Any later retry of it, automatic or manual, would ship the order unpaid.
func (w *orderWriter) refuseUntilRefund() *outage {
	o := &outage{UntilRefund: true, Permanent: w.oneIn(2)}
	w.outages[w.request(book, parcel)] = o
	w.blockedRounds = math.MaxInt
	return o
}

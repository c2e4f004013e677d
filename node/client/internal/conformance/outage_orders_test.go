//go:build e2e && !race

package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Verbs of requests that do not change the books.
const (
	mail   = "mail"   // the input of a task that a handler submits
	notify = "notify" // the step in a finally block
)

// A fate is what an order meets in round 0 besides outages.
type fate string

const (
	onlyOutages    fate = "only outages"
	cancelledOrder fate = "a cancellation"
	refusedOrder   fate = "a refused shipment"
)

// A fault is the way in which one request fails in an outage.
type fault string

const (
	refusedConnection fault = "refused"
	unavailable       fault = "503"
	rateLimited       fault = "429"
)

// longestOutage is a number of requests. It outlasts three tries in each of a child's four attempts, and then the three
// retries that its parent has for other errors.
const longestOutage = 17

// shortOutage is the most requests of an order's other outages. It outlasts a step's tries.
const shortOutage = 4

// An outageOrder is an order whose tasks have no retry options. The lock of its account guards the last three fields.
type outageOrder struct {
	*order
	kind     string // of its task
	fate     fate
	cancelAt int // the request of round 0 during which it is cancelled

	operating   sync.Mutex // held during a retry or a cancellation, so that no retry reverts a cancellation
	isCancelled bool       // in this round; guarded by operating

	faults   map[string][]fault // by request: how its next tries fail
	mails    map[string]int     // by request: the tasks that have sent it
	requests int
}

// An outageWriter generates an outageOrder. Wherever its code goes on after an error, it sets outage_wait.
type outageWriter struct {
	*orderWriter
	result *outageOrder
}

func generateOutageOrder(f *fixture, seed int) *outageOrder {
	const firstSeed = 1 << 20 // differs from those of other orders
	how := []recovery{byUndo, byRetry, byUndo}[seed%3]
	w := outageWriter{orderWriter: newOrderWriter(f, fmt.Sprint("order", seed), how, firstSeed+seed)}
	o := &outageOrder{order: w.order, kind: "flow", faults: map[string][]fault{}, mails: map[string]int{}}
	w.result = o
	o.fate = []fate{onlyOutages, cancelledOrder, onlyOutages, refusedOrder, onlyOutages}[seed%5]
	if o.fate == cancelledOrder {
		o.cancelAt = 1 + w.IntN(longestOutage-shortOutage)
	}
	code := append(w.stage("pay", w.payment()), w.stage("ship", w.shipment())...)
	if w.oneIn(4) {
		code = w.delegate("checkout", code)
	}
	if w.oneIn(5) {
		o.kind = "patient_flow"
	}
	clear(w.outages) // the plain errors that orderWriter has added
	if o.fate == refusedOrder {
		w.refuse(book, parcel)
	}
	w.addOutages(w.requestsOf(code))
	w.note("is a %s that meets %s; cancelled at request %d; faults %s", o.kind, o.fate, o.cancelAt, encode(o.faults))
	w.finish(code)
	return o
}

// stage may publish a value and submit a task before the code, and may move all that into a child.
func (w outageWriter) stage(name string, code []op) []op {
	if w.oneIn(2) {
		request := w.request(mail, name)
		w.result.mails[request] = 0
		code = append([]op{{Do: "submit", Item: request}}, code...)
	}
	if w.oneIn(3) {
		code = append([]op{{Do: "publish", Name: "stage", Item: name}}, code...)
	}
	if w.oneIn(3) {
		return w.delegate(name, code)
	}
	return code
}

func (w outageWriter) delegate(name string, code []op) []op {
	return []op{{Do: "call", Name: name, Kind: pick(w.Rand, "flow", "flow", "patient_flow"), Item: w.childWorkflow(code)}}
}

// guard returns a block whose Else must not run because of an outage. The block or its task has an outage_wait.
func (w outageWriter) guard(name string, block op) []op {
	if w.oneIn(3) {
		return []op{{Do: "call", Name: name, Kind: "patient_flow", Item: w.childWorkflow([]op{block})}}
	}
	block.Of = []op{{Do: "patiently", Of: block.Of}}
	return []op{block}
}

func (w outageWriter) payment() []op {
	switch w.IntN(5) {
	case 0, 1:
		return w.paymentInParts()
	case 2:
		return w.guard("card-or-wire", op{Do: "try", Of: w.booking(card, w.kind()), Else: w.booking(wire, w.kind())})
	}
	return w.booking(card, w.kind())
}

func (w outageWriter) shipment() []op {
	code := w.booking(parcel, w.kind())
	switch choice := w.IntN(6); {
	case choice == 0: // a published value makes no failure final
		return []op{{Do: "try", Of: code, Else: []op{{Do: "publish", Name: "delayed", Item: parcel}}, Raise: true}}
	case w.result.fate == refusedOrder:
	case choice == 1:
		return w.guard("ship-or-refund", op{Do: "try", Of: code, Else: []op{w.step(reverse, "")}, Raise: true})
	case choice == 2:
		return w.guard("ship-and-notify", op{Do: "finally", Of: code, Else: []op{w.step(notify, "")}})
	}
	return code
}

// requestsOf returns the requests that the code and its children may send to the shop, except the mails.
func (w outageWriter) requestsOf(code []op) (requests []string) {
	for _, o := range code {
		requests = slices.Concat(requests, w.requestsOf(o.Of), w.requestsOf(o.Else))
		for _, item := range append([]string{o.Item}, o.Items...) {
			switch verbOf(item) {
			case "flow":
				requests = append(requests, w.requestsOf(w.programs.run(item))...)
			case book, reverse, void, notify:
				requests = append(requests, item)
			}
		}
	}
	return requests
}

// addOutages gives a long outage to the shipment or to the parts of the payment, and short ones to some other requests.
func (w outageWriter) addOutages(requests []string) {
	worst := w.request(book, pick(w.Rand, card, parcel))
	for _, request := range requests {
		length := pick(w.Rand, 0, 1+w.IntN(shortOutage))
		if strings.HasPrefix(request, worst) {
			length = pick(w.Rand, longestOutage, shortOutage+w.IntN(longestOutage-shortOutage))
		}
		w.addOutage(request, length)
	}
}

// addOutage adds at most one rate limit, because no retry ends the wait for its reset.
func (w outageWriter) addOutage(request string, length int) {
	faults := make([]fault, length)
	for i := range faults {
		faults[i] = pick(w.Rand, refusedConnection, unavailable)
	}
	if length > 0 && w.oneIn(2) {
		faults[w.IntN(length)] = rateLimited
	}
	w.result.faults[request] = faults
}

// verbOf returns the verb of a request, or "" for another text.
func verbOf(request string) string {
	_, rest, _ := strings.Cut(request, ":")
	verb, _, _ := strings.Cut(rest, ":")
	return verb
}

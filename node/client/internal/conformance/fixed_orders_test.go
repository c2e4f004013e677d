//go:build e2e && !race

package conformance_test

// A fixedOrder is a combination of code and faults that is easy to get wrong, and that few seeds generate.
type fixedOrder struct {
	name     string
	recovery recovery
	cancelAt int // the request of round 0 during which it is cancelled
	write    func(*orderWriter) []op
}

var fixedOrders = []fixedOrder{
	{"failed-fallback", byRetry, 0, func(w *orderWriter) []op {
		w.refuse(book, wire).LostResponse = true
		return w.cardThenWire()
	}},
	{"cancelled-fallback", byRetry, 2, (*orderWriter).cardThenWire},
	{"cancelled-wait", byRetry, 2, func(w *orderWriter) []op { // the handler must not take its own cancellation for the card's failure
		payment := op{Do: "try", Of: []op{w.operation(book, card, "task")}, Else: []op{w.step(book, wire)}}
		return []op{w.operation(book, invoice, "effect"), payment, w.step(book, parcel)}
	}},
	{"cancelled-refund", byRefund, 3, func(w *orderWriter) []op {
		w.refuseUntilRefund().Permanent = true
		return []op{w.step(book, card), {Do: "try", Of: []op{w.step(book, parcel)}, Else: []op{w.step(reverse, card)}, Raise: true}}
	}},
	{"cancelled-step", byUndo, 2, func(w *orderWriter) []op {
		return []op{w.operation(book, invoice, "effect"), w.undo(card), w.step(book, card), w.undo(parcel), w.step(book, parcel)}
	}},
	{"cancelled-child", byUndo, 1, func(w *orderWriter) []op {
		return []op{w.undo(card), w.operation(book, card, "task"), w.undo(parcel), w.step(book, parcel)}
	}},
	{"failed-undo-of-child", byUndo, 0, func(w *orderWriter) []op {
		w.refuse(book, parcel).LostResponse = true
		w.refuse(reverse, parcel)
		w.undoBlocked = true
		return []op{w.undo(card), w.step(book, card), w.delegate(parcel, w.undo(parcel), w.step(book, parcel))}
	}},
	{"failed-effect-of-undone-child", byUndo, 0, func(w *orderWriter) []op {
		w.refuse(book, card)
		return []op{w.undo(card), w.delegate(card, w.operation(book, card, "effect")), w.undo(parcel), w.step(book, parcel)}
	}},
	{"undone-fallback", byUndo, 0, func(w *orderWriter) []op {
		w.refuse(book, card)
		w.refuse(book, parcel)
		fallback := w.delegate(wire, w.undo(wire), w.step(book, wire))
		return []op{{Do: "try", Of: []op{w.undo(card), w.step(book, card)}, Else: []op{fallback}}, w.undo(parcel), w.step(book, parcel)}
	}},
}

func (x fixedOrder) create(f *fixture, seed int) *order {
	w := newOrderWriter(f, x.name, x.recovery, seed)
	w.cancels[0] = cancelPoint{Request: x.cancelAt}
	return w.finish(x.write(w))
}

func (w *orderWriter) step(verb, line string) op { return w.operation(verb, line, "") }

func (w *orderWriter) undo(line string) op {
	return op{Do: "undo", Name: w.step(book, line).Name, Kind: "task", Item: w.request(reverse, line)}
}

// delegate returns the call of a child workflow that books a line.
func (w *orderWriter) delegate(line string, code ...op) op {
	return op{Do: "call", Name: w.step(book, line).Name, Kind: "flow", Item: w.childWorkflow(code)}
}

// refuse makes a request fail for good in round 0.
func (w *orderWriter) refuse(verb, line string) *outage {
	o := &outage{Rounds: 1, Permanent: true}
	w.outages[w.request(verb, line)] = o
	w.blockedRounds = 1
	return o
}

func (w *orderWriter) cardThenWire() []op {
	w.refuse(book, card)
	return []op{{Do: "try", Of: []op{w.step(book, card)}, Else: []op{w.step(book, wire)}}, w.step(book, parcel)}
}

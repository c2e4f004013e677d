package route

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"

	"github.com/quorate/quorate/node/internal/cluster/peer"
)

// handler serves one RPC method. The fields asked and answered hold the JSON request and response types; they
// are nil for a binary method.
type handler struct {
	run               func(ctx context.Context, from uint64, body []byte) ([]byte, error)
	request, response reflect.Type
	inline            InlineHandler // nil if the method has none
}

// Handle registers the function local as the handler of method m. The handler must check that this node is
// the right recipient. Services call Handle before the node starts serving.
func Handle[Q, R any](n *Router, m Method, local func(context.Context, Q) (R, error)) {
	n.handleJSON(m, local, func(ctx context.Context, local, q any) (any, error) {
		return local.(func(context.Context, Q) (R, error))(ctx, *q.(*Q))
	})
}

// handleJSON is the part of Handle that the compiler need not copy for each pair of types. The function
// invoke calls local with the request that q points to.
func (n *Router) handleJSON(m Method, local any, invoke func(ctx context.Context, local, q any) (any, error)) {
	h := handler{request: reflect.TypeOf(local).In(1), response: reflect.TypeOf(local).Out(0)}
	h.run = func(ctx context.Context, _ uint64, body []byte) ([]byte, error) {
		q := reflect.New(h.request).Interface()
		response := n.serve(ctx, body, q, func(ctx context.Context) (any, error) { return invoke(ctx, local, q) })
		if response[0] == statusError && n.Ctx.Err() != nil {
			return nil, peer.ErrCallLost // the stop may have caused the error, so the caller retries at the next leader
		}
		return response, nil
	}
	n.handle(m, h)
}

// HandleBytes is Handle for a method whose bodies are not JSON.
func (n *Router) HandleBytes(m Method, local func(ctx context.Context, from uint64, body []byte) ([]byte, error)) {
	n.handle(m, handler{run: local})
}

// InlineHandler serves a request on the goroutine that reads the peer's connection, so it must not block. If it
// returns true, it calls answer once, from any goroutine, and must not use body afterwards.
// Otherwise the method's regular handler runs.
type InlineHandler func(body []byte, answer func(body []byte, err error)) bool

// HandleInline adds a fast path to a method that already has a handler.
func (n *Router) HandleInline(m Method, h InlineHandler) { n.handlers[m].inline = h }

// ServeInline offers an RPC from another node to its method's [InlineHandler], and reports whether that took it.
func (n *Router) ServeInline(m Method, body []byte, answer func(body []byte, err error)) bool {
	h := n.handlers[m].inline
	return h != nil && h(body, answer)
}

func (n *Router) handle(m Method, h handler) {
	if n.handlers[m].run != nil {
		panic(fmt.Sprintf("route: duplicate handler for method %d", m))
	}
	n.handlers[m] = h
}

// OnNotice registers the handler for one kind of notification. Delivery is best effort.
func (n *Router) OnNotice(kind uint8, heard func(from uint64, body []byte)) { n.notices[kind] = heard }

// OnJSONNotice is OnNotice for JSON notifications. Malformed notifications are dropped.
func OnJSONNotice[T any](n *Router, kind uint8, heard func(from uint64, notice T)) {
	n.noticeTypes[kind] = reflect.TypeFor[T]()
	n.OnNotice(kind, func(from uint64, body []byte) {
		var v T
		if json.Unmarshal(body, &v) == nil {
			heard(from, v)
		}
	})
}

// Request dispatches an RPC from another node.
func (n *Router) Request(ctx context.Context, from uint64, m Method, body []byte) ([]byte, error) {
	if h := n.handlers[m]; h.run != nil {
		return h.run(ctx, from, body)
	}
	return nil, fmt.Errorf("node: unknown request %d from %x", m, from)
}

// Notified dispatches a notification. Unknown kinds, such as those of a newer release, are dropped.
func (n *Router) Notified(from uint64, kind uint8, body []byte) {
	if heard := n.notices[kind]; heard != nil {
		heard(from, body)
	}
}

// Bodies returns the request and response types of all JSON methods. These types must stay
// compatible between releases.
func (n *Router) Bodies() map[Method][2]reflect.Type {
	list := map[Method][2]reflect.Type{}
	for m, h := range n.handlers {
		if h.request != nil {
			list[Method(m)] = [2]reflect.Type{h.request, h.response}
		}
	}
	return list
}

// Told returns the types of all JSON notifications.
func (n *Router) Told() map[uint8]reflect.Type {
	list := map[uint8]reflect.Type{}
	for kind, t := range n.noticeTypes {
		if t != nil {
			list[uint8(kind)] = t
		}
	}
	return list
}

// registerHandlers registers the router's own handlers.
func (n *Router) registerHandlers() {
	n.HandleBytes(MethodDo, func(ctx context.Context, _ uint64, body []byte) ([]byte, error) { return n.serveDo(ctx, body), nil })
	n.HandleInline(MethodDo, n.forwardedNow)
	n.HandleBytes(MethodJournal, func(_ context.Context, from uint64, body []byte) ([]byte, error) {
		shard, err := strconv.ParseUint(string(body), 10, 32)
		if err != nil {
			return nil, fmt.Errorf("node: invalid shard %q from %x", body, from)
		}
		return n.journalHere(uint32(shard))
	})
	Handle(n, MethodCatchUp, n.catchUpHere)
	n.OnNotice(NotifyLeads, n.handleLeaderships)
}

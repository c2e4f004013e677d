package link

// All requests to the hub share one line. If it is thin, a poll or a new connection can time out behind a payload that is
// still moving. Such an error ends the session, but only after the exchanges in flight have ended, and no other starts.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/linkwire"
)

// line is the state of the network path to the hub. The site's end does not use it.
type line struct {
	parts         bool // see [api.LinkConnected]; constant during a session
	carries       bool // likewise
	send, receive budget

	mu        sync.Mutex      // guards the fields below
	latency   time.Duration   // of the session's fastest request
	exchanges []chan struct{} // those in flight; each is closed at its end
	failure   error
}

func (e *end) isHub() bool { return e.ref.Identity != nil }

// sendLimit returns the size of the next request.
func (e *end) sendLimit() int {
	if !e.isHub() {
		return api.LinkBatchBytes
	}
	return e.line.send.size()
}

// reset prepares the line for a session.
func (l *line) reset(parts bool, latency time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parts = parts
	l.latency = latency
	l.failure = nil
}

// carry runs an exchange unless the line has failed. It returns the duration without the line's latency.
func (l *line) carry(exchange func() error) (time.Duration, error) {
	ended := make(chan struct{})
	defer close(ended)
	l.mu.Lock()
	l.exchanges = append(l.exchanges, ended)
	err := l.failure
	l.mu.Unlock()
	began := time.Now()
	if err == nil {
		err = exchange()
	}
	took := time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.exchanges = slices.DeleteFunc(l.exchanges, func(c chan struct{}) bool { return c == ended })
	l.latency = min(l.latency, took)
	return took - l.latency, err
}

// drain returns the error of a request, which may be nil. After a network error, it first waits for the exchanges in flight.
func (l *line) drain(err error) error {
	if _, responded := errors.AsType[*api.Error](err); err == nil || responded {
		return err
	}
	l.mu.Lock()
	l.failure = err
	inFlight := slices.Clone(l.exchanges)
	l.mu.Unlock()
	for _, ended := range inFlight {
		<-ended // the session's context ends it too
	}
	return err
}

// compressing returns the context for a request. A short one, as from an idle link, does without the additional header.
func (l *line) compressing(ctx context.Context, active bool) context.Context {
	if l.parts && active {
		return linkwire.WithCompression(ctx)
	}
	return ctx
}

// exchangeOnce sends one request, and measures the line.
func (e *end) exchangeOnce(ctx context.Context, in api.LinkExchange) (out api.LinkResults, _ error) {
	if !e.isHub() {
		return call(ctx, e, (*client.Client).LinkExchange, in)
	}
	if e.line.parts && len(in.Fetch)+len(in.Download)+len(in.Carry) > 0 {
		in.MaxKiB = e.line.receive.size() >> 10
	}
	closesOne := len(in.Close) == 1 && len(in.Carry) == 0 // both messages are too short for compression
	took, err := e.line.carry(func() (err error) {
		out, err = call(e.line.compressing(ctx, !closesOne), e, (*client.Client).LinkExchange, in)
		return err
	})
	if err == nil || took > targetTime {
		e.line.send.learn(requestSize(&in), took)
		e.line.receive.learn(resultsSize(out.Results)+outcomesSize(out.Carriers), took)
	}
	return out, e.line.drain(err)
}

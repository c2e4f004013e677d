package streaming

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/api/wire"
)

// pipeDepth is how many messages a pipe buffers in each direction, so that a busy reader finds the
// next one ready.
const pipeDepth = 4

// Pipe is an in-process session connection that passes messages without encoding them. Its methods
// are the agent's side.
type Pipe struct {
	up   chan *wire.SessionRequest
	down chan *wire.SessionResponse

	gone          context.Context // cancelled when the pipe is closed
	end           context.CancelFunc
	sendClosed    chan struct{} // closed when the agent stops sending
	closeSendOnce sync.Once
	readClosed    chan struct{} // closed when the node stops reading
	closeReadOnce sync.Once
	done          chan struct{} // closed when the session has finished and err is set
	err           error
}

// Local returns a function that opens sessions for in-process agents. They follow the same rules as
// network sessions but do not count towards stream limits.
func Local(b Backend, cfg Config) func(ctx context.Context) *Pipe {
	s := newServer(b, cfg)
	return func(ctx context.Context) *Pipe {
		p := &Pipe{up: make(chan *wire.SessionRequest, pipeDepth), down: make(chan *wire.SessionResponse, pipeDepth),
			sendClosed: make(chan struct{}), readClosed: make(chan struct{}), done: make(chan struct{})}
		p.gone, p.end = context.WithCancel(ctx)
		go func() { // CloseResponse waits for this goroutine
			p.err = s.session(p.gone, nodeEnd{p}, nodeEnd{p})
			close(p.done)
		}()
		return p
	}
}

var errPipeClosed = errors.New("stream: session is closed")

// Send implements client.Link. It copies the settlements, which the node modifies.
func (p *Pipe) Send(m *wire.SessionRequest) error {
	m.Settle = slices.Clone(m.Settle)
	select {
	case p.up <- m:
		return nil
	case <-p.done:
		return io.EOF // Receive returns the cause
	case <-p.gone.Done():
		return errPipeClosed
	}
}

// Receive implements client.Link.
func (p *Pipe) Receive() (*wire.SessionResponse, error) {
	select {
	case m := <-p.down:
		return m, nil
	case <-p.done:
	case <-p.gone.Done():
		return nil, context.Canceled
	}
	select {
	case m := <-p.down: // deliver a message that was sent before the close
		return m, nil
	default:
	}
	if p.err != nil {
		return nil, p.err
	}
	return nil, io.EOF
}

// CloseRequest implements client.Link.
func (p *Pipe) CloseRequest() error {
	p.closeSendOnce.Do(func() { close(p.sendClosed) })
	return nil
}

// CloseResponse implements client.Link. It closes the pipe and waits for the session to finish.
func (p *Pipe) CloseResponse() error {
	p.end()
	<-p.done
	return nil
}

// Cut aborts the session.
func (p *Pipe) Cut() { p.end() }

// nodeEnd is the node's side of a pipe.
type nodeEnd struct{ p *Pipe }

func (e nodeEnd) Receive() (*wire.SessionRequest, error) {
	p := e.p
	select {
	case <-p.readClosed:
		return nil, context.Canceled
	case m := <-p.up:
		return m, nil
	default:
	}
	select {
	case m := <-p.up:
		return m, nil
	case <-p.sendClosed:
	case <-p.readClosed:
		return nil, context.Canceled
	case <-p.gone.Done():
		return nil, context.Canceled
	}
	select {
	case m := <-p.up: // deliver a message that was sent before the close
		return m, nil
	default:
		return nil, io.EOF
	}
}

// Send delivers a message. Task payloads point into the replica's memory, so Send copies them for the agent.
func (e nodeEnd) Send(m *wire.SessionResponse) error {
	for i := range m.Tasks {
		t := &m.Tasks[i]
		t.Input, t.Context = slices.Clone(t.Input), slices.Clone(t.Context)
	}
	select {
	case e.p.down <- m:
		return nil
	case <-e.p.gone.Done():
		return errPipeClosed
	}
}

func (e nodeEnd) deaf() { e.p.closeReadOnce.Do(func() { close(e.p.readClosed) }) }
func (e nodeEnd) cut()  { e.p.end() }

// arrived is a no-op: in-process messages do not count towards the byte limit.
func (e nodeEnd) arrived() func() { return func() {} }

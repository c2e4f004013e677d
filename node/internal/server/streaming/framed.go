package streaming

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/line"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/problem"
)

// lingerTimeout is how long a client has to read a connection's final frame.
const lingerTimeout = 2 * time.Second

// FramedConns tracks streams on hijacked connections, which http.Server does not track.
type FramedConns struct {
	open sync.WaitGroup
	mu   struct {
		sync.Mutex
		closed bool
	}
}

func (l *FramedConns) enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.closed {
		l.open.Add(1)
	}
	return !l.mu.closed
}

// Wait rejects new connections and waits for open ones, which close when the server's context is
// cancelled.
func (l *FramedConns) Wait() {
	l.mu.Lock()
	l.mu.closed = true
	l.mu.Unlock()
	l.open.Wait()
}

// wantsUpgrade reports whether r requests an upgrade to a framed connection.
func wantsUpgrade(r *http.Request) bool {
	return r.ProtoMajor == 1 && strings.EqualFold(r.Header.Get("Upgrade"), line.Protocol)
}

// rejectUpgrade writes err in the HTTP API's error format.
func rejectUpgrade(w http.ResponseWriter, err error) {
	e := problem.From(err)
	b, _ := json.Marshal(e) // cannot fail: plain fields only
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.Status)
	_, _ = w.Write(b)
}

// line hijacks the connection and serves a session or submit stream on it.
func (s *server) line(w http.ResponseWriter, r *http.Request, c *call) {
	if s.cfg.Lines == nil || !s.cfg.Lines.enter() {
		http.Error(w, "framed connections are not supported; use HTTP/2", http.StatusNotImplemented) // the client falls back to HTTP/2
		return
	}
	defer s.cfg.Lines.open.Done()
	defer func() { s.cfg.Bytes.Give(c.meter.Done()) }() // release a partially read message
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "framed connections are not supported; use HTTP/2", http.StatusNotImplemented)
		return
	}
	_ = conn.SetDeadline(time.Time{}) // clear the header read deadline
	head := http.Response{StatusCode: http.StatusSwitchingProtocols, ProtoMajor: 1, ProtoMinor: 1, Header: w.Header()}
	head.Header.Set("Connection", "Upgrade")
	head.Header.Set("Upgrade", line.Protocol)
	if head.Write(buffered) != nil || buffered.Flush() != nil { // unbuffered, each header field takes four writes
		conn.Close()
		return
	}
	l := line.New(conn, buffered.Reader, s.cfg.MaxMessageBytes, line.NodeTimes, c.take)
	*buffered.Writer = bufio.Writer{} // the HTTP server would keep its buffers for as long as the stream lasts
	if buffered.Reader.Buffered() == 0 {
		*buffered.Reader = bufio.Reader{}
	}
	c.to = l
	link := liveness.From(r.Context())
	link.Expect(beatInterval(r.Header))
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		c.deaf()
		_ = l.SetWriteDeadline(time.Now().Add(lingerTimeout))
	})()
	if r.URL.Path == pb.WorkSubmitProcedure {
		err = s.submits(ctx, &messages[wire.SubmitRequest, wire.SubmitResponse]{l, cancel, link}, c, r.Header)
	} else {
		err = s.session(ctx, &messages[wire.SessionRequest, wire.SessionResponse]{l, cancel, link}, c)
	}
	if r.Context().Err() != nil {
		err = nil // shutting down: the client tries the next node
	}
	_ = l.SetWriteDeadline(time.Now().Add(lingerTimeout))
	if l.End(encodeError(err)) == nil {
		l.Linger(lingerTimeout)
	}
	l.Close()
}

// defaultBeat is the keepalive interval assumed for clients that do not specify one.
const defaultBeat = 10 * time.Second

// beatInterval returns the client's keepalive interval.
func beatInterval(h http.Header) time.Duration {
	if d, err := time.ParseDuration(h.Get(line.BeatHeader)); err == nil && d > 0 {
		return min(d, line.NodeTimes.Silence)
	}
	return defaultBeat
}

// encodeError encodes the error that closed a stream. It returns nil for a nil error.
func encodeError(err error) []byte {
	if err == nil {
		return nil
	}
	if ce, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range ce.Details() {
			if v, err := d.Value(); err == nil {
				b, _ := proto.Marshal(v)
				return b
			}
		}
	}
	b, _ := proto.Marshal(wire.ProblemOf(problem.From(err)))
	return b
}

// messages adapts a framed connection to a typed message stream.
type messages[In, Out any] struct {
	l    *line.Conn
	lost context.CancelFunc // cancels the stream's pending requests
	link *liveness.Conn
}

// Receive returns the next message.
func (m *messages[In, Out]) Receive() (*In, error) {
	b, err := m.l.Receive()
	if err == nil {
		in := new(In)
		if err = (protoCodec{}).Unmarshal(b, in); err == nil {
			return in, nil
		}
		if tooLarge, ok := errors.AsType[*api.Error](err); ok {
			return nil, tooLarge
		}
		return nil, problem.MessageUnreadable.Errorf("%v", err)
	}
	switch {
	case errors.Is(err, io.EOF):
	case errors.Is(err, line.ErrFrame):
		err = problem.MessageUnreadable.Errorf("%v", err)
	case errors.Is(err, line.ErrTooLarge):
		err = connect.NewError(connect.CodeResourceExhausted, err)
	case errors.Is(err, line.ErrSilent), errors.As(err, new(*line.Ended)):
		m.link.Abandoned()
		fallthrough
	case errors.Is(err, io.ErrUnexpectedEOF):
		m.lost()
		err = connect.NewError(connect.CodeCanceled, err)
	}
	return nil, err
}

// Send sends a message.
func (m *messages[In, Out]) Send(out *Out) error {
	return m.l.Send(func(dst []byte) ([]byte, error) { return wire.Proto{}.MarshalAppend(dst, out) })
}

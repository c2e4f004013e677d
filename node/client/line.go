package client

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/line"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
)

// errNoLine says that a node, or what is in front of it, speaks HTTP only.
var errNoLine = errors.New("client: the node opens no line")

// linked are the messages of a stream over a line. It has the methods of Connect's streams.
type linked[Out, In any] struct {
	l      *line.Conn
	header http.Header // of the node's answer
	free   func() bool // keeps the end of the context from ending the line
}

// withoutLine is how long a node that opens none is spoken to over HTTP/2 before it is asked
// again: it may be a newer one by then.
const withoutLine = 10 * time.Minute

// link is one of the service's streams.
type link[Out, In any] interface {
	Send(*Out) error
	Receive() (*In, error)
	ResponseHeader() http.Header
	CloseRequest() error
	CloseResponse() error
}

// open opens a stream at a node: over a line, if the client asks for that and the node has
// them, else over HTTP/2.
func open[Out, In any](ctx context.Context, c *Client, l *lane, base, path string) (link[Out, In], error) {
	h := http.Header{}
	c.head(h)
	if c.lines && (l.without != base || time.Since(l.asked) > withoutLine) {
		st, err := lineTo[Out, In](ctx, l, base, path, h)
		if err == nil {
			return st, nil
		}
		if !errors.Is(err, errNoLine) {
			return nil, err
		}
	}
	st := connect.NewClient[Out, In](l.http, base+path, streamOptions).CallBidiStream(ctx)
	maps.Copy(st.RequestHeader(), h)
	return st, nil
}

// lineTo opens a line for one of the service's streams.
func lineTo[Out, In any](ctx context.Context, l *lane, base, path string, h http.Header) (*linked[Out, In], error) {
	opening, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	conn, err := l.dial(opening, base)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(opening, func() { conn.Close() })()
	req, err := http.NewRequestWithContext(opening, http.MethodPost, base+path, http.NoBody)
	if err == nil {
		req.Header = h.Clone()
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", line.Protocol)
		req.Header.Set(line.BeatHeader, line.ClientTimes.Beat.String())
		err = req.Write(conn)
	}
	var resp *http.Response
	in := bufio.NewReader(conn)
	if err == nil {
		resp, err = http.ReadResponse(in, req)
	}
	if err != nil {
		conn.Close()
		l.without, l.asked = base, time.Now() // what is in between may swallow what it does not know
		if opening.Err() == nil {
			err = errNoLine // what speaks HTTP/2 only hangs up, or answers in it
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		defer conn.Close()
		if err = refused(resp); errors.Is(err, errNoLine) {
			l.without, l.asked = base, time.Now()
		}
		return nil, err
	}
	s := &linked[Out, In]{l: line.New(conn, in, maxMessageBytes, line.ClientTimes, nil), header: resp.Header}
	s.free = context.AfterFunc(ctx, func() {
		_ = s.l.SetWriteDeadline(time.Now().Add(time.Second))
		_ = s.l.End(nil)
		s.l.Close()
	})
	return s, nil
}

// refused is a node's reason, or errNoLine.
func refused(resp *http.Response) error {
	b, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	e := &api.Error{}
	if err != nil || json.Unmarshal(b, e) != nil || e.Code == "" || e.Status != resp.StatusCode {
		return errNoLine
	}
	return e
}

// dial opens a connection to a node.
func (l *lane) dial(ctx context.Context, base string) (net.Conn, error) {
	u, err := url.Parse(base)
	if err != nil {
		return nil, err
	}
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	conn, err := l.transport.DialContext(ctx, "tcp", addr)
	if err != nil || u.Scheme != "https" {
		return conn, err
	}
	cfg := l.transport.TLSClientConfig.Clone()
	if cfg == nil {
		cfg = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if cfg.NextProtos = []string{"http/1.1"}; cfg.ServerName == "" {
		cfg.ServerName = strings.TrimSuffix(u.Hostname(), ".")
	}
	shake, cancel := context.WithTimeout(ctx, shakeWithin)
	defer cancel()
	secured := tls.Client(conn, cfg)
	if err := secured.HandshakeContext(shake); err != nil {
		conn.Close()
		return nil, err
	}
	return secured, nil
}

// Send sends a message. It returns io.EOF when the node has ended the stream: Receive says why.
func (s *linked[Out, In]) Send(m *Out) error {
	if m == nil {
		return nil // Connect's streams send their headers with it
	}
	err := s.l.Send(func(dst []byte) ([]byte, error) { return wire.Proto{}.MarshalAppend(dst, m) })
	if broken := (*net.OpError)(nil); errors.As(err, &broken) {
		return io.EOF
	}
	return err
}

// Receive returns the next message, io.EOF when the node ended the stream, or its problem.
func (s *linked[Out, In]) Receive() (*In, error) {
	b, err := s.l.Receive()
	if errors.Is(err, line.ErrSilent) { // the link may work one way, and a plain close would mean that this process has exited
		reason, _ := proto.Marshal(&pb.Problem{Detail: err.Error()})
		_ = s.l.SetWriteDeadline(time.Now().Add(time.Second))
		_ = s.l.End(reason)
	}
	if ended := (*line.Ended)(nil); errors.As(err, &ended) {
		p := &pb.Problem{}
		if err := proto.Unmarshal(ended.Problem, p); err != nil {
			return nil, err
		}
		return nil, wire.ErrorOf(p)
	}
	if err != nil {
		return nil, err
	}
	m := new(In)
	if err := (wire.Proto{}).Unmarshal(b, m); err != nil {
		return nil, err
	}
	return m, nil
}

// ResponseHeader is that of the node's answer.
func (s *linked[Out, In]) ResponseHeader() http.Header { return s.header }

// CloseRequest says that there is nothing more to be said.
func (s *linked[Out, In]) CloseRequest() error { return s.l.End(nil) }

// CloseResponse closes the line.
func (s *linked[Out, In]) CloseResponse() error {
	s.free()
	return s.l.Close()
}

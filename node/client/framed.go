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
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/line"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
)

// errNoUpgrade indicates that a node, or a proxy in front of it, supports only HTTP.
var errNoUpgrade = errors.New("client: the node does not support framed connections")

// framedStream is a message stream over a framed connection. It has the same methods as a Connect stream.
type framedStream[Out, In any] struct {
	l      *line.Conn
	header http.Header // the upgrade response's header
	free   func() bool // stops the callback that closes the connection when the context is done
}

// upgradeRetryInterval is how long the client uses HTTP/2 after a failed upgrade before it tries again. The
// node may have been updated in the meantime.
const upgradeRetryInterval = 10 * time.Minute

// link is a bidirectional stream of the Work service.
type link[Out, In any] interface {
	Send(*Out) error
	Receive() (*In, error)
	ResponseHeader() http.Header
	CloseRequest() error
	CloseResponse() error
}

// open opens a stream to a node. It uses a framed connection if Config.Lines is set and the node
// supports it, and HTTP/2 otherwise. It returns errNoStreams if a proxy passes neither.
func open[Out, In any](ctx context.Context, c *Client, l *streamConn, base, path string) (link[Out, In], error) {
	h := http.Header{}
	c.head(h)
	if c.lines && (l.without != base || time.Since(l.asked) > upgradeRetryInterval) {
		st, err := openFramed[Out, In](ctx, l, base, path, h)
		if err == nil {
			return st, nil
		}
		if !errors.Is(err, errNoUpgrade) {
			return nil, err
		}
	}
	if err := l.checkHTTP2(ctx, c, base, path); err != nil {
		return nil, err
	}
	st := connect.NewClient[Out, In](sourcePortClient{l.http}, base+path, streamOptions).CallBidiStream(ctx)
	maps.Copy(st.RequestHeader(), h)
	return st, nil
}

// openFramed opens a framed connection with an HTTP/1.1 upgrade.
func openFramed[Out, In any](ctx context.Context, l *streamConn, base, path string, h http.Header) (*framedStream[Out, In], error) {
	opening, cancel := context.WithTimeout(ctx, requestTimeout+l.dialer.Slack())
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
		setSourcePort(req.Header, conn)
		err = req.Write(conn)
	}
	var resp *http.Response
	in := bufio.NewReader(conn)
	if err == nil {
		resp, err = http.ReadResponse(in, req)
	}
	if err != nil {
		conn.Close()
		l.without, l.asked = base, time.Now() // a proxy may silently drop the upgrade
		if opening.Err() == nil {
			err = errNoUpgrade // an HTTP/2-only server disconnects or responds in HTTP/2
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		defer conn.Close()
		if err = refused(resp); errors.Is(err, errNoUpgrade) && l.upgraded != base && !retryable(nonNodeError(resp, nil)) { // else the node behind a proxy may be down
			l.without, l.asked = base, time.Now()
		}
		return nil, err
	}
	l.upgraded = base
	s := &framedStream[Out, In]{l: line.New(conn, in, maxMessageBytes, line.ClientTimes, nil), header: resp.Header}
	s.free = context.AfterFunc(ctx, func() {
		_ = s.l.SetWriteDeadline(time.Now().Add(time.Second))
		_ = s.l.End(nil)
		s.l.Close()
	})
	return s, nil
}

// refused returns the API error in a failed upgrade's response, or errNoUpgrade if it has none.
func refused(resp *http.Response) error {
	b, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	e := &api.Error{}
	if err != nil || json.Unmarshal(b, e) != nil || e.Retry == "" || e.Status != resp.StatusCode {
		return errNoUpgrade
	}
	return e
}

// dial opens a connection to a node.
func (l *streamConn) dial(ctx context.Context, base string) (net.Conn, error) {
	u, err := url.Parse(base)
	if err != nil {
		return nil, err
	}
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	if u.Scheme != "https" {
		return l.dialer.Connect(ctx, addr, nil)
	}
	cfg := l.transport.TLSClientConfig.Clone()
	if cfg == nil {
		cfg = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if cfg.NextProtos = withPinHints(cfg.NextProtos); cfg.NextProtos == nil {
		cfg.NextProtos = []string{"http/1.1"}
	}
	return l.dialer.Connect(ctx, addr, cfg)
}

// Send sends a message. It returns io.EOF if the node has ended the stream; Receive then returns
// the reason.
func (s *framedStream[Out, In]) Send(m *Out) error {
	if m == nil {
		return nil // Connect streams use Send(nil) to flush their headers
	}
	err := s.l.Send(func(dst []byte) ([]byte, error) { return wire.Proto{}.MarshalAppend(dst, m) })
	if broken := (*net.OpError)(nil); errors.As(err, &broken) {
		return io.EOF
	}
	return err
}

// Receive returns the next message. When the node ends the stream, it returns the node's error or
// io.EOF.
func (s *framedStream[Out, In]) Receive() (*In, error) {
	b, err := s.l.Receive()
	if errors.Is(err, line.ErrSilent) { // the connection may still work in one direction, and the node would take a plain close for a process exit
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

// ResponseHeader returns the header of the upgrade response.
func (s *framedStream[Out, In]) ResponseHeader() http.Header { return s.header }

// CloseRequest closes the sending side of the stream.
func (s *framedStream[Out, In]) CloseRequest() error { return s.l.End(nil) }

// CloseResponse closes the connection.
func (s *framedStream[Out, In]) CloseResponse() error {
	s.free()
	return s.l.Close()
}

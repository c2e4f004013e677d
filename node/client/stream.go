package client

import (
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/client/internal/netdial"
)

// maxMessageBytes is the maximum size of a message from a node.
const maxMessageBytes = 16 << 20

// streamConn is a dedicated connection for one stream, which avoids head-of-line blocking by other
// streams.
type streamConn struct {
	dialer    *netdial.Dialer
	transport *http.Transport
	http      *http.Client
	without   string    // the last node that did not support framed connections
	asked     time.Time // time of that failed upgrade
	upgraded  string    // the last node that accepted an upgrade, so its proxy passes them

	http2At      string // the last node that HTTP/2 requests reached
	http2Checked time.Time
}

type submitStream = link[wire.SubmitRequest, wire.SubmitResponse]

var streamOptions = connect.WithClientOptions(connect.WithCodec(wire.Proto{}), connect.WithReadMaxBytes(maxMessageBytes),
	connect.WithAcceptCompression("gzip", nil, nil))

func (c *Client) lane() *streamConn {
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	t := &http.Transport{Protocols: p, DisableCompression: true,
		TLSClientConfig: c.tls.Clone(), // cloned because a transport modifies it
		HTTP2: &http.HTTP2Config{MaxReadFrameSize: 256 << 10, MaxReceiveBufferPerStream: 4<<20 - 1, SendPingTimeout: 5 * time.Second,
			PingTimeout: 5 * time.Second, WriteByteTimeout: 20 * time.Second}}
	c.dialer.Install(t)
	return &streamConn{dialer: c.dialer, transport: t, http: &http.Client{Transport: t}}
}

func (l *streamConn) close() { l.transport.CloseIdleConnections() }

// head sets the caller's name and token, and requests the node list if a refresh is due.
func (c *Client) head(h http.Header) {
	if c.actor != "" {
		h.Set("X-Quorate-Actor", c.actor)
	}
	if token := c.tokens.current(); token != "" {
		h.Set("Authorization", "Bearer "+token)
	}
	c.nodes.requestNodeList(h)
}

// problemOf returns the API error with which a stream ended, or err if there is none.
func problemOf(err error) error {
	var ce *connect.Error
	if !errors.As(err, &ce) {
		return err
	}
	for _, d := range ce.Details() {
		if v, err := d.Value(); err == nil {
			if p, ok := v.(*pb.Problem); ok {
				return wire.ErrorOf(p)
			}
		}
	}
	switch ce.Code() {
	case connect.CodeUnauthenticated, connect.CodePermissionDenied, connect.CodeUnimplemented, connect.CodeInvalidArgument:
		return api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "%v", ce)
	}
	return err
}

func claimsOf(list []api.Held) []*pb.Claim {
	arena := make([]pb.Claim, len(list))
	out := make([]*pb.Claim, len(list))
	for i, h := range list {
		arena[i].TaskId, arena[i].Epoch = h.TaskID, h.Epoch
		out[i] = &arena[i]
	}
	return out
}

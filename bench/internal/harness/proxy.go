package harness

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// headerBytes is the size of the IPv4 and TCP headers of a segment, with the timestamp option.
const headerBytes = 52

const (
	segmentBytes = 1448        // the TCP payload of a full Ethernet frame
	probeFor     = time.Minute // longer than a link's poll
)

// Proxy forwards TCP connections from loopback ports to servers, and counts the traffic of its clients. Like any Go
// server, it sends keepalive probes after 15 s of silence. They stop after a minute without data, because a hub does not
// probe a link's spare connections.
type Proxy struct {
	Addrs []string // one for each server

	stop    context.CancelFunc
	running sync.WaitGroup
	bytes   atomic.Int64

	toServers, toClients line

	mu             sync.Mutex // guards the fields below
	open           map[*net.TCPConn]bool
	accepted       int64
	closedSegments int64
}

// Traffic is the sum of both directions.
type Traffic struct {
	Bytes       int64 // TCP payload, which includes TLS
	Segments    int64 // includes acknowledgements and keepalive probes; 0 if the system does not count them
	Connections int64
}

// NewProxy starts a proxy for servers, which have the form host:port.
func NewProxy(servers []string) (*Proxy, error) {
	ctx, stop := context.WithCancel(context.Background())
	p := &Proxy{stop: stop, open: map[*net.TCPConn]bool{}}
	for _, server := range servers {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			p.Close()
			return nil, err
		}
		context.AfterFunc(ctx, func() { l.Close() })
		p.Addrs = append(p.Addrs, l.Addr().String())
		p.running.Go(func() { p.accept(ctx, l, server) })
	}
	return p, nil
}

// Close closes all connections.
func (p *Proxy) Close() {
	p.stop()
	p.running.Wait()
}

func (p *Proxy) accept(ctx context.Context, l *net.TCPListener, server string) {
	for {
		client, err := l.AcceptTCP()
		if err != nil {
			return
		}
		p.mu.Lock()
		p.open[client] = true
		p.accepted++
		p.mu.Unlock()
		p.running.Go(func() { p.forward(ctx, client, server) })
	}
}

// forward copies in both directions until either ends.
func (p *Proxy) forward(ctx context.Context, client *net.TCPConn, addr string) {
	var copying sync.WaitGroup
	defer copying.Wait()
	defer p.closeClient(client)
	server, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return // the client sees a closed connection
	}
	defer server.Close()
	ctx, ended := context.WithCancel(ctx)
	defer ended()
	stopProbes := time.AfterFunc(probeFor, func() { _ = client.SetKeepAlive(false) }) // fails only if it is closed
	defer stopProbes.Stop()
	count := func(n int) {
		p.bytes.Add(int64(n))
		if !stopProbes.Reset(probeFor) {
			_ = client.SetKeepAlive(true)
		}
	}
	pipe := func(to, from net.Conn, over *line) {
		_, _ = io.Copy(lineWriter{to, over, count}, from) // an error ends the connection, as EOF does
		ended()
	}
	copying.Go(func() { pipe(server, client, &p.toServers) })
	copying.Go(func() { pipe(client, server, &p.toClients) })
	<-ctx.Done()
}

func (p *Proxy) closeClient(client *net.TCPConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closedSegments += segments(client)
	delete(p.open, client)
	client.Close()
}

// Limit sets the rate of each direction, which all connections share. 0 removes the limit.
func (p *Proxy) Limit(bitsPerSecond int64) {
	p.toServers.bitsPerSecond.Store(bitsPerSecond)
	p.toClients.bitsPerSecond.Store(bitsPerSecond)
}

// line is one direction of all connections. With a limit, they take turns to send a segment.
type line struct {
	bitsPerSecond atomic.Int64

	mu     sync.Mutex // guards freeAt
	freeAt time.Time
}

// transmit waits until the first part of n bytes has crossed the line, and returns its size.
func (l *line) transmit(n int) int {
	rate := l.bitsPerSecond.Load()
	if rate == 0 {
		return n
	}
	n = min(n, segmentBytes)
	l.mu.Lock()
	wait := max(time.Until(l.freeAt), 0) + time.Duration(8*n)*time.Second/time.Duration(rate)
	l.freeAt = time.Now().Add(wait)
	l.mu.Unlock()
	time.Sleep(wait) // the time that these bytes take on the simulated line
	return n
}

type lineWriter struct {
	to    io.Writer
	line  *line
	count func(bytes int)
}

// Write counts first, so that the receiver never has bytes that are not counted yet.
func (w lineWriter) Write(b []byte) (written int, _ error) {
	for written < len(b) {
		size := w.line.transmit(len(b) - written)
		w.count(size)
		n, err := w.to.Write(b[written : written+size])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (p *Proxy) total() Traffic {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := Traffic{Bytes: p.bytes.Load(), Segments: p.closedSegments, Connections: p.accepted}
	for client := range p.open {
		t.Segments += segments(client)
	}
	return t
}

// During returns the traffic while the function work runs.
func (p *Proxy) During(work func() error) (Traffic, error) {
	before := p.total()
	err := work()
	after := p.total()
	return Traffic{after.Bytes - before.Bytes, after.Segments - before.Segments, after.Connections - before.Connections}, err
}

// BytesEach returns the bytes for each of the n items that the function work moves.
func (p *Proxy) BytesEach(n int, work func() error) (float64, error) {
	t, err := p.During(work)
	return float64(t.Bytes) / float64(n), err
}

// IdleTraffic is the traffic of an idle period, scaled to a day. A MB is a million bytes.
type IdleTraffic struct {
	SettleSeconds float64 `json:"settle_seconds"`
	Seconds       float64 `json:"duration_seconds"`
	MB            float64 `json:"mb_per_day"`
	WithHeadersMB float64 `json:"with_headers_mb_per_day,omitempty"` // with IPv4 and TCP headers, and keepalive probes; Linux only
	Segments      int64   `json:"segments,omitempty"`                // in the period
	Connections   int64   `json:"new_connections"`                   // in the period
}

// MeasureIdle pauses for [SettleBefore], and then counts the traffic of a period.
func (p *Proxy) MeasureIdle(ctx context.Context, period time.Duration) (IdleTraffic, error) {
	Sleep(ctx, SettleBefore(period))
	t, err := p.During(func() error {
		Sleep(ctx, period)
		return context.Cause(ctx)
	})
	perDay := func(bytes int64) float64 { return float64(bytes) / 1e6 / period.Hours() * 24 }
	idle := IdleTraffic{SettleSeconds: SettleBefore(period).Seconds(), Seconds: period.Seconds(), MB: perDay(t.Bytes),
		Segments: t.Segments, Connections: t.Connections}
	if t.Segments > 0 {
		idle.WithHeadersMB = perDay(t.Bytes + headerBytes*t.Segments)
	}
	return idle, err
}

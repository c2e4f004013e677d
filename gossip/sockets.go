package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxPacket exceeds the largest possible UDP payload.
	maxPacket = 64 << 10
	// maxPackets limits the packets queued for memberlist. Further packets are dropped.
	maxPackets = 256
	// acceptPause is the delay after a failed accept or read.
	acceptPause = 50 * time.Millisecond
)

// sockets implements memberlist.Transport over a listener and a packet connection, which may be
// supplied by the caller.
type sockets struct {
	l       net.Listener
	p       net.PacketConn
	dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	cluster string
	keys    func() string // see Config.DescribeKeys
	log     *log.Logger
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{} // closed by Shutdown
	once    sync.Once
	wg      sync.WaitGroup
}

func newSockets(l net.Listener, p net.PacketConn, cluster string, to *log.Logger) *sockets {
	return &sockets{l: l, p: p, dial: new(net.Dialer).DialContext, cluster: cluster, log: to, packets: make(chan *memberlist.Packet, maxPackets), streams: make(chan net.Conn), done: make(chan struct{})}
}

func (s *sockets) start() {
	s.wg.Go(s.receive)
	s.wg.Go(s.accept)
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (s *sockets) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	addr := net.ParseIP(ip)
	if addr == nil {
		return nil, 0, fmt.Errorf("gossip: advertised address %q is not an IP address", ip)
	}
	if four := addr.To4(); four != nil {
		addr = four
	}
	return addr, port, nil
}

// WriteTo implements memberlist.Transport.
func (s *sockets) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return time.Time{}, err
	}
	_, err = s.p.WriteTo(b, to)
	return time.Now(), err
}

// PacketCh implements memberlist.Transport.
func (s *sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }

// DialTimeout implements memberlist.Transport.
func (s *sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.dial(ctx, "tcp", addr)
}

// StreamCh implements memberlist.Transport.
func (s *sockets) StreamCh() <-chan net.Conn { return s.streams }

// Shutdown implements memberlist.Transport.
func (s *sockets) Shutdown() error {
	var err error
	s.once.Do(func() {
		close(s.done)
		err = errors.Join(s.l.Close(), s.p.Close())
		s.wg.Wait()
	})
	return err
}

// receive passes UDP packets to memberlist until Shutdown.
func (s *sockets) receive() {
	b := make([]byte, maxPacket)
	for {
		n, from, err := s.p.ReadFrom(b)
		if err != nil {
			if s.shouldStop("datagram", err) {
				return
			}
			continue
		}
		if n == 0 {
			continue
		}
		small := append([]byte(nil), b[:n]...) // memberlist retains parts of the buffer
		select {
		case s.packets <- &memberlist.Packet{Buf: small, From: from, Timestamp: time.Now()}:
		case <-s.done:
			return
		default:
		}
	}
}

// accept passes inbound connections to memberlist until Shutdown.
func (s *sockets) accept() {
	for {
		c, err := s.l.Accept()
		if err != nil {
			if s.shouldStop("connection", err) {
				return
			}
			continue
		}
		select {
		case s.streams <- &inboundConn{Conn: c, cluster: s.cluster, keys: s.keys}:
		case <-s.done:
			_ = c.Close()
			return
		}
	}
}

// shouldStop reports whether the loop should stop after err. If not, it pauses before returning.
func (s *sockets) shouldStop(what string, err error) bool {
	select {
	case <-s.done:
		return true
	default:
	}
	s.log.Printf("[ERR] memberlist: cannot accept %s: %v", what, err)
	if errors.Is(err, net.ErrClosed) {
		return true // the owner closed the socket
	}
	select {
	case <-s.done:
		return true
	case <-time.After(acceptPause):
		return false
	}
}

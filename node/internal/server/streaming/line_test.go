package streaming

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/line"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// served starts a server for b, optionally with framed connections, and returns a client for it.
func served(t testing.TB, b Backend, cfg Config, lines bool) (*FramedConns, *client.Client) {
	t.Helper()
	cfg.Lines = &FramedConns{}
	srv := httptest.NewUnstartedServer(New(b, cfg))
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetHTTP1(true)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	c, err := client.New(client.Config{URLs: []string{srv.URL}, Lines: lines, OnlyURLs: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Close()
		srv.Close()
		cfg.Lines.Wait()
	})
	return cfg.Lines, c
}

// An agent runs and submits tasks over framed connections, and the node can end its session.
func TestFramedSession(t *testing.T) {
	f := newFake()
	f.stock, f.size = 500, 1000
	_, c := served(t, f, Config{}, true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	done := make(chan struct{}, f.stock)
	work, stop := context.WithCancel(ctx)
	var agent sync.WaitGroup
	agent.Go(func() {
		m := api.Manifest{AgentID: "a", Capabilities: []api.Capability{{Action: "do"}}}
		if err := c.Work(work, m, func(context.Context, *client.Task) (any, error) { done <- struct{}{}; return 1, nil }); err != nil {
			t.Errorf("work: %v", err)
		}
	})
	for range 500 {
		select {
		case <-done:
		case <-ctx.Done():
			t.Fatal("an agent over a line did not do its tasks")
		}
	}
	stop()
	agent.Wait()

	s := c.Submitter()
	defer s.Close()
	v, err := s.Submit(ctx, []api.TaskSpec{{Action: "do", IdempotencyKey: "k"}, {IdempotencyKey: "l", Input: []byte(`"` + strings.Repeat("x", 1<<20) + `"`)}})
	if err != nil || v[0].TaskID != "t-k" || v[1].Error == nil || v[1].Error.Code != "invalid_task" {
		t.Fatalf("%+v, %v", v, err)
	}
}

// A rejection includes its reason. The client falls back to HTTP/2 if the node lacks framed
// connections.
func TestFramedRejectionAndFallback(t *testing.T) {
	specs := []api.TaskSpec{{Action: "do", IdempotencyKey: "k"}}
	_, c := served(t, newFake(), Config{Authenticator: closed{}}, true)
	s := c.Submitter()
	defer s.Close()
	var e *api.Error
	if _, err := s.Submit(t.Context(), specs); !errors.As(err, &e) || e.Code != "role_missing" {
		t.Errorf("a closed door: %v", err)
	}
	lines, c := served(t, newFake(), Config{}, true)
	lines.Wait() // stops accepting framed connections
	s2 := c.Submitter()
	defer s2.Close()
	if v, err := s2.Submit(t.Context(), specs); err != nil || v[0].TaskID != "t-k" {
		t.Errorf("without lines: %v, %v", v, err)
	}
}

// dialLine opens a framed connection manually.
func dialLine(t *testing.T, b Backend, cfg Config) (net.Conn, *bufio.Reader) {
	t.Helper()
	srv := httptest.NewServer(New(b, cfg))
	t.Cleanup(srv.Close)
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: n\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", pb.WorkSubmitProcedure, line.Protocol)
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatal(resp, err)
	}
	return conn, in
}

// The bytes of an incomplete message are released when its connection closes.
func TestFramedCloseReleasesBytes(t *testing.T) {
	room, lines := limiter.NewBytes(1<<20), &FramedConns{}
	conn, _ := dialLine(t, newFake(), Config{Lines: lines, Bytes: room})
	if _, err := conn.Write(append([]byte{0, 0, 0x20, 0, 0}, make([]byte, 1<<20)...)); err != nil { // half the announced length
		t.Fatal(err)
	}
	conn.Close()
	lines.Wait()
	if n := room.Used(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

// An invalid frame or message closes the connection with a reason.
func TestFramedErrorsGiveReason(t *testing.T) {
	for _, sent := range []string{"\x07\x00\x00\x00\x00", "\x00\x00\x00\x00\x01\xff"} {
		lines := &FramedConns{}
		conn, in := dialLine(t, newFake(), Config{Lines: lines})
		if _, err := conn.Write([]byte(sent)); err != nil {
			t.Fatal(err)
		}
		l := line.New(conn, in, 1<<10, line.ClientTimes, nil)
		_, err := l.Receive()
		var e *line.Ended
		p := &pb.Problem{}
		if !errors.As(err, &e) || proto.Unmarshal(e.Problem, p) != nil || p.Code != "message_unreadable" || p.Hint == "" {
			t.Errorf("%q: %v, %v", sent, err, p)
		}
		l.Close()
		lines.Wait()
	}
}

// closed is an authenticator that rejects every request.
type closed struct{}

func (closed) Enter(*http.Request, *ops.Operation) (context.Context, func(), error) {
	return nil, nil, api.Errorf(403, 7, "role_missing", api.RetryNo, "not you")
}

// BenchmarkCall submits one task at a time over a stream, with both ends in this process.
func BenchmarkCall(b *testing.B) {
	for name, lines := range map[string]bool{"line": true, "http2": false} {
		b.Run(name, func(b *testing.B) {
			_, c := served(b, newFake(), Config{}, lines)
			s := c.Submitter()
			defer s.Close()
			specs := []api.TaskSpec{{Action: "do", IdempotencyKey: "k", Input: []byte(`{"n":1}`)}}
			began := spent()
			for b.Loop() {
				if v, err := s.Submit(b.Context(), specs); err != nil || v[0].Error != nil {
					b.Fatal(v, err)
				}
			}
			b.ReportMetric(float64((spent()-began).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

// spent returns the CPU time used by this process.
func spent() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

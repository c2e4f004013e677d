package goclients

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// server starts a service that lasts as long as the test, and returns its address.
type server func(*testing.T) string

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func refusing(t *testing.T) string {
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

// scripted ends each connection after script, without a reset.
func scripted(script func(net.Conn)) server {
	return func(t *testing.T) string {
		l := listen(t)
		var running sync.WaitGroup
		running.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				context.AfterFunc(t.Context(), func() { conn.Close() })
				running.Go(func() {
					script(conn)
					_ = conn.(*net.TCPConn).CloseWrite()
				})
			}
		})
		t.Cleanup(func() {
			l.Close()
			running.Wait()
		})
		return l.Addr().String()
	}
}

var (
	closing = scripted(func(net.Conn) {})
	silent  = scripted(func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
)

func postgresRejectsLogin(code string) server {
	return scripted(func(conn net.Conn) {
		b := pgproto3.NewBackend(conn, conn)
		_, _ = b.ReceiveStartupMessage()
		b.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: code})
		_ = b.Flush()
	})
}

func postgresRejectsQuery(severity, code string) server {
	return scripted(func(conn net.Conn) {
		b := pgproto3.NewBackend(conn, conn)
		_, _ = b.ReceiveStartupMessage()
		b.Send(&pgproto3.AuthenticationOk{})
		b.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = b.Flush()
		_, _ = b.Receive()
		b.Send(&pgproto3.ErrorResponse{Severity: severity, Code: code, Message: "connection refused"})
		b.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = b.Flush()
	})
}

func mysqlRejects(number uint16) server {
	return scripted(func(conn net.Conn) {
		packet := append([]byte{0xff, byte(number), byte(number >> 8)}, "#HY000rejected"...)
		_, _ = conn.Write(append([]byte{byte(len(packet)), 0, 0, 0}, packet...))
	})
}

func redisRejects(reply string) server {
	return scripted(func(conn net.Conn) {
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "*") {
				fmt.Fprintf(conn, "-%s\r\n", reply)
			}
		}
	})
}

func grpcRejects(code codes.Code) server {
	return func(t *testing.T) string {
		l := listen(t)
		s := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return status.Error(code, "rejected") }))
		go s.Serve(l)
		t.Cleanup(s.Stop)
		return l.Addr().String()
	}
}

func serveHTTP(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func responding(status int, body string) server {
	return func(t *testing.T) string {
		return serveHTTP(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) })
	}
}

// mcpRejectsCall accepts a session, and responds to its tool calls with a status. With 0, it reports an unknown tool.
func mcpRejectsCall(status int) server {
	return func(t *testing.T) string {
		tools := mcp.NewServer(&mcp.Implementation{Name: "shop"}, nil)
		h := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return tools }, nil)
		return serveHTTP(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if status != 0 && strings.Contains(string(body), "tools/call") {
				w.WriteHeader(status)
				return
			}
			r.Body = io.NopCloser(strings.NewReader(string(body)))
			h.ServeHTTP(w, r)
		})
	}
}

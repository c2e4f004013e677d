package web

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// A half-closed client looks disconnected. Its cancelled request must be aborted rather than get a
// 200, both directly and through a gateway.
func TestCancelledRequestIsAborted(t *testing.T) {
	node := httptest.NewServer(newHandler(&fake{}, Config{}))
	defer node.Close()
	before := httptest.NewServer(newHandler(&fake{members: []string{node.URL}}, Config{}))
	defer before.Close()
	for _, s := range []*httptest.Server{node, before} {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		const body = `{"action":"slow","target":"it"}`
		fmt.Fprintf(c, "%s /v1/tasks HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", http.MethodPost, len(body), body)
		if err := c.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		if answer, err := io.ReadAll(c); err != nil || strings.Contains(string(answer), "200 OK") {
			t.Errorf("%q %v", answer, err)
		}
	}
}

package netdial

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type probedConn struct {
	net.Conn
	silent atomic.Bool
}

func (c *probedConn) SetKeepAlive(on bool) error {
	c.silent.Store(!on)
	return nil
}

// servePolls responds to each request after 55 s. It first responds to an Expect header with the given status.
func servePolls(conn net.Conn, expectStatus int) {
	defer conn.Close()
	for requests := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(requests)
		if err != nil {
			return
		}
		body, _ := io.ReadAll(req.Body)
		if req.Header.Get("Expect") != "" {
			fmt.Fprintf(conn, "HTTP/1.1 %d Status\r\nContent-Length: 0\r\n\r\n", expectStatus)
		}
		time.Sleep(55 * time.Second) // virtual time
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}
}

func TestLongPollOnDormantConnection(t *testing.T) {
	for expectStatus, wantConns := range map[int]int{http.StatusContinue: 1, http.StatusExpectationFailed: 2} {
		synctest.Test(t, func(t *testing.T) {
			var conns []*probedConn
			client := &http.Client{Transport: NewLinkTransport(&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				go servePolls(far, expectStatus)
				conns = append(conns, &probedConn{Conn: near})
				return conns[len(conns)-1], nil
			}})}
			defer client.CloseIdleConnections()
			for range 2 {
				resp, err := client.Post("http://hub/", "", strings.NewReader("poll"))
				if err != nil {
					t.Fatal(err)
				}
				if body, err := io.ReadAll(resp.Body); string(body) != "poll" {
					t.Errorf("status %d: got the body %q, %v; want the request's", expectStatus, body, err)
				}
				resp.Body.Close()
				used := conns[len(conns)-1]
				time.Sleep(dormantAfter - time.Second) // virtual time
				if used.silent.Load() {
					t.Errorf("status %d: the probes are off before the connection is dormant", expectStatus)
				}
				time.Sleep(2 * time.Second) // virtual time
				if !used.silent.Load() {
					t.Errorf("status %d: a dormant connection sends probes", expectStatus)
				}
			}
			if len(conns) != wantConns {
				t.Errorf("status %d: opened %d connections, want %d", expectStatus, len(conns), wantConns)
			}
		})
	}
}

//go:build e2e

package node_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A thousand idle connections, some with partial requests or open streams, do not block other
// clients. Connections over the limit get 429 while existing ones keep working, and capacity
// returns when some close.
func TestThousandIdleClients(t *testing.T) {
	t.Parallel()
	const clients, budget = 1000, 16 << 20 // 1024 connections, at most 768 from one host
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); cfg.MemoryBudgetBytes = 2 * budget })
	n := c.Nodes[0]
	var conns []net.Conn
	hang := func(say string) {
		conn, err := net.Dial("tcp", n.APIAddr())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		if _, err := conn.Write([]byte(say)); err != nil {
			t.Fatal(err)
		}
	}
	defer func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}()
	for i := range clients {
		hang([]string{"", "POST /v1/tasks HTTP/1.1\r\nHost: x\r\nContent-Le", "GET /v1/events HTTP/1.1\r\nHost: x\r\n\r\n"}[i%3])
	}
	cl := realtime.ClientOf(t, n)
	one := func(key string) {
		t.Helper()
		v, err := cl.Submit(t.Context(), api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: key})
		if err != nil {
			t.Fatal(err)
		}
		if task, err := cl.Wait(t.Context(), v.TaskID); err != nil || task.State != "completed" {
			t.Fatalf("%+v, %v", task, err)
		}
	}
	stop := realtime.StartWorker(t, cl, client.WorkConfig{Manifest: realtime.Manifest("w", 1, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return 1, nil }})
	one("beside a thousand")

	for refused := false; !refused && len(conns) < 5*clients; {
		hang("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		answer, err := http.ReadResponse(bufio.NewReader(conns[len(conns)-1]), nil)
		if err != nil {
			t.Fatal(err)
		}
		refused = answer.StatusCode == 429
		if body := fmt.Sprint(answer.Header); refused && !strings.Contains(body, "problem+json") {
			t.Errorf("refused with %s", body)
		}
		_ = answer.Body.Close()
	}
	c.Eventually("the rejected connection to close", func() error {
		if got, want := open(conns), 2*budget/node.ConnBytes*3/4; got > want {
			return fmt.Errorf("%d connections of one host, the limit is %d", got, want)
		}
		return nil
	})
	one("at the limit") // uses existing connections
	for _, conn := range conns[len(conns)/2:] {
		_ = conn.Close()
	}
	conns = conns[:len(conns)/2]
	other := realtime.ClientOf(t, n)
	c.Eventually("room for another connection", func() error {
		_, err := other.Cluster(t.Context())
		return err
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// open counts the connections that the server has not closed. Silent connections time out.
func open(conns []net.Conn) (n int) {
	for _, conn := range conns {
		_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			n++
		}
	}
	return n
}

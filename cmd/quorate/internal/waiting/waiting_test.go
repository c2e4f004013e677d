package waiting

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/client"
)

// A mockNode gives every request the same response. Without a status, it refuses connections.
type mockNode struct {
	latency time.Duration
	status  int
	body    string
}

func (m mockNode) dial(context.Context, string, string) (net.Conn, error) {
	if m.status == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if _, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
			time.Sleep(m.latency) // a slow node, in virtual time
			fmt.Fprintf(far, "HTTP/1.0 %d Status\r\n\r\n%s", m.status, m.body)
		}
	}()
	return near, nil
}

func TestWaitIsReportedOnceAfterTwoSeconds(t *testing.T) {
	fast := mockNode{time.Second, 200, "{}"}
	slow := mockNode{5 * time.Second, 200, "{}"}
	for name, tc := range map[string]struct {
		node                  mockNode
		deliberate, longPolls bool
		want                  string
	}{
		"fast response": {node: fast},
		"slow response": {node: slow, want: "waiting for a response from node.invalid:7700"},
		"long poll":     {node: slow, longPolls: true},
		"short wait":    {node: fast, deliberate: true},
		"long wait":     {node: slow, deliberate: true, want: "waiting for a task"},
		"no node":       {want: "refused"},
		"quota":         {node: mockNode{0, 429, `{"code":"quota_exceeded","retry":"later","detail":"queue is full"}`}, want: "queue is full"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl, err := client.New(client.Config{URLs: []string{"node.invalid"}, Dial: tc.node.dial, Patience: 10 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			var got []string
			ctx, stop := Report(t.Context(), tc.longPolls, func(reason string) {
				got = append(got, reason)
				if at := time.Since(start); at < delay || at > delay+checkInterval {
					t.Errorf("%s: printed %q after %v, want %v", name, reason, at, delay)
				}
			})
			done := func() {}
			if tc.deliberate {
				done = For(ctx, func(context.Context) string { return "a task" })
			}
			_, err = cl.Task(ctx, "id", 0)
			done()
			time.Sleep(time.Minute) // a wait that has ended prints nothing
			stop()
			if len(got) != min(len(tc.want), 1) || !strings.Contains(strings.Join(got, ""), tc.want) {
				t.Errorf("%s: printed %q, want %q (the request returned %v)", name, got, tc.want, err)
			}
		})
	}
}

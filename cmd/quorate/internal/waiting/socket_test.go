package waiting

import (
	"net"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
)

type unixConn struct{ net.Conn }

func (unixConn) RemoteAddr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "admin.sock"} }

func TestWaitOnAUnixSocketNamesNoHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reasons := make(chan string, 1)
		ctx, stop := Report(t.Context(), false, func(reason string) { reasons <- reason })
		defer stop()
		trace := httptrace.ContextClientTrace(ctx)
		trace.GetConn("localhost:80")
		trace.GotConn(httptrace.GotConnInfo{Conn: unixConn{}})
		if got := <-reasons; !strings.Contains(got, "from the node's Unix socket") {
			t.Errorf("printed %q, want it to name the socket", got)
		}
	})
}

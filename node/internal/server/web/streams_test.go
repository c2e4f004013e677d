package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// A relayed event stream is not buffered, and gets comments while it is idle between two lines.
func TestIdleEventStreamGetsComments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(&fake{}, Config{ProxyPrefix: "/v1/proxy/", Proxy: func(w http.ResponseWriter, _ *http.Request) error {
			w.Header().Set("Content-Type", "text/event-stream")
			for _, part := range []string{"data: a\n\n", "data: b", "c\n\n"} {
				_, _ = io.WriteString(w, part)
				time.Sleep(2*keepAliveAfter + time.Second) // virtual time: the origin pauses
			}
			return nil
		}})
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/proxy/x", nil))
		time.Sleep(time.Hour) // virtual time: nothing is written after the handler returns
		if want := "data: a\n\n: alive\n: alive\ndata: bc\n\n: alive\n: alive\n"; w.Body.String() != want || w.Header().Get("X-Accel-Buffering") != "no" {
			t.Errorf("%q, want %q; header %v", w.Body, want, w.Header())
		}
	})
}

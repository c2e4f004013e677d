//go:build integration

package clustertest_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestCallerLeavesBeforeTheUsage(t *testing.T) {
	for name, x := range map[string]struct {
		finish, interim string
		usageIn, cutBy  time.Duration
		exact           bool
	}{
		"after the answer":    {`"stop"`, `null`, time.Second, 3 * time.Second, true},
		"after interim usage": {`"stop"`, `{"prompt_tokens":1000,"completion_tokens":1}`, time.Second, 3 * time.Second, true},
		"no usage follows":    {`"stop"`, `null`, time.Minute, 3 * time.Second, false},
		"during the answer":   {`null`, `null`, time.Second, time.Second / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			var open atomic.Bool
			runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
				open.Store(true)
				defer open.Store(false)
				io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", "text/event-stream")
				for began := time.Now(); time.Since(began) < x.usageIn && r.Context().Err() == nil; <-time.After(50 * time.Millisecond) {
					fmt.Fprintf(w, `data: {"choices":[{"finish_reason":%s}],"usage":%s}`+"\n\n", x.finish, x.interim)
					w.(http.Flusher).Flush()
				}
				endlessStream(w, r, `{"choices":[],"usage":{"prompt_tokens":1000,"completion_tokens":99000}}`)
			}, func(t *testing.T, m metered) {
				m.limit(5, "m=10/10")
				resp, err := m.HTTP(m.token).Post(m.Nodes[0].URL+"/v1/proxy/models/v1/chat/completions", "application/json", strings.NewReader(`{"model":"m","stream":true}`))
				m.ExpectCode("", err)
				m.ExpectCode("", nodetest.Err(bufio.NewReader(resp.Body).ReadString('\n')))
				resp.Body.Close()
				m.Advance(x.cutBy)
				if open.Load() {
					t.Error("the origin's stream is still open")
				}
				if got := m.spent(); got == 0 || (got == 1) != x.exact {
					t.Errorf("charged %g for a bill of 1", got)
				}
			})
		})
	}
}

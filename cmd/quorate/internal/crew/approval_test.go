//go:build e2e

package crew

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

func TestTurnThatEndsWhileTheClusterIsDownIsNotRepeated(t *testing.T) {
	f := newFixture(t)
	target, err := url.Parse(f.Client.URLs()[0])
	f.must(err)
	forward := httputil.NewSingleHostReverseProxy(target)
	var down atomic.Bool
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("state") == "awaiting_approval" && down.Swap(false) {
			http.Error(w, "no node responds", http.StatusBadGateway)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	proxy.Config.Protocols = new(http.Protocols)
	proxy.Config.Protocols.SetHTTP1(true)
	proxy.Config.Protocols.SetUnencryptedHTTP2(true)
	proxy.Start()
	defer proxy.Close()
	a := f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		down.Store(turn.Conversation == "")
		return f.obey(ctx, turn)
	})
	id := f.add("touch file")
	f.Client, err = client.New(client.Config{URLs: []string{proxy.URL}, OnlyURLs: true, Patience: time.Nanosecond})
	f.must(err)
	defer f.Client.Close()
	f.run()
	f.expectItem(id, backlog.Merged, "")
	if n := len(a.seen()); n != 1 {
		t.Errorf("the agent had %d turns, want 1", n)
	}
}

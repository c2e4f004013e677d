package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// bySocket reports whether the command connects through a node's admin socket.
func (f *apiFlags) bySocket() bool { return strings.HasPrefix(f.API[0], "unix:") }

// nodeListInterval is how often a proxy refreshes its node list.
const nodeListInterval = 30 * time.Second

// refreshNodes keeps cl's node list current until stop is called. Proxied requests do not refresh the list,
// so without this a proxy could not reach the cluster after all its nodes were replaced.
func refreshNodes(ctx context.Context, cl *client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctxtime.Sleep(ctx, nodeListInterval) {
			_, _ = cl.Tasks(api.WithStale(ctx), api.TaskFilter{Limit: 1}) // on failure, the next round tries again
		}
	})
	return func() { cancel(); wg.Wait() }
}

// newReverseProxy returns a reverse proxy to the cluster. It reports connection failures in the API's error
// format.
func newReverseProxy(to http.RoundTripper, rewrite func(*httputil.ProxyRequest)) http.Handler {
	return &httputil.ReverseProxy{Rewrite: rewrite, FlushInterval: -1, Transport: to, ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller disconnected; returning would send an empty 200
		}
		refuse(w, api.Errorf(http.StatusServiceUnavailable, 2, "no_answer", api.RetrySameKey, "%v", err).WithHint("run `quorate status` to see which nodes are up"))
	}}
}

// refuse writes e as a problem+json response.
func refuse(w http.ResponseWriter, e *api.Error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e) // fails only if the caller disconnected
}

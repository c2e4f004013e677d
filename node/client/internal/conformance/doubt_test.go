//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// An error says that a submission had no effect only if none of its attempts can have stored the task.
func doubtOutlastsRejections(f *fixture) {
	node, err := url.Parse(f.cluster.URLs()[0])
	must(f.T, err)
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.Transport = &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone()}
	var losesNext atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Via", "1.1 test")
		if r.Method == http.MethodPost && r.URL.Path == "/v1/tasks" && losesNext.Swap(false) {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.Errorf(503, 5, "no_leader", api.RetryLater, "the shard has no leader")) // the client may have left
	}))
	f.Cleanup(server.Close)
	f.startClient(append(f.through(server.URL), "QUORATE_PATIENCE=3s", "SHOW_RETRY=1"))

	// An SDK may send its first request by another path than the later ones.
	for _, want := range []api.Retry{api.RetrySameKey, api.RetryLater, api.RetrySameKey} {
		losesNext.Store(want == api.RetrySameKey)
		f.equal("submission", f.client.do("submit", job), "error no_leader "+string(want))
	}
}

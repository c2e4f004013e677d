package client

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"
)

// relayed sends one request through the relay and returns the status.
func relayed(ctx context.Context, relay *Relay, method string) (int, error) {
	body := map[string]string{http.MethodPost: "body"}[method]
	r, err := http.NewRequestWithContext(ctx, method, "http://q/v1/tasks", strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	resp, err := relay.RoundTrip(r)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

// Reads fail over when a node is lost. Writes do not, because they may have been applied.
func TestRelayRepeatsOnlyReads(t *testing.T) {
	lost, _ := node(t, func(int, http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	healthy, n := node(t, func(int, http.ResponseWriter, *http.Request) {})
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		relay := NewRelay(func() []string { return []string{lost, healthy} }, nil)
		defer relay.next.CloseIdleConnections()
		if _, err := relayed(t.Context(), relay, method); (err == nil) != (method == http.MethodGet) || errors.Is(err, ErrNoNode) {
			t.Errorf("%s: %v", method, err)
		}
	}
	if n.Load() != 1 {
		t.Errorf("the other node got %d requests, want 1", n.Load())
	}
}

func TestRelaySendsTheRetryToAnotherNode(t *testing.T) {
	for name, fail := range map[string]func(w http.ResponseWriter, r *http.Request, giveUp func()){
		"closed connection": func(http.ResponseWriter, *http.Request, func()) { panic(http.ErrAbortHandler) },
		"no quorum":         func(w http.ResponseWriter, _ *http.Request, _ func()) { w.WriteHeader(http.StatusServiceUnavailable) },
		"no response": func(_ http.ResponseWriter, r *http.Request, giveUp func()) {
			_, _ = io.Copy(io.Discard, r.Body)
			giveUp()
			<-r.Context().Done()
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			failing, _ := node(t, func(n int, w http.ResponseWriter, r *http.Request) {
				if n > 0 {
					w.WriteHeader(http.StatusTeapot)
					return
				}
				fail(w, r, giveUp)
			})
			healthy, _ := node(t, func(int, http.ResponseWriter, *http.Request) {})
			relay := NewRelay(func() []string { return []string{failing, healthy} }, nil)
			defer relay.next.CloseIdleConnections()
			if status, _ := relayed(ctx, relay, http.MethodPost); status == http.StatusOK {
				t.Error("a write with an unknown outcome was repeated")
			}
			if status, err := relayed(t.Context(), relay, http.MethodPost); status != http.StatusOK {
				t.Errorf("the retry got status %d, error %v", status, err)
			}
		})
	}
}

// A load balancer or tunnel accepts connections even if its node is down.
func TestRelayFailsOverAfterAFailedHandshake(t *testing.T) {
	tunnel := httptest.NewUnstartedServer(nil)
	tunnel.Config.ConnState = func(c net.Conn, _ http.ConnState) { c.Close() }
	tunnel.Start()
	defer tunnel.Close()
	healthy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); string(body) != "body" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer healthy.Close()
	urls := []string{"https://" + tunnel.Listener.Addr().String(), healthy.URL}
	relay := NewRelay(func() []string { return urls }, healthy.Client().Transport.(*http.Transport).TLSClientConfig)
	defer relay.next.CloseIdleConnections()
	if status, err := relayed(t.Context(), relay, http.MethodPost); status != http.StatusOK {
		t.Errorf("status %d, error %v", status, err)
	}
}

// An idle worker sends nothing, so the end of its stream must not wait for its next message.
func TestRelayEndsAnIdleStreamWhenItsNodeIsLost(t *testing.T) {
	h2c := new(http.Protocols)
	h2c.SetUnencryptedHTTP2(true)
	serve := func(h http.Handler) *httptest.Server {
		s := httptest.NewUnstartedServer(h)
		s.Config.Protocols = h2c
		s.Start()
		t.Cleanup(s.Close)
		return s
	}
	lose := make(chan struct{})
	node := serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = r.Body.Read(make([]byte, 1))
		_ = http.NewResponseController(w).Flush()
		<-lose
		panic(http.ErrAbortHandler)
	}))
	relay := NewRelay(func() []string { return []string{node.URL} }, nil)
	defer relay.streams.CloseIdleConnections()
	proxy := serve(&httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: relay, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0)})

	ctx, cancel := context.WithTimeout(t.Context(), eventually)
	defer cancel()
	idle, hangUp := io.Pipe()
	context.AfterFunc(ctx, func() { hangUp.Close() })
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, proxy.URL, io.MultiReader(strings.NewReader("x"), idle))
	if err != nil {
		t.Fatal(err)
	}
	worker := &http.Transport{Protocols: h2c}
	defer worker.CloseIdleConnections()
	resp, err := worker.RoundTrip(r)
	close(lose)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(resp.Body); err == nil || ctx.Err() != nil {
		t.Errorf("the stream ended with %v (timeout: %v)", err, ctx.Err())
	}
	hangUp.Close()
	resp.Body.Close()
}

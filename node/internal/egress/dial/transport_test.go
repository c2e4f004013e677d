package dial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"
)

// viaProxy returns a network whose only reachable address is a mock egress proxy. The proxy reports the target
// of each tunnel, and connects it to origin whatever that target is.
func viaProxy(t *testing.T, origin *httptest.Server, password string, names map[string]string) (Network, <-chan string) {
	targets := make(chan string, 8)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		targets <- r.Host
		if r.Header.Get("Proxy-Authorization") != "Basic bWU6cHc=" { // me:pw
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		up, err := net.Dial("tcp", origin.Listener.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		defer up.Close()
		down, _, _ := http.NewResponseController(w).Hijack()
		defer down.Close()
		io.WriteString(down, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { io.Copy(up, down); up.Close() }()
		io.Copy(down, up)
	}))
	t.Cleanup(proxy.Close)
	at := proxy.Listener.Addr().String()
	return Network{
		Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: at, User: url.UserPassword("me", password)}),
		Lookup: func(_ context.Context, _, host string) (list []netip.Addr, err error) {
			for s := range strings.FieldsSeq(names[host]) {
				list = append(list, netip.MustParseAddr(s))
			}
			return list, nil
		},
		Hook: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != at {
				return nil, fmt.Errorf("a connection to %s bypasses the proxy", addr)
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}, targets
}

func TestEgressProxy(t *testing.T) {
	origin := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	origin.EnableHTTP2 = true
	origin.StartTLS() // its certificate is for example.com
	defer origin.Close()
	for what, x := range map[string]struct {
		addresses, password string
		trusted             bool
		target, err         string
	}{
		"the proxy gets the checked address": {addresses: "10.0.0.1 9.9.9.9", password: "pw", target: "9.9.9.9:443"},
		"a private address":                  {addresses: "10.0.0.1 ::1", password: "pw", err: "10.0.0.1 is not a public address"},
		"an unknown address":                 {password: "pw", err: "quorate webhook allow example.com"},
		"a trusted name":                     {trusted: true, password: "pw", target: "example.com:443"},
		"a wrong password":                   {addresses: "9.9.9.9", password: "no", target: "9.9.9.9:443", err: "status 407"},
		"a wrong password, trusted":          {trusted: true, password: "no", target: "example.com:443", err: "status 407"},
	} {
		network, targets := viaProxy(t, origin, x.password, map[string]string{"example.com": x.addresses})
		transport := network.Transport(x.trusted)
		transport.TLSClientConfig = origin.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		resp, err := (&http.Client{Transport: transport}).Get("https://example.com/")
		if err == nil {
			resp.Body.Close()
		}
		target := ""
		if len(targets) > 0 {
			target = <-targets
		}
		if target != x.target || (err == nil) != (x.err == "") || !strings.Contains(fmt.Sprint(err), x.err) {
			t.Errorf("%s: tunnel to %q: %v", what, target, err)
		}
		transport.CloseIdleConnections()
	}
}

func TestGuardWithoutProxy(t *testing.T) {
	own := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a private address was reached") }))
	defer own.Close()
	_, port, _ := net.SplitHostPort(own.Listener.Addr().String())
	for _, host := range []string{"127.0.0.1", "localhost"} {
		_, err := New(nil).Transport(false).DialContext(t.Context(), "tcp4", host+":"+port)
		if !errors.As(err, new(*RefusedError)) {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{"120": 2 * time.Minute, "0.5": time.Second / 2, "1e99": MaxRetryAfter, "Inf": MaxRetryAfter,
		"Fri, 01 Jan 2027 00:01:00 GMT": time.Minute, "Thu, 01 Jan 2026 00:00:00 GMT": 0, "": -1, "-1": -1, "NaN": -1, "soon": -1} {
		if got, ok := retryAfter(http.Header{"Retry-After": {text}}, now); ok != (want >= 0) || got != max(want, 0) {
			t.Errorf("%q: %v, %t", text, got, ok)
		}
	}
	if got, _ := retryAfter(http.Header{"Retry-After": {"1"}, "Retry-After-Ms": {"250"}}, now); got != 250*time.Millisecond {
		t.Error(got)
	}
}

func TestBackoff(t *testing.T) {
	limit := Backoff{Delay: 90 * time.Second, Shared: true, NotDone: true, Limited: true}
	for _, x := range []struct {
		status       int
		header, body string
		want         Backoff
	}{
		{200, "90", "", Backoff{}},
		{503, "", "", Backoff{}},
		{503, "90", "", Backoff{Delay: limit.Delay, Shared: true}},
		{403, "90", "", Backoff{Delay: limit.Delay}},
		{429, "", "slow down", Backoff{NotDone: true, Limited: true}},
		{429, "90", "try again in 1s", limit},
		{429, "", "Please try again in 1m30s. Visit /account/billing", limit},
		{429, "", `You exceeded your current quota, limit: 10, "retryDelay": "90s"`, limit},
		{429, "", `limit: 0, "retryDelay": "90s"`, Backoff{Delay: limit.Delay, NotDone: true}},
		{429, "", `{"code":"insufficient_quota"}`, Backoff{NotDone: true}},
	} {
		if got := BackoffOf(&http.Response{StatusCode: x.status, Header: http.Header{"Retry-After": {x.header}}}, []byte(x.body), time.Now()); got != x.want {
			t.Errorf("%+v: got %+v", x, got)
		}
	}
}

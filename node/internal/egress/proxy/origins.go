package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"
)

// origins is the transport for upstream calls. It verifies TLS against the credential's CA bundle
// if there is one, and against the system roots otherwise.
type origins struct {
	usual *http.Transport

	mu  sync.Mutex
	own map[string]*http.Transport // keyed by PEM CA bundle
}

// maxOwn limits the cached transports for custom CA bundles.
const maxOwn = 64

func newOrigins(cfg *Config) *origins {
	d := &dialer{lookup: cfg.Lookup, hook: cfg.Dial}
	return &origins{own: map[string]*http.Transport{}, usual: &http.Transport{
		DialContext: d.DialContext, ForceAttemptHTTP2: true, DisableCompression: true, TLSClientConfig: cfg.TLS, TLSHandshakeTimeout: tlsWithin,
		ReadBufferSize: headBytes, WriteBufferSize: headBytes, MaxIdleConns: 4 * maxIdle, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleFor, MaxResponseHeaderBytes: maxHeadBytes}}
}

// RoundTrip implements http.RoundTripper.
func (o *origins) RoundTrip(r *http.Request) (*http.Response, error) {
	if ca := callOf(r.Context()).of.CA; ca != "" {
		return o.by(ca).RoundTrip(r)
	}
	return o.usual.RoundTrip(r)
}

// by returns the transport that trusts the PEM bundle ca.
func (o *origins) by(ca string) *http.Transport {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t := o.own[ca]; t != nil {
		return t
	}
	if len(o.own) == maxOwn {
		for _, old := range o.own {
			old.CloseIdleConnections()
		}
		clear(o.own)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca)) // the bundle was validated when it was stored
	t := o.usual.Clone()
	t.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	o.own[ca] = t
	return t
}

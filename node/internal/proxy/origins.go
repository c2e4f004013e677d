package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"
)

// origins speaks to them: by TLS to those that the system's authorities know, or the
// credential's own.
type origins struct {
	usual *http.Transport

	mu  sync.Mutex
	own map[string]*http.Transport // by the authorities' certificates
}

// maxOwn is how many authorities have connections kept.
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

// by is for origins that these authorities know.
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
	roots.AppendCertsFromPEM([]byte(ca)) // as it was checked
	t := o.usual.Clone()
	t.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	o.own[ca] = t
	return t
}

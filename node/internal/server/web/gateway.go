package web

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// forwardedDrainTimeout is the age up to which a stopping gateway waits for a request. Only the member that serves
// the request knows whether it is a long poll.
const forwardedDrainTimeout = time.Second

// forward passes a gateway's request to a member.
func (s *server) forward(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	timer := time.AfterFunc(forwardedDrainTimeout, func() { limiter.StopTracking(ctx) })
	defer timer.Stop()
	s.gateway.ServeHTTP(w, r)
}

// newGateway returns a reverse proxy that forwards requests to members and streams their responses
// without buffering.
func newGateway(s *server) *httputil.ReverseProxy {
	relay := client.NewRelay(s.node.Gateway, s.cfg.Trust)
	relay.SetDial(s.cfg.Dial)
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			if p.SetXForwarded(); pki.Encrypted(p.In) { // net/http does not recognize the listener's TLS
				p.Out.Header.Set("X-Forwarded-Proto", "https")
			}
			if isA2A(p.In.URL.Path) || s.cfg.Proxy != nil && strings.HasPrefix(p.In.URL.Path, s.cfg.ProxyPrefix) { // links must lead to the address that the caller used
				for _, name := range []string{"X-Forwarded-Host", "X-Forwarded-Proto"} {
					if v := p.In.Header[name]; v != nil {
						p.Out.Header[name] = v
					}
				}
			}
			if !hasTicket(p.In) { // the member checks a ticket's origin
				p.Out.Header.Del("Origin") // the gateway has checked Origin, and it would not match the member's host
			}
			if p.Out.Header.Get("X-Quorate-Actor") == "" {
				p.Out.Header.Set("X-Quorate-Actor", actor(p.In)) // otherwise the member would record the gateway's address
			}
		},
		ModifyResponse: func(r *http.Response) error {
			if r.Request.URL.Path != cardPath {
				r.Header.Del("Cache-Control") // the gateway has already set this header
			}
			return nil
		},
		FlushInterval: -1,
		ErrorLog:      slog.NewLogLogger(s.cfg.Logger.With("layer", "L2").Handler(), slog.LevelDebug),
		Transport:     relay,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			// In full duplex, net/http panics if it reuses a connection whose request body is unread.
			w.Header().Set("Connection", "close")
			var tooLarge *http.MaxBytesError
			switch {
			case r.Context().Err() != nil:
				panic(http.ErrAbortHandler) // the client has disconnected
			case errors.As(err, &tooLarge):
				s.fail(w, bodyError(err))
			case errors.Is(err, client.ErrNoNode):
				s.fail(w, problem.NoMemberReachable.Errorf("this gateway cannot reach any cluster member: %v", err))
			default:
				s.fail(w, problem.MemberLost.Errorf("the member's response was cut off: %v", err))
			}
		},
	}
}

package web

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httputil"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/problem"
)

// newGateway passes requests on to members; answers arrive line by line.
func newGateway(b Backend, s *server) *httputil.ReverseProxy {
	relay := client.NewRelay(b.Gateway, s.cfg.Trust)
	relay.SetDial(s.cfg.Dial)
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetXForwarded()
			p.Out.Header.Del("Origin") // it was looked at here, and the member has another name
			if p.Out.Header.Get("X-Quorate-Actor") == "" {
				p.Out.Header.Set("X-Quorate-Actor", actor(p.In)) // not the gateway's own address
			}
		},
		ModifyResponse: func(r *http.Response) error { // ours are set already
			r.Header.Del("X-Request-Id")
			r.Header.Del("Cache-Control")
			return nil
		},
		FlushInterval: -1,
		ErrorLog:      slog.NewLogLogger(s.cfg.Logger.With("layer", "L2").Handler(), slog.LevelDebug),
		Transport:     relay,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			var tooLarge *http.MaxBytesError
			switch {
			case r.Context().Err() != nil:
				panic(http.ErrAbortHandler) // nobody is listening any more
			case errors.As(err, &tooLarge):
				s.fail(w, bodyError(err))
			case errors.Is(err, client.ErrNoNode):
				s.fail(w, problem.NoMemberAnswers(err))
			default:
				s.fail(w, problem.MemberLost(err))
			}
		},
	}
}

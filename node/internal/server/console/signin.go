package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// cookie is the name of the cookie with the browser's token. Its path limits it to the console.
const cookie = "quorate_console"

// maxToken limits the length of a submitted token.
const maxToken = 1 << 10

// enter authenticates a request, using the cookie if there is no Authorization header.
func (s *server) enter(r *http.Request, o *ops.Operation) (ctx context.Context, leave func(), err error) {
	if s.cfg.Authenticator == nil {
		return r.Context(), func() {}, nil
	}
	if c, err := r.Cookie(cookie); err == nil && r.Header.Get("Authorization") == "" {
		r = withBearer(r, c.Value)
	}
	return s.cfg.Authenticator.Enter(r, o)
}

func withBearer(r *http.Request, token string) *http.Request {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return r
}

// deny responds to a request that failed authentication or authorization.
func (s *server) deny(w http.ResponseWriter, r *http.Request, err error) {
	e := problem.From(err)
	_, had := r.Cookie(cookie)
	switch {
	case e.Status != http.StatusUnauthorized:
		s.write(w, &page{Name: "problem", Title: "This page cannot be displayed", Body: e, Status: e.Status})
	case had != nil && r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Site") == "cross-site":
		// After a cross-site link, the browser withholds the SameSite cookie. Serve a page that reloads itself,
		// because the browser does send the cookie with the reload.
		s.write(w, &page{Name: "again", Title: "One moment"})
	default:
		back := r.URL.RequestURI()
		if r.Method != http.MethodGet {
			back = refererPath(r)
		}
		if had != nil {
			e = nil // a missing cookie is not an error
		}
		s.write(w, &page{Name: "signin", Title: "Sign in", Body: signIn{Back: back, Problem: e, Company: s.cfg.Company}, Status: http.StatusUnauthorized})
	}
}

type signIn struct {
	Back    string
	Problem *api.Error
	Company *OIDC    // nil without single sign-on
	Fleets  []string // to choose from; "" stands for all
	CLI     bool     // the sign-in is for quorate login
	Token   string   // to paste into quorate login
}

// safe returns path if it is a valid redirect target within the console, and the home page
// otherwise.
func safe(path string) string {
	if !strings.HasPrefix(path, Prefix) || strings.HasPrefix(path, Prefix+"sign") || strings.ContainsAny(path, "\\\r\n") {
		return Prefix
	}
	return path
}

// refererPath returns the page from which a form was posted.
func refererPath(r *http.Request) string {
	_, rest, _ := strings.Cut(r.Referer(), "://")
	_, path, _ := strings.Cut(rest, "/")
	return safe("/" + path)
}

func (s *server) signInPage(w http.ResponseWriter, r *http.Request) {
	s.write(w, &page{Name: "signin", Title: "Sign in", Body: signIn{Back: safe(r.URL.Query().Get("back")), Company: s.cfg.Company}})
}

// signIn validates a token and stores it in the cookie.
func (s *server) signIn(w http.ResponseWriter, r *http.Request) {
	token, back := strings.Join(strings.Fields(r.PostFormValue("token")), ""), safe(r.PostFormValue("back"))
	err := error(problem.TokenMissing())
	if token != "" && len(token) <= maxToken {
		r := withBearer(r, token)
		if s.cfg.Authenticator == nil {
			err = nil
		} else if _, leave, e := s.cfg.Authenticator.Enter(r, s.table.Named("list_tasks")); e != nil {
			err = e
		} else {
			leave()
			err = nil
		}
	}
	if err != nil {
		s.notSignedIn(w, back, err)
		return
	}
	setTokenCookie(w, r, token, tokenFor)
	http.Redirect(w, r, back, http.StatusSeeOther)
}

// tokenFor is the cookie lifetime of a token that the user entered.
const tokenFor = 30 * 24 * time.Hour

// setTokenCookie sets the token cookie.
func setTokenCookie(w http.ResponseWriter, r *http.Request, token string, d time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: cookie, Value: token, Path: Prefix, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: byTLS(r), MaxAge: int(d / time.Second)})
}

func (s *server) signOut(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{Name: cookie, Path: Prefix, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: byTLS(r), MaxAge: -1})
	http.Redirect(w, r, Prefix+"signin", http.StatusSeeOther)
}

// byTLS reports whether the browser uses TLS. X-Forwarded-Proto takes precedence.
func byTLS(r *http.Request) bool {
	if proto := cmp.Or(r.Header.Get("X-Forwarded-Proto")); proto != "" {
		return proto == "https"
	}
	return pki.Encrypted(r)
}

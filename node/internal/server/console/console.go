package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// Prefix is the URL path of the console.
const Prefix = "/ui/"

//go:embed ui
var files embed.FS

// Config configures the console.
type Config struct {
	Authenticator ops.Authenticator // nil: no authentication
	Version       string
	Logger        *slog.Logger
	Gate          *limiter.Limiter // limits open streams; if nil, the console creates its own limiter
	Company       *OIDC            // single sign-on; nil: tokens only
}

type server struct {
	table  *ops.Table
	cfg    Config
	frames frames
	pulse  changeNotifier
	shared pageCache
	assets string // hash of the style sheet and script, for cache busting
}

// policy is the Content-Security-Policy. It limits resources and form targets to the console's own
// origin.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// New returns the console's handler for the operations in table.
func New(table *ops.Table, cfg Config) http.Handler {
	if cfg.Gate == nil {
		cfg.Gate = limiter.New(limiter.Config{})
	}
	s := &server{table: table, cfg: cfg}
	mux := http.NewServeMux()
	for path, p := range map[string]struct {
		uses string
		show func(*visit) (*page, error)
	}{
		"{$}":          {"list_tasks", (*visit).home},
		"tasks":        {"list_tasks", (*visit).tasks},
		"tasks/{id}":   {"get_task", (*visit).task},
		"agents":       {"list_agents", (*visit).agents},
		"agents/{id}":  {"get_agent", (*visit).agent},
		"reservations": {"list_reservations", (*visit).reservations},
		"cluster":      {"cluster", (*visit).cluster},
		"bulk":         {"bulk_tasks", (*visit).bulk},

		"tasks/{id}/steps/{seq}": {"list_steps", (*visit).step},
		"costs":                  {"list_costs", (*visit).costPage},
		"crew":                   {"list_tasks", (*visit).crew},
		"submit":                 {"submit", (*visit).submitForm},
		"sites":                  {"list_sites", (*visit).sites},
		"keys":                   {"list_keyed", (*visit).keys},
		"schedules":              {"list_schedules", (*visit).schedules},
		"schedules/{id}":         {"get_schedule", (*visit).schedule},
	} {
		mux.Handle("GET "+Prefix+path, s.pageHandler(p.uses, p.show))
	}
	for do, a := range actions {
		mux.Handle("POST "+Prefix+"tasks/{id}/"+do, s.formHandler(a.uses, func(v *visit) (*page, error) { return v.act(a) }))
	}
	for path, a := range others {
		mux.Handle("POST "+Prefix+path, s.formHandler(a.uses, func(v *visit) (*page, error) { return v.actOnResource(a) }))
	}
	mux.Handle("POST "+Prefix+"tasks/{id}/answer", s.formHandler("signal", (*visit).answer))
	mux.Handle("POST "+Prefix+"tasks/{id}/signal", s.formHandler("signal", (*visit).signal))
	mux.Handle("POST "+Prefix+"tasks/{id}/decide", s.formHandler("signal", (*visit).decide))
	mux.Handle("POST "+Prefix+"submit", s.formHandler("submit", (*visit).submit))
	mux.Handle("POST "+Prefix+"keys/send", s.formHandler("send_keyed", (*visit).sendToKey))
	mux.Handle("POST "+Prefix+"keys/delete", s.formHandler("delete_keyed", (*visit).deleteKey))
	mux.Handle("POST "+Prefix+"bulk", s.formHandler("bulk_tasks", (*visit).continueBulk))
	mux.HandleFunc("GET "+Prefix+"events", s.events)
	mux.HandleFunc("GET "+Prefix+"proof", s.proof)
	mux.HandleFunc("GET "+Prefix+"signin", s.signInPage)
	mux.HandleFunc("POST "+Prefix+"signin", s.signIn)
	mux.HandleFunc("POST "+Prefix+"signout", s.signOut)
	if cfg.Company != nil {
		if err := cfg.Company.Check(); err != nil {
			cfg.Logger.Error("single sign-on (OIDC) is misconfigured; users cannot sign in with it", "layer", "L2", "error", err)
		}
		mux.HandleFunc("GET "+oidcPath+"company", s.oidcLogin)
		mux.HandleFunc("GET "+oidcPath+"back", s.oidcCallback)
	}
	s.serveAssets(mux)
	mux.Handle(Prefix, s.pageHandler("list_tasks", func(v *visit) (*page, error) {
		return nil, problem.NoSuchResource(cut(v.r.URL.Path, 80))
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin") // forms need Origin and Referer
		mux.ServeHTTP(w, r)
	})
}

// serveAssets serves the style sheet, script and icon without authentication.
func (s *server) serveAssets(mux *http.ServeMux) {
	sum := sha256.New()
	for name, kind := range map[string]string{"console.css": "text/css; charset=utf-8", "console.js": "text/javascript; charset=utf-8"} {
		b, _ := files.ReadFile("ui/" + name) // embedded
		mux.HandleFunc("GET "+Prefix+name, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", kind)
			w.Header().Set("Cache-Control", "no-cache")
			if r.URL.RawQuery == s.assets {
				w.Header().Set("Cache-Control", "max-age=31536000, immutable")
			}
			_, _ = w.Write(b)
		})
	}
	for _, name := range []string{"console.css", "console.js"} {
		b, _ := files.ReadFile("ui/" + name)
		sum.Write(b)
	}
	s.assets = hex.EncodeToString(sum.Sum(nil)[:6])
	mux.HandleFunc("GET "+Prefix+"icon.svg", icon)
}

// visit is one request for a page.
type visit struct {
	*server
	w      http.ResponseWriter
	r      *http.Request
	ctx    context.Context
	now    time.Time
	who    api.Caller
	frame  *frame
	notice *api.Error // the error of a rejected action
}

// page is the data passed to a template.
type page struct {
	Name   string // template name
	View   string // active navigation entry
	Title  string
	Body   any
	Status int
	Still  bool // no live updates, because loading the page is expensive

	V      *visit
	Frame  *frame
	Notice *api.Error
}

// pageHandler returns a handler that checks that the caller may run the named operation, then renders a page.
func (s *server) pageHandler(uses string, show func(*visit) (*page, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, leave, err := s.enter(r, s.table.Named(uses))
		if err != nil {
			s.deny(w, r, err)
			return
		}
		defer leave()
		answer := func(w http.ResponseWriter, r *http.Request) { s.show(w, r, show) }
		r = r.WithContext(ctx)
		if c := s.shared.of(r, api.CallerOf(ctx)); c != nil {
			c.answer(w, r, answer)
			return
		}
		answer(w, r)
	})
}

// show renders the page for one request, or an error page.
func (s *server) show(w http.ResponseWriter, r *http.Request, show func(*visit) (*page, error)) {
	v := &visit{server: s, w: w, r: r, ctx: r.Context(), now: time.Now().UTC(), who: api.CallerOf(r.Context())}
	if r.Method == http.MethodGet {
		v.frame = s.frames.of(v)
	}
	p, err := show(v)
	if err != nil {
		e := problem.From(problem.OfRequest(r.Context(), err))
		p = &page{Name: "problem", Title: "This page cannot be displayed", Body: e, Status: e.Status}
		if r.Method == http.MethodPost {
			p.Title = "The action failed"
		}
	}
	if p != nil {
		v.render(p)
	}
}

// may returns an error unless the caller may run the named operation.
func (v *visit) may(name string) error {
	return ops.Permit(&v.who, v.table.Named(name))
}

// load loads one section of a page from an operation.
func load[In, Out any](v *visit, o *ops.Op[In, Out], in In) (Out, *api.Error) {
	return part(v, &o.Operation, func(ctx context.Context) (Out, error) { return o.Call(ctx, v.table, in) })
}

// part loads one section of a page, with an authorization check and a timeout.
func part[T any](v *visit, o *ops.Operation, read func(ctx context.Context) (T, error)) (out T, e *api.Error) {
	if err := ops.Permit(&v.who, o); err != nil {
		return out, problem.From(err)
	}
	ctx, cancel := context.WithTimeout(v.ctx, partLimit)
	defer cancel()
	out, err := read(ctx)
	if err != nil && ctx.Err() != nil && v.ctx.Err() == nil {
		return out, problem.RequestTimeout(uint64(partLimit / time.Second))
	}
	return out, problem.FromOrNil(err)
}

// partLimit is the timeout for loading one section of a page. The rest of the page renders if a section times out.
const partLimit = 3 * time.Second

func (v *visit) render(p *page) {
	if v.frame == nil {
		v.frame = v.frames.of(v)
	}
	p.V, p.Frame, p.Notice = v, v.frame, v.notice
	if v.notice != nil {
		p.Status = cmp.Or(p.Status, v.notice.Status)
	}
	v.write(v.w, p)
}

// write renders a page into a buffer before sending it.
func (s *server) write(w http.ResponseWriter, p *page) {
	var b bytes.Buffer
	if err := templates()[p.Name].ExecuteTemplate(&b, "page", p); err != nil {
		s.cfg.Logger.Error("cannot render a console page", "layer", "L2", "page", p.Name, "error", err)
		http.Error(w, "cannot render this page; see the node's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(cmp.Or(p.Status, http.StatusOK))
	_, _ = w.Write(b.Bytes())
}

// redirect redirects the browser with 303 See Other.
func (v *visit) redirect(path string) {
	http.Redirect(v.w, v.r, path, http.StatusSeeOther)
}

// link returns a URL under Prefix. params alternates names and values; empty values are omitted.
func link(path string, params ...string) string {
	q := url.Values{}
	for i := 0; i+1 < len(params); i += 2 {
		if params[i+1] != "" {
			q.Add(params[i], params[i+1])
		}
	}
	if len(q) == 0 {
		return Prefix + path
	}
	return Prefix + path + "?" + strings.ReplaceAll(q.Encode(), "%3A", ":")
}

// The following methods are for templates.

// Now returns the time of the request.
func (v *visit) Now() time.Time { return v.now }

// Assets returns the cache-busting hash of the style sheet and script.
func (v *visit) Assets() string { return v.assets }

// Version returns the node's version.
func (v *visit) Version() string { return v.cfg.Version }

// Fleet returns a fleet's name for display beside a capability. It returns "" for the default fleet, and if the caller
// sees only one fleet.
func (v *visit) Fleet(name string) string {
	if v.who.Fleet != "" || name == api.DefaultFleet {
		return ""
	}
	return name
}

// Who returns the caller's name.
func (v *visit) Who() string { return v.who.Name }

// Proven reports whether the caller is authenticated. If so, forms need no name field.
func (v *visit) Proven() bool { return v.who.Proven() }

// SignedIn reports whether the caller is authenticated by the session cookie.
func (v *visit) SignedIn() bool {
	_, err := v.r.Cookie(cookie)
	return err == nil && v.who.Known == api.KnownToken
}

// Asked returns the page from which a form was posted, or "" if the request is not a POST.
func (v *visit) Asked() string {
	if v.r.Method != http.MethodPost {
		return ""
	}
	return refererPath(v.r)
}

// Posted returns a field of the form that the request posted, so that a rejected form keeps the user's input.
func (v *visit) Posted(name string) string { return v.r.PostForm.Get(name) }

// May reports whether the caller may run the named operation.
func (v *visit) May(name string) bool { return v.may(name) == nil }

// Aliases holds the console's routes that the HTTP API serves under the same path below /v1/. The browser cannot ask the
// API itself, because only the console accepts its cookie.
var Aliases = map[string]func(*http.Request) *http.Request{"GET " + Prefix + "tasks/{id}/stream": toAPI, "GET " + Prefix + "tasks/{id}/files/{name}": toAPI}

// toAPI converts a request for an alias to the API request, which the API then authorizes.
func toAPI(r *http.Request) *http.Request {
	if c, err := r.Cookie(cookie); err == nil && r.Header.Get("Authorization") == "" {
		r = withBearer(r, c.Value)
	} else {
		r = r.Clone(r.Context())
	}
	r.URL.Path, r.URL.RawPath = "/v1/"+strings.TrimPrefix(r.URL.Path, Prefix), "/v1/"+strings.TrimPrefix(r.URL.EscapedPath(), Prefix)
	return r
}

package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/gate"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Prefix is where the pages are.
const Prefix = "/ui/"

//go:embed ui
var files embed.FS

// Config of the face.
type Config struct {
	Door    ops.Door // nil: nobody is asked
	Version string
	Logger  *slog.Logger
	Gate    *gate.Gate // bounds streams; default one of its own
	Company *Company   // nil: people sign in by tokens only
}

type server struct {
	b      ops.Backend
	cfg    Config
	known  map[string]*ops.Operation
	pages  map[string]*template.Template
	frames frames
	pulse  pulse
	shared shared
	assets string // names the style sheet and script of this build
}

// policy lets a page load nothing but what this package serves, and send forms nowhere
// else.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// New renders b.
func New(b ops.Backend, cfg Config) http.Handler {
	if cfg.Gate == nil {
		cfg.Gate = gate.New(gate.Config{})
	}
	s := &server{b: ops.Guard(b), cfg: cfg, known: map[string]*ops.Operation{}}
	for _, o := range ops.Table(s.b) {
		s.known[o.Name] = &o
	}
	s.pages = parse()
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
		"bulk":         {"list_tasks", (*visit).bulk},
	} {
		mux.Handle("GET "+Prefix+path, s.visited(p.uses, p.show))
	}
	for do, a := range actions {
		mux.Handle("POST "+Prefix+"tasks/{id}/"+do, s.visited(a.uses, func(v *visit) (*page, error) { return v.act(a) }))
	}
	for path, a := range others {
		mux.Handle("POST "+Prefix+path, s.visited(a.uses, func(v *visit) (*page, error) { return v.actElsewhere(a) }))
	}
	mux.Handle("POST "+Prefix+"bulk", s.visited("list_tasks", (*visit).doBulk))
	mux.Handle("POST "+Prefix+"retry", s.visited("retry", (*visit).retryMany))
	mux.HandleFunc("GET "+Prefix+"events", s.events)
	mux.HandleFunc("GET "+Prefix+"proof", s.proof)
	mux.HandleFunc("GET "+Prefix+"signin", s.signInPage)
	mux.HandleFunc("POST "+Prefix+"signin", s.signIn)
	mux.HandleFunc("POST "+Prefix+"signout", s.signOut)
	if cfg.Company != nil {
		if err := cfg.Company.Check(); err != nil {
			cfg.Logger.Error("people can't sign in at their company's login", "layer", "L2", "error", err)
		}
		mux.HandleFunc("GET "+companyPath+"company", s.companyAsk)
		mux.HandleFunc("GET "+companyPath+"back", s.companyAnswers)
	}
	s.serveAssets(mux)
	mux.Handle(Prefix, s.visited("list_tasks", func(v *visit) (*page, error) {
		return nil, problem.NoSuchResource(cut(v.r.URL.Path, 80))
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin") // with none, forms would come from nowhere
		mux.ServeHTTP(w, r)
	})
}

// serveAssets serves the style sheet, the script and the icon, which are nobody's
// secret.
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
	notice *api.Error // what became of an action
}

// page is what a template is given.
type page struct {
	Name   string // of the template
	View   string // the entry of the navigation
	Title  string
	Body   any
	Status int

	V      *visit
	Frame  *frame
	Notice *api.Error
}

// visited lets a caller in who may do the operation, and shows a page.
func (s *server) visited(uses string, show func(*visit) (*page, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, leave, err := s.enter(r, s.known[uses])
		if err != nil {
			s.closed(w, r, err)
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

// show answers one visit.
func (s *server) show(w http.ResponseWriter, r *http.Request, show func(*visit) (*page, error)) {
	v := &visit{server: s, w: w, r: r, ctx: r.Context(), now: time.Now().UTC(), who: api.CallerOf(r.Context())}
	if r.Method == http.MethodGet {
		v.frame = s.frames.of(v)
	}
	p, err := show(v)
	if err != nil {
		e := problem.From(problem.OfRequest(r.Context(), err))
		p = &page{Name: "problem", Title: "This can't be shown", Body: e, Status: e.Status}
		if r.Method == http.MethodPost {
			p.Title = "This was not done"
		}
	}
	if p != nil {
		v.render(p)
	}
}

// may says whether the caller may do an operation that a part of a page needs.
func (v *visit) may(name string) error {
	if v.who.Known != api.KnownToken {
		return nil
	}
	return ops.May(&v.who, v.known[name])
}

// part reads a part of a page, if the caller may.
func part[T any](v *visit, name string, read func(ctx context.Context) (T, error)) (out T, e *api.Error) {
	if err := v.may(name); err != nil {
		return out, problem.From(err)
	}
	ctx, cancel := context.WithTimeout(v.ctx, partLimit)
	defer cancel()
	out, err := read(ctx)
	if err != nil && ctx.Err() != nil && v.ctx.Err() == nil {
		return out, problem.NoAnswerInTime(uint64(partLimit / time.Second))
	}
	return out, problem.FromOrNil(err)
}

// partLimit is how long one part of a page may take. The rest is shown without it.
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

// write renders a page whole before the first byte is sent.
func (s *server) write(w http.ResponseWriter, p *page) {
	var b bytes.Buffer
	if err := s.pages[p.Name].ExecuteTemplate(&b, "page", p); err != nil {
		s.cfg.Logger.Error("a page can't be rendered", "layer", "L2", "page", p.Name, "error", err)
		http.Error(w, "this page can't be rendered: the node's log says why", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(cmp.Or(p.Status, http.StatusOK))
	_, _ = w.Write(b.Bytes())
}

// goTo leads the browser on after a form.
func (v *visit) goTo(path string) {
	http.Redirect(v.w, v.r, path, http.StatusSeeOther)
}

// link is a path below Prefix, with parameters in pairs; empty ones are left out.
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

// What templates ask of a visit.

// Now is when the page was asked for.
func (v *visit) Now() time.Time { return v.now }

// Assets names the style sheet and script.
func (v *visit) Assets() string { return v.assets }

// Version is the node's.
func (v *visit) Version() string { return v.cfg.Version }

// Who looks at the page.
func (v *visit) Who() string { return v.who.Name }

// Proven says that the cluster knows who looks, whatever a form says.
func (v *visit) Proven() bool { return v.who.Proven() }

// SignedIn says that the browser has a token to forget.
func (v *visit) SignedIn() bool {
	_, err := v.r.Cookie(cookie)
	return err == nil && v.who.Known == api.KnownToken
}

// Asked is the page that a refused form was on; empty if the page itself can't be shown.
func (v *visit) Asked() string {
	if v.r.Method != http.MethodPost {
		return ""
	}
	return placeOf(v.r)
}

// May says whether the caller may do an operation.
func (v *visit) May(name string) bool { return v.may(name) == nil }

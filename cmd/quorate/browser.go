package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type consoleCmd struct {
	apiFlags `embed:""`
	Print    bool `help:"Print the URL without opening a browser."`
}

// Help returns the details that --help prints.
func (*consoleCmd) Help() string {
	return `With a token, the command serves the console on loopback until stopped, and
prints a single-use sign-in URL. On a node's host, --api
unix:DATA_DIR/admin.sock creates an administrator token for 12 hours.

The token's roles determine the available pages and actions. A task's audit
records and an agent's recent activity require auditor or admin. Without
authentication, each form asks for a name.

The browser stores the token for 30 days in a cookie that only the console
accepts. Signing out deletes the cookie; "quorate token revoke" invalidates
the token.

Pages update within about two seconds. Without JavaScript, they do not update
and show only finished output, but all forms work.`
}

// consolePath is the URL path of the web console on every node.
const consolePath = "/ui/"

// Run opens the web console. A browser cannot pin a CA by fingerprint and does not have the login's token.
// If the cluster needs either, Run serves the console through a loopback proxy until the command exits, and
// opens a single-use sign-in URL.
func (c *consoleCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	if c.bySocket() {
		if cl, err = c.leaveSocket(ctx, cl); err != nil {
			return err
		}
	}
	if err := logins.Ping(ctx, cl); err != nil {
		return err
	}
	if at := cl.URLs()[0]; c.Token == "" && (c.TLSCert != "" || strings.HasPrefix(at, "http://")) {
		c.open(con, strings.TrimSuffix(at, "/")+consolePath)
		return nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer refreshNodes(ctx, cl)()
	key := rand.Text()
	s := &http.Server{Handler: rejectCrossOrigin(signInProxy(cl, c.Token, key)), ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	c.open(con, "http://"+l.Addr().String()+consolePath+"start?key="+key)
	say(con.err, "this URL works once; the console is available until this command exits\n")
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// browserTokenTTL is the lifetime of the token created for a browser through the admin socket.
const browserTokenTTL = 12 * time.Hour

// leaveSocket returns a client for the node's API address instead of the admin socket. On a secure
// cluster it creates an admin token for the current user.
func (c *consoleCmd) leaveSocket(ctx context.Context, cl *client.Client) (*client.Client, error) {
	x, err := logins.PublicEndpoints(ctx, cl)
	if err != nil {
		return nil, err
	}
	if x.Authority != "" {
		name := "admin"
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
		t, err := cl.CreateToken(ctx, api.NewToken{Name: name, Roles: []string{api.RoleAdmin}, TTLSeconds: int64(browserTokenTTL / time.Second)})
		if err != nil {
			return nil, err
		}
		c.Token = t.Token
	}
	c.API, c.TLSCA = x.API, x.Authority
	return c.client()
}

// signInProxy returns a handler that proxies browser requests to the cluster. The first request that
// carries the single-use key signs the browser in with the given API token.
func signInProxy(cl *client.Client, token, key string) http.Handler {
	relay := cl.Relay()
	proxy := newReverseProxy(relay, func(p *httputil.ProxyRequest) {
		p.Out.Header.Del("Origin") // rejectCrossOrigin has checked the header, which would not match the node's host
		p.Out.Header.Set("X-Forwarded-Proto", "http")
	})
	var used atomic.Bool
	mux := http.NewServeMux()
	mux.Handle("/", proxy)
	mux.HandleFunc("GET "+consolePath+"start", func(w http.ResponseWriter, r *http.Request) {
		if token == "" || r.URL.Query().Get("key") != key || !used.CompareAndSwap(false, true) {
			http.Redirect(w, r, consolePath, http.StatusSeeOther) // works if the browser is already signed in
			return
		}
		form := url.Values{"token": {token}, "back": {consolePath}}.Encode()
		in, err := http.NewRequestWithContext(r.Context(), http.MethodPost, "http://cluster"+consolePath+"signin", strings.NewReader(form))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		in.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		in.Header.Set("X-Forwarded-Proto", "http")
		answer, err := relay.RoundTrip(in)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer answer.Body.Close()
		for _, name := range []string{"Set-Cookie", "Location", "Content-Type"} {
			w.Header()[name] = answer.Header[name]
		}
		w.WriteHeader(answer.StatusCode)
		_, _ = io.Copy(w, answer.Body)
	})
	return mux
}

// open prints a URL and opens it in the user's browser, if there is one.
func (c *consoleCmd) open(con console, address string) {
	say(con.out, "%s\n", address)
	if c.Print {
		return
	}
	program := map[string][]string{"darwin": {"open"}, "windows": {"rundll32", "url.dll,FileProtocolHandler"}}[runtime.GOOS]
	if program == nil {
		if cmp.Or(os.Getenv("DISPLAY"), os.Getenv("WAYLAND_DISPLAY")) == "" {
			return
		}
		program = []string{"xdg-open"}
	}
	if err := exec.Command(program[0], append(program[1:], address)...).Start(); err != nil {
		say(con.err, "cannot open a browser: %v\n", err)
	}
}

package console

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// issuer is a mock OIDC provider that signs in every visitor as the user in claims.
type issuer struct {
	*httptest.Server
	key    ed25519.PrivateKey
	claims map[string]any
	info   map[string]any        // overrides in userinfo
	codes  map[string]url.Values // authorization requests by code
}

var b64 = base64.RawURLEncoding.EncodeToString

func newIssuer(t *testing.T) *issuer {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &issuer{key: key, codes: map[string]url.Values{}}
	answer := func(w http.ResponseWriter, v any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v)
	}
	mux := http.NewServeMux()
	s.Server = httptest.NewServer(mux)
	t.Cleanup(s.Close)
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		answer(w, map[string]any{"issuer": s.URL, "authorization_endpoint": s.URL + "/authorize", "token_endpoint": s.URL + "/token", "jwks_uri": s.URL + "/keys", "userinfo_endpoint": s.URL + "/me",
			"id_token_signing_alg_values_supported": []string{"EdDSA"}, "scopes_supported": []string{"openid", "groups"}})
	})
	mux.HandleFunc("GET /me", func(w http.ResponseWriter, r *http.Request) {
		info := map[string]any{"sub": "u1"}
		maps.Copy(info, s.info)
		answer(w, info)
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, r *http.Request) {
		answer(w, map[string]any{"keys": []any{map[string]string{"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": "1", "x": b64(key.Public().(ed25519.PublicKey))}}})
	})
	mux.HandleFunc("GET /authorize", func(w http.ResponseWriter, r *http.Request) {
		code := fmt.Sprint("code", len(s.codes))
		s.codes[code] = r.URL.Query()
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+url.Values{"code": {code}, "state": {r.FormValue("state")}}.Encode(), http.StatusSeeOther)
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		asked := s.codes[r.FormValue("code")]
		delete(s.codes, r.FormValue("code"))
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		if id, secret, _ := r.BasicAuth(); asked == nil || asked.Get("code_challenge") != b64(sum[:]) || id != "console" || secret != "s3cret" {
			w.WriteHeader(http.StatusBadRequest)
			answer(w, map[string]string{"error": "invalid_grant"})
			return
		}
		claims := map[string]any{"iss": s.URL, "aud": "console", "sub": "u1", "exp": time.Now().Add(time.Minute).Unix(), "nonce": asked.Get("nonce")}
		for k, v := range s.claims {
			claims[k] = v
		}
		b, _ := json.Marshal(claims)
		text := b64([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + b64(b)
		answer(w, map[string]string{"access_token": "a", "token_type": "Bearer", "id_token": text + "." + b64(ed25519.Sign(s.key, []byte(text)))})
	})
	return s
}

func (f *fake) CreateToken(ctx context.Context, in api.NewToken) (api.Token, error) {
	if who := api.CallerOf(ctx); who.Proven() {
		in.Name += " created by " + who.Name
	}
	f.did = append(f.did, fmt.Sprintf("%s %v %q %d", in.Name, in.Roles, in.FleetID, in.TTLSeconds))
	return api.Token{Token: "right"}, nil
}

// company returns a console that uses the given OIDC issuer.
func company(t *testing.T, f *fake, at string) http.Handler {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return New(f.table(), Config{Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), Authenticator: door{"right", api.RoleViewer},
		Company: &OIDC{Issuer: at, Client: "console", Secret: secret, Groups: []string{"pay=approver@payments", "ops=admin", "*=viewer"}}})
}

// beginSignIn returns the callback URL and its cookie.
func beginSignIn(t *testing.T, h http.Handler, link string) (back, mine string) {
	t.Helper()
	w := ask(h, "GET", link, nil, "X-Forwarded-Proto", "https")
	c := w.Result().Cookies()
	if w.Code != 303 || len(c) != 1 || !c[0].HttpOnly || !c[0].Secure || c[0].SameSite != http.SameSiteLaxMode || c[0].Path != "/ui/signin/" {
		t.Fatalf("%d %+v", w.Code, w.Header())
	}
	at := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	answer, err := at.Get(w.Header().Get("Location"))
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	back, ok := strings.CutPrefix(answer.Header.Get("Location"), "https://example.com/ui/signin/back?")
	if !ok {
		t.Fatalf("it leads to %q", answer.Header.Get("Location"))
	}
	return "/ui/signin/back?" + back, c[0].Name + "=" + c[0].Value
}

// After single sign-on, the user returns to the original page. Unsolicited callbacks and callbacks
// from another browser are rejected.
func TestOIDCLogin(t *testing.T) {
	s, f := newIssuer(t), &fake{state: "ready"}
	h := company(t, f, s.URL)
	w := ask(h, "GET", "/ui/tasks?state=all&can=a:b", nil, "Cookie", cookie+"=ended")
	const link = `/ui/signin/company?back=%2fui%2ftasks%3fstate%3dall%26can%3da%3ab`
	if w.Code != 401 || !strings.Contains(w.Body.String(), `href="`+link+`"`) {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	for want, claims := range map[string]map[string]any{
		`ann@example.com [admin viewer] "" 43200`:            {"email": "ann@example.com", "email_verified": true, "groups": []string{"x", "ops"}},
		`bob@example.com [approver viewer] "payments" 43200`: {"email": "bob@example.com", "email_verified": "true", "groups": []string{"ops2", "pay"}},
		`u1 [viewer] "" 43200`:                               {"email": "ann@example.com", "email_verified": false},
		`u1 [admin approver viewer] "payments" 43200`:        {"email": "both@example.com", "groups": []string{"ops", "pay"}},
	} {
		s.claims, f.did = claims, nil
		back, mine := beginSignIn(t, h, link)
		w := ask(h, "GET", back, nil, "Cookie", mine)
		if w.Code != 303 || w.Header().Get("Location") != "/ui/tasks?state=all&can=a:b" || len(f.did) != 1 || f.did[0] != want || !strings.Contains(fmt.Sprint(w.Header()["Set-Cookie"]), cookie+"=right; Path=/ui/; Max-Age=43200; HttpOnly") {
			t.Errorf("%d, did %q, want %q: %v", w.Code, f.did, want, w.Header())
		}
	}
	// Userinfo cannot verify the ID token's address, and a proxy's certificate is not the token's creator.
	f.did, s.claims, s.info = nil, map[string]any{"email": "ann@example.com"}, map[string]any{"email_verified": true, "groups": "ops"}
	callback, pending := beginSignIn(t, h, link)
	ask(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(api.WithCaller(r.Context(), api.Caller{Name: "proxy", Known: api.KnownCertificate})))
	}), "GET", callback, nil, "Cookie", pending)
	if len(f.did) != 1 || f.did[0] != `u1 [admin viewer] "" 43200` {
		t.Errorf("created %q", f.did)
	}
	f.did, s.claims = nil, nil
	refused := func(what, code string, w *httptest.ResponseRecorder) {
		t.Helper()
		if w.Code < 400 || !strings.Contains(w.Body.String(), code) || strings.Contains(fmt.Sprint(w.Header()["Set-Cookie"]), cookie+"=") || len(f.did) > 0 || !strings.Contains(w.Body.String(), `name="token"`) {
			t.Errorf("%s: %d, did %q, %v: %s", what, w.Code, f.did, w.Header(), w.Body)
		}
	}
	back, _ := beginSignIn(t, h, link)
	other, mine := beginSignIn(t, h, link)
	refused("no cookie", "sign_in_not_asked", ask(h, "GET", back, nil))
	refused("another's cookie", "sign_in_not_asked", ask(h, "GET", back, nil, "Cookie", mine))
	name, _, _ := strings.Cut(mine, "=")
	q, _ := url.ParseQuery(strings.TrimPrefix(other, "/ui/signin/back?"))
	forged, _ := json.Marshal(loginState{State: q.Get("state"), Nonce: "n", Verifier: "v"})
	refused("another verifier", "issuer_refused", ask(h, "GET", other, nil, "Cookie", name+"="+b64(forged)))
	refused("a used code", "issuer_refused", ask(h, "GET", other, nil, "Cookie", mine))
	back, mine = beginSignIn(t, h, link)
	s.claims = map[string]any{"nonce": "another"}
	refused("another nonce", "issuer_refused", ask(h, "GET", back, nil, "Cookie", mine))
	back, mine = beginSignIn(t, h, link)
	s.claims = map[string]any{"aud": "another"}
	refused("for another client", "issuer_refused", ask(h, "GET", back, nil, "Cookie", mine))
	back, mine = beginSignIn(t, h, link)
	refused("denied", "access_denied", ask(h, "GET", strings.Replace(back, "code=", "error=access_denied&x=", 1), nil, "Cookie", mine))
	for want, sub := range map[string]any{"different subjects": "u2", "userinfo request failed": []int{}} {
		s.claims, s.info = nil, map[string]any{"sub": sub}
		back, mine = beginSignIn(t, h, link)
		refused("bad userinfo", want, ask(h, "GET", back, nil, "Cookie", mine))
	}
	s.Close()
	refused("no issuer", "issuer_silent", ask(company(t, f, s.URL), "GET", "/ui/signin/company", nil))
}

// Configuration errors are reported before the first sign-in.
func TestOIDCConfigValidation(t *testing.T) {
	good := OIDC{Issuer: "https://login.example.com/realm", Client: "c", Groups: []string{"CN=a=admin", "b=viewer+approver@prod"}}
	if err := good.Check(); err != nil || good.grants[0].group != "CN=a" || good.grants[1].fleet != "prod" || good.Host() != "login.example.com" {
		t.Errorf("%v: %+v", err, good.grants)
	}
	if fleets, roles := good.access([]string{"c"}); fleets != nil {
		t.Errorf("somebody may %v", roles)
	}
	for want, c := range map[string]*OIDC{
		"want an https:// URL": {Issuer: "http://login.example.com", Client: "c", Groups: good.Groups}, "a client ID": {Issuer: good.Issuer, Groups: good.Groups},
		"want GROUP=ROLE": {Issuer: good.Issuer, Client: "c", Groups: []string{"admin"}}, `role "root"`: {Issuer: good.Issuer, Client: "c", Groups: []string{"a=root"}},
	} {
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestOIDCClaimShapes(t *testing.T) {
	var claims map[string]any
	if err := json.Unmarshal([]byte(`{"upn":"ann","one":"a, b","none":[],"odd":[1],"https://x.example/g":["u"],"apps":{"q.example":{"roles":["r"]}}}`), &claims); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][]string{"one": {"a, b"}, "none": {}, "odd": nil, "one.x": nil, "https://x.example/g": {"u"}, "apps.q.example.roles": {"r"}} {
		var who user
		c := OIDC{GroupsClaim: path, NameClaim: "upn", grants: []grant{{group: "g"}}}
		if missing := c.fill(&who, claims); who.name != "ann" || !slices.Equal(who.groups, want) || (missing != nil) != (want == nil) {
			t.Errorf("%s: %+v, missing %q", path, who, missing)
		}
	}
}

func TestOIDCExposingMappings(t *testing.T) {
	for mapping, want := range map[string]int{"*=viewer": 1, "*=admin": 1, "*=viewer@pay": 1, "staff=viewer": 1, "*=viewer@open": 0, "pay=viewer@pay": 0, "ops=admin": 0} {
		c := OIDC{Issuer: "https://login.example.com", Client: "c", Groups: []string{mapping}}
		if err := c.Check(); err != nil || len(c.Exposing([]string{"pay"})) != want || c.Exposing(nil) != nil {
			t.Errorf("%s: %v, want %d warnings", mapping, err, want)
		}
	}
}

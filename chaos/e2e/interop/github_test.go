//go:build e2e

package interop

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

const (
	clientsDir   = "testdata/clients"
	originSecret = "c2VjcmV0OjAxMjM0NTY3ODk="
)

func needClients(t *testing.T) {
	need(t, "node")
	if _, err := os.Stat(clientsDir + "/node_modules"); err != nil {
		t.Skip("needs npm ci in " + clientsDir) // the interop stage of CI runs it
	}
}

// storeCredential stores the credential "origin" for a mock that runs h, and returns an agent token for it.
func (c cluster) storeCredential(h http.Handler, allow ...string) (token string) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Basic "+originSecret {
			c.t.Errorf("%s has no secret", r.URL)
		}
		h.ServeHTTP(w, r)
	}))
	c.t.Cleanup(origin.Close)
	args := []string{"credential", "put", "origin", "--origin", origin.URL, "--header", "Authorization: Basic @-", "--while", "registered", socket(c.Nodes()[0])}
	for _, rule := range allow {
		args = append(args, "--allow", rule)
	}
	if _, errs, err := c.try(originSecret, args...); err != nil {
		c.t.Fatal(err, errs)
	}
	return strings.TrimSpace(c.admin("token", "create", "--name", "bot", "--role", "agent", "--agent", "bot"))
}

// local runs quorate local, and returns its address.
func (c cluster) local() string {
	addr := freeAddr(c.t)
	daemon(c.t, addr, "env", "HOME="+c.Dir(), *binary, "local", "--listen", addr, socket(c.Nodes()[0]))
	return addr
}

func mockGitHub(downloads string) http.Handler {
	mux := http.NewServeMux()
	issues := func(w http.ResponseWriter, r *http.Request) {
		page, _ := strconv.Atoi(r.FormValue("page"))
		if page = max(page, 1); page < 3 { // like GitHub, it links to the repository by its ID
			w.Header().Set("Link", fmt.Sprintf(`<http://%s/repositories/7/issues?page=%d>; rel="next", <http://%[1]s/repositories/7/issues?page=3>; rel="last"`, r.Host, page+1))
		}
		fmt.Fprintf(w, `[{"number":%d}]`, page)
	}
	mux.HandleFunc("GET /repos/o/r/issues", issues)
	mux.HandleFunc("GET /repositories/7/issues", issues)
	mux.HandleFunc("POST /repos/o/r/issues", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "https://web.example/o/r/issues/4")
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, `{"number":4}`)
	})
	mux.HandleFunc("GET /repos/o/r/contents/{path}", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, `{"path":%q}`, r.PathValue("path")) })
	mux.Handle("GET /repos/o/r/tarball/main", http.RedirectHandler(downloads+"/o/r.tar.gz", http.StatusFound))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		mux.ServeHTTP(w, r)
	})
}

func TestOctokit(t *testing.T) {
	needClients(t)
	need(t, "nginx")
	c := start(t, proc.Config{Nodes: 1, Secure: true})
	downloads := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-gzip")
		io.WriteString(w, "archive"+r.Header.Get("Authorization"))
	}))
	defer downloads.Close()
	token := c.storeCredential(mockGitHub(downloads.URL), "* /repos/**%2F**", "GET /repositories/**", "REDIRECT "+downloads.URL)
	defaults, forwarding := freeAddr(t), freeAddr(t)
	nginx(t, forwarding, upstream(c)+fmt.Sprintf(`server { listen %s; location / { proxy_pass https://quorate; } }
		server { listen %s; location / { proxy_pass https://quorate; proxy_set_header X-Forwarded-Host $http_host; proxy_set_header X-Forwarded-Proto $scheme; } }`, defaults, forwarding))
	for _, addr := range []string{c.local(), defaults, forwarding} {
		if _, err := run(t, nil, "node", clientsDir+"/octokit.test.mjs", "http://"+addr+"/v1/proxy/origin", token); err != nil {
			t.Error(err)
		}
	}
}

// git pushes and clones with the token as its password. The push exceeds git's buffer, so it is sent in chunks.
func TestGit(t *testing.T) {
	need(t, "git", "bash")
	c := start(t, proc.Config{Nodes: 1, Secure: true})
	dir := t.TempDir()
	git, _ := exec.LookPath("git")
	backend := &cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=bot"}}
	token := c.storeCredential(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.TransferEncoding = nil // package cgi rejects chunked requests, but git reads until the end of its input
		backend.ServeHTTP(w, r)
	}), "GET /r.git/info/refs", "POST /r.git/git-upload-pack", "POST /r.git/git-receive-pack")
	const script = `set -e; cd "$HOME"
		git init -q --bare -b main r.git; git init -q -b main work; cd work
		head -c 2000000 /dev/urandom > file; git add file; git -c user.name=bot -c user.email=bot@example.org commit -qm first
		git push -q "http://bot:$1@$0" main
		git clone -q "http://bot:$1@$0" ../copy; cmp file ../copy/file
		if git ls-remote "http://bot:wrong@$0"; then exit 1; fi`
	env := []string{"HOME=" + dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0"}
	if _, err := run(t, env, "bash", "-c", script, c.local()+"/v1/proxy/origin/r.git", token); err != nil {
		t.Error(err)
	}
}

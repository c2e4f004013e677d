package main

import (
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"unicode/utf16"

	"github.com/rogpeppe/go-internal/testscript"
)

func init() {
	commands["webproxy"] = webProxy
	commands["loseresponse"] = loseResponse
	commands["reencode"] = reencode
	commands["linkservice"] = linkService
}

// webProxy implements "webproxy VARIABLE ADDRESS": it sets the variable to the URL of a proxy that connects every
// CONNECT request to the address.
func webProxy(ts *testscript.TestScript, _ bool, args []string) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		upstream, err := net.Dial("tcp", args[1])
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer upstream.Close()
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(upstream, conn)
			_ = upstream.Close()
		}()
		_, _ = io.Copy(conn, upstream)
	}))
	ts.Defer(proxy.Close)
	ts.Setenv(args[0], proxy.URL)
}

// loseResponse implements "loseresponse VARIABLE SITE": it sets the variable to the URL of a proxy for QUORATE_API, which
// passes on the request that adds the site, but replaces its response with a temporary error.
func loseResponse(ts *testscript.TestScript, _ bool, args []string) {
	hub := ts.Getenv("QUORATE_API")
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		forwarded, _ := http.NewRequestWithContext(r.Context(), r.Method, hub+r.RequestURI, r.Body)
		forwarded.Header = r.Header
		resp, err := http.DefaultClient.Do(forwarded)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		if r.Method == http.MethodPost && strings.Contains(string(body), `"`+args[1]+`"`) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		for _, name := range []string{"Content-Type", "X-Request-Id"} {
			w.Header().Set(name, resp.Header.Get(name))
		}
		w.WriteHeader(resp.StatusCode)
		_, _ = w.Write(body)
	}))
	ts.Defer(proxy.Close)
	ts.Setenv(args[0], proxy.URL)
}

// reencode implements "reencode FILE": it writes FILE.crlf, FILE.bom and FILE.utf16, as Windows programs would.
func reencode(ts *testscript.TestScript, _ bool, args []string) {
	crlf := strings.ReplaceAll(ts.ReadFile(args[0]), "\n", "\r\n")
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+crlf)))
	ts.Check(err)
	for suffix, content := range map[string]string{".crlf": crlf, ".bom": "\ufeff" + crlf, ".utf16": string(wide)} {
		ts.Check(os.WriteFile(ts.MkAbs(args[0]+suffix), []byte(content), 0o600))
	}
}

// linkService implements "linkservice": it writes the Debian package's link.yaml, and its unit's command as service.sh.
// The script's directory replaces /etc/quorate, and its subdirectory site replaces /var/lib/quorate.
func linkService(ts *testscript.TestScript, _ bool, _ []string) {
	local := strings.NewReplacer("/usr/bin/", "", "/etc/quorate/", "", "/var/lib/quorate/", "site/")
	unit, err := os.ReadFile("../../package/quorate-link.service")
	ts.Check(err)
	_, command, _ := strings.Cut(string(unit), "\nExecStart=")
	command, _, _ = strings.Cut(command, "\n")
	ts.Check(os.WriteFile(ts.MkAbs("service.sh"), []byte("exec "+local.Replace(command)), 0o600))
	settings, err := os.ReadFile("../../package/link.yaml")
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs("link.yaml"), []byte(local.Replace(string(settings))), 0o600))
}

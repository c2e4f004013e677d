package proxy

import (
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/taskkey"
)

// Optional headers that identify a call's agent and task. They are not forwarded.
const (
	agentHeader = "X-Quorate-Agent"
	taskHeader  = "X-Quorate-Task"
	// customerHeader names the customer of a call that no task's customer covers; see customer.go.
	customerHeader = "X-Quorate-Customer"
	// possibleCallerHeader names another task that may be using the named task's client. Its data classes apply too.
	possibleCallerHeader = "X-Quorate-Possible-Caller"
)

// keyHeaders are the headers in which client libraries send an API key. Callers put their Quorate
// token there.
var keyHeaders = []string{"Authorization", "X-Api-Key", "Api-Key", "X-Goog-Api-Key", "Private-Token"}

// TokenOf returns the caller's token, or "" if there is none.
func TokenOf(r *http.Request) string { return taskkey.Parse(apiKeyOf(r)).Token }

// apiKeyOf returns the caller's token or task API key.
func apiKeyOf(r *http.Request) string {
	if user, password, ok := r.BasicAuth(); ok {
		if password == "" || password == "x-oauth-basic" { // both mark a token that is sent as the user name
			return user
		}
		return password
	}
	for _, name := range keyHeaders {
		for _, v := range r.Header.Values(name) {
			if scheme, text, ok := strings.Cut(v, " "); ok && (strings.EqualFold(scheme, "Bearer") || strings.EqualFold(scheme, "token")) {
				v = text
			}
			if v = strings.TrimSpace(v); v != "" {
				return v
			}
		}
	}
	return ""
}

// Challenge offers Basic authentication to a caller that was not authenticated, because git sends its password
// only then. Browsers get no offer: they would ask for a password and send it with later requests.
func Challenge(w http.ResponseWriter, r *http.Request, err error) {
	if problem.From(err).Status == http.StatusUnauthorized && r.Header.Get("Sec-Fetch-Site") == "" {
		w.Header().Add("WWW-Authenticate", `Basic realm="quorate"`)
	}
}

// strippedRequestHeaders lists the request headers that are not forwarded: those private to the caller, and those
// that could override the checked method, path or host.
var strippedRequestHeaders = append([]string{
	"Cookie", "Proxy-Authorization", "Expect", "Upgrade", "Connection", "Te", "Origin", "Referer", "Accept-Encoding",
	"X-Http-Method-Override", "X-Http-Method", "X-Method-Override", "X-Original-Url", "X-Rewrite-Url", "X-Original-Host", "X-Host", "X-Real-Ip",
}, keyHeaders...)

// clean removes the headers that the origin must not see, including any that contain token or could replace
// the secret's header. Some servers read an underscore as a hyphen, so both spellings count.
func clean(h http.Header, token, secretHeader string) {
	for name, values := range h {
		read := name
		if strings.Contains(name, "_") {
			read = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
		}
		framing := read != name && slices.Contains([]string{"Content-Length", "Transfer-Encoding", "Content-Encoding", "Content-Type"}, read)
		if framing || slices.Contains(strippedRequestHeaders, read) || strings.EqualFold(read, strings.ReplaceAll(secretHeader, "_", "-")) ||
			strings.HasPrefix(read, "X-Quorate-") || strings.HasPrefix(read, "X-Forwarded-") || has(values, token) {
			delete(h, name)
		}
	}
}

// strippedResponseHeaders lists the response headers that are not forwarded. Cookies are secrets, and the others
// describe the origin's host rather than this node.
var strippedResponseHeaders = []string{"Set-Cookie", "Alt-Svc", "Strict-Transport-Security", "Clear-Site-Data", "Proxy-Authenticate", "Www-Authenticate", "Refresh", api.NotSentHeader}

func cleanResponse(h http.Header, secret string) {
	for _, name := range strippedResponseHeaders {
		h.Del(name)
	}
	for name, values := range h {
		if has(values, secret) || strings.HasPrefix(name, "X-Accel-") { // nginx in front of the node would obey those
			delete(h, name)
		}
	}
}

func has(values []string, secret string) bool {
	for _, v := range values {
		if strings.Contains(v, secret) {
			return true
		}
	}
	return false
}

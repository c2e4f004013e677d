package proxy

import (
	"net/http"
	"strings"
)

// Optional headers that identify a call's agent and task. They are not forwarded.
const (
	agentHeader = "X-Quorate-Agent"
	taskHeader  = "X-Quorate-Task"
)

// keyHeaders are the headers in which client libraries send an API key. Callers put their Quorate
// token there.
var keyHeaders = []string{"Authorization", "X-Api-Key", "Api-Key", "X-Goog-Api-Key"}

// TokenOf returns the caller's token, or "" if there is none.
func TokenOf(r *http.Request) string {
	for _, name := range keyHeaders {
		for _, v := range r.Header.Values(name) {
			if scheme, text, ok := strings.Cut(v, " "); ok && strings.EqualFold(scheme, "Bearer") {
				v = text
			}
			if v = strings.TrimSpace(v); v != "" {
				return v
			}
		}
	}
	return ""
}

// strippedRequestHeaders lists the request headers that are not forwarded: those private to the caller, and those
// that could override the checked method, path or host.
var strippedRequestHeaders = append([]string{
	"Cookie", "Proxy-Authorization", "Expect", "Upgrade", "Connection", "Te", "Origin", "Referer", "Accept-Encoding",
	"X-Http-Method-Override", "X-Http-Method", "X-Method-Override", "X-Original-Url", "X-Rewrite-Url", "X-Original-Host", "X-Host", "X-Real-Ip",
}, keyHeaders...)

// clean removes the headers that the origin must not see, including any that contain token.
func clean(h http.Header, token string) {
	for _, name := range strippedRequestHeaders {
		h.Del(name)
	}
	for name, values := range h {
		if strings.HasPrefix(name, "X-Quorate-") || strings.HasPrefix(name, "X-Forwarded-") || strings.Contains(name, "_") || has(values, token) {
			delete(h, name)
		}
	}
}

// strippedResponseHeaders lists the response headers that are not forwarded. Cookies are secrets, and the others
// describe the origin's host rather than this node.
var strippedResponseHeaders = []string{"Set-Cookie", "Alt-Svc", "Strict-Transport-Security", "Clear-Site-Data", "Proxy-Authenticate", "Www-Authenticate", "Refresh"}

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

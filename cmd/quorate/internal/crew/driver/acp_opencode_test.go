package driver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOpencodeLimitIsReadFromItsServer(t *testing.T) {
	t.Parallel()
	at := time.Now().Add(2 * time.Hour).Truncate(time.Millisecond)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" || r.FormValue("directory") != "/a b" {
			t.Errorf("unexpected request %s", r.URL)
		}
		if r.URL.Path == "/session/status" {
			fmt.Fprintf(w, `{"s1":{"type":"retry","attempt":1,"message":"no","next":%d}}`, at.UnixMilli())
		} else {
			fmt.Fprint(w, `{"cost":3}`)
		}
	}))
	defer web.Close()
	ctx, stop := context.WithCancelCause(t.Context())
	cost := newACPCost(Turn{Conversation: "s1", Meter: "2"}, true, &eventSink{})
	(&opencodeServer{url: web.URL, dir: "/a b", password: "secret"}).watch(ctx, "s1", cost, stop)
	if l, ok := errors.AsType[*acpLimit](context.Cause(ctx)); !ok || !l.resetsAt.Equal(at) || cost.final(true).USD != 1 {
		t.Errorf("got %v and %+v", context.Cause(ctx), cost.final(true))
	}
}

func TestOpencodeShortRetries(t *testing.T) {
	now := time.Now()
	soon := float64(now.Add(30 * time.Second).UnixMilli())
	for s, want := range map[opencodeStatus]bool{
		{"retry", 1, "Too Many Requests", soon}:               false,
		{"retry", opencodeRetries, "Too Many Requests", soon}: true,
		{"retry", opencodeRetries, "connection reset", soon}:  false,
		{"busy", opencodeRetries, "Too Many Requests", soon}:  false,
	} {
		if got := s.limit(now); (got != nil) != want {
			t.Errorf("%+v: got %v", s, got)
		}
	}
}

func TestOpencodeKeepsInlineConfiguration(t *testing.T) {
	for config, want := range map[string]string{
		"": `{"experimental":{"continue_loop_on_deny":true}}`,
		`{"permission":{"z":"allow","a":"deny"},"experimental":{"b":1}}`: `{"experimental":{"b":1,"continue_loop_on_deny":true},"permission":{"z":"allow","a":"deny"}}`,
		"// a comment\n{}": "",
		"null":             "",
	} {
		if got, ok := continueOnDeny(config); got != want || ok != (want != "") {
			t.Errorf("%q: got %q, %v", config, got, ok)
		}
	}
}

func TestOpencodeKeepsTheUsersRules(t *testing.T) {
	const ours = `{"edit":"ask"}`
	for theirs, want := range map[string]string{"": ours, "{}": ours, `{"bash":{"rm *":"deny"}} `: `{"bash":{"rm *":"deny"},"edit":"ask"}`} {
		if got := keepOpencodeRules(theirs, ours); got != want {
			t.Errorf("%q: got %s", theirs, got)
		}
	}
}

//go:build e2e

package hook

import (
	"net/http"
	"slices"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

func TestPatternsOfBoundPacks(t *testing.T) {
	at, admin := startEffectNode(t)
	w := newEffectWorld(t, at, admin)
	_, err := admin.PutPack(t.Context(), "pack: tools\r\nversion: 1\r\ncommands:\r\n  - {match: shipit go, verb: deploy}\r\n"+
		"  - {match: make deploy-docs, exempt: true}\r\n  - {match: stripe refunds, verb: refund}\r\n", "ann")
	w.check(err)
	w.expect(w.call("shipit go"), "") // the pack is stored, but not bound

	w.bind("effects@1", "tools@1")
	x := LoadPatterns(t.Context(), logins.OfAgent(coding.ClaudeCode)).Explain("stripe refunds; rm a", w.repo)
	if len(x.Effects) != 1 || !slices.Equal(x.Unruled, []string{"refund"}) || len(x.Writes) != 1 {
		t.Errorf("%+v", x)
	}
	w.expect(w.call("make deploy-docs"), "")
	w.expect(w.call("shipit --region eu go"), "deny", "quorate task approve")
	w.expect(w.call("echo 'unclosed"), "ask", "cannot analyze")

	w.inject(func(out http.ResponseWriter, _ *http.Request, _ http.Handler) { out.WriteHeader(http.StatusForbidden) })
	w.expect(w.call("shipit go"), "ask")
	w.expect(w.call("make deploy-docs"), "")
}

//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestLinkAnswersAVerifierOnlyForTheSameRequest(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		t.Run(fmt.Sprint("evicted=", evicted), func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				w := l.up()
				backup := node.RestoreConfig{Backup: l.site.Backup()}
				w.runEffect("same", `"once"`)
				large := w.spec(w.effect, "large")
				large.Input = fmt.Appendf(nil, "%q", strings.Repeat("x", 64<<10))
				id := w.origin.Submit(large)
				w.complete(w.work(w.effect), `"once"`)
				w.expectResult(id, `"once"`)
				id = w.origin.Submit(w.spec(w.effect, "other"))
				copied := w.work(w.effect)
				w.complete(copied, `"once"`)
				w.expectResult(id, `"once"`)
				if evicted {
					w.evictAtReceiver(copied.TaskID)
				}
				l.restoreSite(backup)

				w.origin.AwaitState(w.origin.Submit(w.spec(w.effect, "same")), "completed")
				other := w.spec(w.effect, "other")
				other.Input = json.RawMessage(`{"n":2}`)
				w.expectVerifier(other)
				w.expectVerifier(large)
				w.runEffect("new", `"once"`)
			})
		})
	}
}

// expectVerifier submits an effect whose verifier must run at the receiver.
func (w way) expectVerifier(effect api.TaskSpec) {
	w.t.Helper()
	id := w.origin.Submit(effect)
	w.complete(w.work(w.effect+".verify"), `{"happened":true,"result":"verified"}`)
	w.expectResult(id, `"verified"`)
}

func TestLinkRunsTheVerifierIfAMissingKeyProvesNothing(t *testing.T) {
	for name, test := range map[string]func(*linked, way){
		"no key": func(_ *linked, w way) { w.expectVerifier(w.spec(w.effect, "")) },
		"local agent": func(l *linked, w way) {
			l.check(nodetest.Err(l.site.Admin.Register(w.t.Context(), l.site.Manifest("local", w.effect+":it"))))
			w.expectVerifier(w.spec(w.effect, "k"))
		},
		"restored hub": func(l *linked, w way) {
			l.hub.Restore(node.RestoreConfig{Backup: l.hub.Backup(), ClusterKey: l.hub.Key()})
			w.expectVerifier(w.spec(w.effect, "k"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(_ *testing.T, l *linked) {
				w := l.up()
				l.restoreSite(node.RestoreConfig{Backup: l.site.Backup()})
				test(l, w)
			})
		})
	}
}

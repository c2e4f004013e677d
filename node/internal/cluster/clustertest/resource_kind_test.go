//go:build integration

package clustertest_test

import (
	"cmp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/testhook"
)

type schedule struct{ Cron string }

type write = resource.Write[schedule]

func store(n *nodetest.Node) *resource.Store { return testhook.Resources(n.Node).(*resource.Store) }

func schedules(n *nodetest.Node) resource.Kind[schedule] {
	return resource.NewKind[schedule](store(n), "reminder")
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	if got := nodetest.Code(err); got != cmp.Or(code, "<nil>") {
		t.Fatalf("got %q (%v), want %q", got, err, code)
	}
}

func TestKind(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, writer, reader := t.Context(), schedules(c.Leader(0)), schedules(c.Follower(0))
		var watched, calls atomic.Int64
		reader.Watch(func(all []resource.Item[schedule], _ error) { watched.Store(int64(len(all))); calls.Add(1) })
		revision, err := writer.Put(ctx, write{Fleet: "web", Name: "nightly", Value: schedule{"0 3 * * *"}})
		wantCode(t, err, "")
		if got, err := reader.Get(ctx, "web", "nightly"); err != nil || got.Revision != revision || got.Value.Cron != "0 3 * * *" {
			t.Fatalf("%+v, %v", got, err)
		}
		for code, w := range map[string]write{
			"revision_conflict":  {Fleet: "web", Name: "nightly"},
			"bad_parameter":      {Fleet: "web"},
			"payload_too_large":  {Name: "large", Value: schedule{strings.Repeat("x", ledger.MaxResourceBytes)}},
			"cluster_key_needed": {Name: "secret", Secret: []byte("s")},
		} {
			_, err = reader.Put(ctx, w)
			wantCode(t, err, code)
		}
		_, err = resource.NewKind[int](store(c.Nodes[0]), "other").Put(ctx, resource.Write[int]{Name: "one", Value: 1})
		wantCode(t, err, "")
		_, err = reader.Put(ctx, write{Fleet: "pay", Name: "hourly"})
		wantCode(t, err, "")
		for fleet, want := range map[string]int{"": 2, "web": 1, "none": 0} {
			if list, err := reader.List(ctx, fleet); err != nil || len(list) != want {
				t.Errorf("fleet %q: %+v, %v", fleet, list, err)
			}
		}
		wantCode(t, writer.Delete(ctx, "web", "nightly", revision+1), "revision_conflict")
		wantCode(t, writer.Delete(ctx, "web", "nightly", revision), "")
		_, err = reader.Get(ctx, "web", "nightly")
		wantCode(t, err, "resource_not_found")
		if watched.Load() != 1 || calls.Load() != 3 {
			t.Errorf("%d calls of the watch, the last with %d items; want 3 and 1", calls.Load(), watched.Load())
		}
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		_, err = schedules(c.Nodes[0]).Get(ctx, "pay", "hourly")
		wantCode(t, err, "")
	})
}

func TestSecretSurvivesKeyRotation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, k := t.Context(), schedules(c.Nodes[0])
		revision, err := k.Put(ctx, write{Name: "n", Secret: []byte("hunter2")})
		wantCode(t, err, "")
		revision, err = k.Put(ctx, write{Name: "n", Expect: revision, Value: schedule{"@daily"}, KeepSecret: true})
		wantCode(t, err, "")
		c.RotateKey()
		item, err := k.Get(ctx, "", "n")
		wantCode(t, err, "")
		if secret, err := k.Secret(item); err != nil || string(secret) != "hunter2" || item.Revision != revision {
			t.Errorf("%q, %v, revision %d", secret, err, item.Revision)
		}
		c.Leader(0).Router().Control.View(func(state *ledger.Control) {
			if x := state.Resources("")[0]; x.Key != state.Rekeys()[0].To || strings.Contains(string(x.Sealed), "hunter2") {
				t.Errorf("stored as %+v", x)
			}
		})
	})
}

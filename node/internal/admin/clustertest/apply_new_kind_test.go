//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// notice is a kind that exists only in this test binary. Its names are unique within a fleet.
type notice struct {
	FleetID  string `json:"fleet_id,omitempty"`
	Name     string `json:"name"`
	Text     string `json:"text"`
	Revision uint64 `json:"revision,omitempty"`
}

type noticeID struct {
	Name    string `path:"name"`
	FleetID string `query:"fleet_id"`
}

var (
	_ = ops.Declare(message.Ops, "put_notice", "PUT /v1/notices/{name}", "Set a notice.", ops.Operate, ops.InFleet("FleetID"), putNotice)
	_ = ops.Declare(message.Ops, "remove_notice", "DELETE /v1/notices/{name}", "Delete a notice.", ops.Operate, ops.InFleet("FleetID"),
		ops.NoOutput(func(s *resource.Store, ctx context.Context, id noticeID) error {
			return notices(s).Delete(ctx, id.FleetID, id.Name, resource.Any)
		}))
	_ = ops.Manage(message.Ops, ops.Kind[notice]{
		Name: "notice", Order: ops.OrderMiddle, Key: []string{"fleet_id", "name"}, ReadOnly: []string{"revision"},
		List: ops.Stored(listNotices), Put: "put_notice", Remove: "remove_notice",
	})
)

// beforePutNotice lets a test inject a fault between two writes.
var beforePutNotice atomic.Pointer[func()]

func notices(s *resource.Store) resource.Kind[string] { return resource.NewKind[string](s, "notice") }

func putNotice(s *resource.Store, ctx context.Context, in notice) (notice, error) {
	if hook := beforePutNotice.Load(); hook != nil {
		(*hook)()
	}
	if in.Text == "" {
		return in, problem.InvalidMessage.Errorf("text is required")
	}
	_, err := notices(s).Put(ctx, resource.Write[string]{Fleet: in.FleetID, Name: in.Name, Expect: resource.Any, Value: strings.TrimSpace(in.Text)})
	return in, err
}

func listNotices(s *resource.Store, ctx context.Context) (all []notice, err error) {
	items, err := notices(s).List(ctx, "")
	for _, x := range items {
		all = append(all, notice{x.Fleet, x.Name, x.Value, x.Revision})
	}
	return all, err
}

func TestNewKindNeedsOnlyItsDeclaration(t *testing.T) {
	run(t, 1, func(admin user) {
		const a, b = "- {kind: notice, fleet_id: a, name: motd, text: ' hello '}\n", "- {kind: notice, fleet_id: b, name: motd, text: hi}\n"
		admin.expectRejected(plain, a+"- {kind: notice, name: empty}", "stdin:2: notice empty: text is required")
		admin.expect(plain, a+b, "create notice a/motd, create notice b/motd")
		admin.expect(plain, strings.Replace(b, "hi", "ho", 1), "update notice b/motd text")
		admin.expect(prune, a, "delete notice b/motd")
		if got, want := admin.export("a"), "kind: prune_scope\nfleets:\n  - a\n---\nkind: notice\nfleet_id: a\nname: motd\ntext: hello\n"; got != want {
			admin.t.Errorf("got:\n%swant:\n%s", got, want)
		}
	})
}

func TestKindsNameTheirOperations(t *testing.T) {
	table, seen := catalog.New(nil), map[string]bool{}
	for _, kind := range table.Kinds() {
		for _, name := range strings.Fields(kind.Put + " " + kind.Remove) {
			if o := table.Named(name); o.Run == nil || o.Scope != ops.Operate && o.Scope != ops.Submit {
				t.Errorf("kind %s: %s must be a JSON operation for admins or submitters", kind.Name, name)
			}
		}
		if seen[kind.Name] {
			t.Errorf("kind %s is declared twice", kind.Name)
		}
		seen[kind.Name] = true
	}
}

package ops

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func echo(_ *Table, _ context.Context, in Wait) (string, error) { return in.ID, nil }

func TestDeclarationNeedsAccessRule(t *testing.T) {
	for name, c := range map[string]struct {
		scope Scope
		rule  Rule
	}{
		"no rule":          {View, Rule{}},
		"only an agent":    {View, Rule{}.As("ID")},
		"no scope":         {"", ClusterWide},
		"unknown field":    {View, InFleet("FleetID")},
		"not a string":     {View, OfTask("Wait")},
		"wrong input type": {View, Checked(func(context.Context, *Table, *None) error { return nil })},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("the operation was declared")
				}
			}()
			Declare(&Group{}, "echo", "GET /v1/echo/{id}", "", c.scope, c.rule, echo)
		})
	}
}

func TestFailedLookupRejectsTheRequest(t *testing.T) {
	down := errors.New("no leader")
	table := NewTable(func(reflect.Type) (any, error) { return nil, down })
	ctx := api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownToken, Roles: []string{api.RoleViewer}, Fleet: "web"})
	for _, rule := range []Rule{OfTask("ID"), Of("ID", AgentVisible), Of("ID", OwnsInbox)} {
		op := Declare(&Group{}, "echo", "", "", View, rule, echo)
		if out, err := op.Call(ctx, table, Wait{ID: "x"}); out != "" || !errors.Is(err, down) {
			t.Errorf("got %q, %v", out, err)
		}
	}
}

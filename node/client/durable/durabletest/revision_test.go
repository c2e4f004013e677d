package durabletest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func readRevision(ctx context.Context, _ any) (int, error) { return durable.Current(ctx).Revision, nil }

func TestMisplacedRevisionIsRefused(t *testing.T) {
	app, err := durable.New(durable.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for name, declare := range map[string]func(){
		"negative": func() { durable.Task(app, "a:1", readRevision, durable.Revision(-1)) },
		"effect":   func() { durable.Effect(app, "a:2", readRevision, nil, durable.Revision(1)) },
		"remote":   func() { durable.Remote[any, int](app, "a:3", durable.Revision(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(strings.ToLower(got), "revision") {
					t.Errorf("got the panic %s, want one about the revision", got)
				}
			}()
			declare()
		})
	}
	task := durable.Task(app, "a:4", readRevision, durable.Revision(2))
	run := durabletest.New(t.Context(), task, nil)
	if got, err := run.Result(); got != 2 || err != nil {
		t.Fatalf("a new run: got revision %d and %v, want 2", got, err)
	}
	if _, err := run.Revision(1).Result(); err == nil || !strings.Contains(err.Error(), "has begun") {
		t.Errorf("a revision for a run that has begun: got %v, want a refusal", err)
	}
}

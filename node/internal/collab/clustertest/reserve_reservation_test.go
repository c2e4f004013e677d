//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Reservations in different working trees do not block each other, unless the fleet's rule is
// strict.
func TestReservationTrees(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		in := func(agent, tree string) api.NewReservation {
			return api.NewReservation{AgentID: agent, Repository: "github.com/acme/shop", Paths: []string{"a"}, Tree: tree}
		}
		n.MustReserve(in("a1", "h:/x"), 0)
		if r := n.MustReserve(in("a2", "h:/y"), 0); r.State != "held" || len(r.Beside) != 1 || r.Beside[0].AgentID != "a1" || r.Beside[0].Tree != "h:/x" {
			t.Fatalf("%+v", r)
		}
		if _, err := n.SetReservationRule(t.Context(), api.ReservationRule{FleetID: "default", Strict: true}); err != nil {
			t.Fatal(err)
		}
		if r, err := n.ReservationRule(t.Context(), "default"); err != nil || !r.Strict {
			t.Fatalf("%+v, %v", r, err)
		}
		if r := n.MustReserve(in("a3", "h:/z"), 0); r.State != "waiting" || len(r.WaitsFor) != 2 {
			t.Fatalf("%+v", r)
		}
		if _, err := n.ReleaseAll(t.Context(), api.ReservationFilter{AgentID: "a3"}, "", ""); err != nil {
			t.Fatal(err)
		}
		if err := n.RemoveReservationRule(t.Context(), "default", ""); err != nil {
			t.Fatal(err)
		}
		if r := n.MustReserve(in("a4", "h:/w"), 0); r.State != "held" || len(r.Beside) != 2 {
			t.Fatalf("%+v", r)
		}
	})
}

// A reservation ends with its TTL, task or session, or when its agent releases everything.
func TestReservationsEnd(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[1]
		left := func(want ...string) func() error {
			return func() error {
				page, err := n.Reservations(t.Context(), api.ReservationFilter{})
				var got []string
				for _, r := range page.Reservations {
					got = append(got, r.Name)
				}
				if slices.Sort(got); err != nil || !slices.Equal(got, want) {
					return fmt.Errorf("left %v, want %v, %v", got, want, err)
				}
				return nil
			}
		}
		n.MustRegister("a1", "do:it")
		var of [2]api.Lease
		for i := range of {
			n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
			of[i] = n.MustLease("a1")
		}
		for _, r := range []api.NewReservation{
			{AgentID: "a1", Name: "completed", TaskID: of[0].TaskID},
			{AgentID: "a1", Name: "failed", TaskID: of[1].TaskID},
			{AgentID: "a2", Name: "session", SessionID: "s1"},
			{AgentID: "a3", Name: "agent"},
			{AgentID: "a4", Name: "stays"},
			{AgentID: "a5", Name: "time", TTLSeconds: 0.3},
		} {
			if got := n.MustReserve(r, 0); got.State != "held" {
				t.Fatalf("%+v", got)
			}
		}
		if r := n.MustReserve(api.NewReservation{AgentID: "a2", Name: "x", TaskID: of[0].TaskID}, 0); nodetest.Code(r.Error) != "task_not_held" {
			t.Fatalf("%+v", r)
		}
		c.Eventually("time", left("agent", "completed", "failed", "session", "stays"))
		n.MustSettle("a1", of[0], "complete")
		c.Eventually("a task that is completed", left("agent", "failed", "session", "stays"))
		n.MustSettle("a1", of[1], "fail")
		c.Eventually("an attempt that failed", left("agent", "session", "stays"))
		if _, err := n.CancelSession(t.Context(), "s1", api.SessionCancel{}); err != nil {
			t.Fatal(err)
		}
		if err := left("agent", "stays")(); err != nil {
			t.Fatal(err)
		}
		if r, err := n.ReleaseAll(t.Context(), api.ReservationFilter{AgentID: "a3"}, "", ""); err != nil || r.Released != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		if err := left("stays")(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestReservationRefusals(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for name, r := range map[string]api.NewReservation{
			"no agent":         {Name: "x"},
			"no thing":         {AgentID: "a1", Repository: "r"},
			"out of the tree":  {AgentID: "a1", Repository: "r", Paths: []string{"a/../../b"}},
			"a local path":     {AgentID: "a1", Repository: "/srv/r", Paths: []string{"a"}},
			"both":             {AgentID: "a1", Repository: "r", Paths: []string{"a"}, Name: "x"},
			"too long":         {AgentID: "a1", Name: "x", TTLSeconds: 86401},
			"no time":          {AgentID: "a1", Name: "x", TTLSeconds: 0.01},
			"no such mode":     {AgentID: "a1", Name: "x", Mode: "read"},
			"a long reason":    {AgentID: "a1", Name: "x", Reason: string(make([]byte, 1025))},
			"many wildcards":   {AgentID: "a1", Repository: "r", Paths: []string{"{a*,b*,c*,d*,e*,f*,g*,h*,i*,j*,k*,l*,m*,n*,o*,p*,q*}"}},
			"a name that ends": {AgentID: "a1", Name: "x "},
			"a long name":      {AgentID: "a1", Name: strings.Repeat("x", 257)},
			"a long tree":      {AgentID: "a1", Repository: "r", Paths: []string{"a"}, Tree: strings.Repeat("x", 257)},
			"a long path":      {AgentID: "a1", Repository: "r", Paths: []string{strings.Repeat("x", 1025)}},
			"a long origin":    {AgentID: "a1", Repository: strings.Repeat("r", 513), Paths: []string{"a"}},
			"many paths":       {AgentID: "a1", Repository: "r", Paths: []string{"{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}", "c"}},
		} {
			out, err := c.Nodes[0].Reserve(t.Context(), []api.NewReservation{r}, 0)
			if err != nil || nodetest.Code(out[0].Error) != "invalid_reservation" {
				t.Errorf("%s: %+v, %v", name, out, err)
			}
		}
		if _, err := c.Nodes[0].Reserve(t.Context(), make([]api.NewReservation, 1025), 0); nodetest.Code(err) != "batch_too_large" {
			t.Error(err)
		}
		if _, err := c.Nodes[0].ReleaseAll(t.Context(), api.ReservationFilter{Name: "x"}, "", ""); nodetest.Code(err) != "invalid_reservation" {
			t.Error(err)
		}
		if page, err := c.Nodes[0].Reservations(t.Context(), api.ReservationFilter{}); err != nil || len(page.Reservations) != 0 {
			t.Errorf("%+v, %v", page, err)
		}
	})
}

//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func raceThreeMessages(ctx context.Context, state string) (string, error) {
	for range 3 {
		won, err := durable.First(ctx, "op", durable.OnSignal("add"), durable.OnSignal("remove"))
		if err != nil {
			return "", err
		}
		state += string(won.Value)
	}
	return state, nil
}

func TestKeyedRaceTakesOldestMessage(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		p := newProgram(c)
		cart := durable.Keyed(p.App, "cart:x", raceThreeMessages)
		inMemory := durabletest.NewKey(ctx, durable.Keyed(newProgram(c).App, "cart:x", raceThreeMessages), "ann", "")
		var last *durable.Message[string]
		for i, name := range []string{"add", "remove", "add", "add", "remove", "remove"} {
			inMemory.Send(name, i)
			m, err := cart.Send(ctx, "ann", name, i)
			must(t, err)
			last = m
		}
		expectText(t, "the test runner", "012345")(inMemory.State())
		defer p.start("1")()
		expectText(t, "the cluster", "012345")(last.Result(ctx))
	})
}

func TestKeyedWhyNamesUnreadMessages(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		sent, err := c.Admin.SendKeyed(t.Context(), api.KeyedSend{Task: api.TaskSpec{Action: "cart", Target: "x"}, Key: "ann", Name: "ad"})
		must(t, err)
		why, err := c.Admin.Why(t.Context(), sent.TaskID)
		must(t, err)
		if want := `unread messages of its key: "ad"`; !strings.Contains(strings.Join(why.Details, "\n"), want) {
			t.Fatalf("the details are %q, want %q", why.Details, want)
		}
	})
}

package sites

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// fleetsAtOnce limits the concurrent requests of manyFleets.
const fleetsAtOnce = 10

// manyFleets adds many sites with one pool, each with a task. The agents of half of them poll with their fleets' tokens.
func manyFleets(t *trial) {
	fleets := sized(t, 200, 20)
	name := func(i int) string { return fmt.Sprint("kiosk-", i) }
	forEach := func(what string, count int, step func(context.Context, int) error) {
		t.do(what, func(ctx context.Context) error {
			errs := make([]error, fleetsAtOnce)
			var running sync.WaitGroup
			for first := range errs {
				running.Go(func() {
					for i := first; i < count && errs[first] == nil; i += fleetsAtOnce {
						errs[first] = step(ctx, i)
					}
				})
			}
			running.Wait()
			return errors.Join(errs...)
		})
	}
	t.hub.stable.RLock()
	forEach("add a site", fleets, func(ctx context.Context, i int) error {
		_, err := t.hub.admin.AddSite(ctx, api.NewSite{Name: name(i), Pools: []string{crossing.Pool}})
		if err == nil {
			_, err = t.hub.admin.Submit(ctx, api.TaskSpec{FleetID: name(i), Action: "greet", Target: "kiosk"})
		}
		return err
	})
	forEach("poll", fleets/2, func(ctx context.Context, i int) error { return t.hub.pollAs(ctx, name(i)) })
	t.hub.stable.RUnlock()
	t.work(t.submit(t.site, up(1, 0)))
	t.note = fmt.Sprintf("%d fleets; %d agents got only their own task", fleets, fleets/2)
}

// pollAs returns an error unless an agent gets exactly one task, that of its fleet.
func (h *hub) pollAs(ctx context.Context, fleet string) error {
	agent := "greeter." + fleet
	token, err := h.admin.CreateToken(ctx, api.NewToken{Name: agent, Roles: []string{api.RoleAgent}, FleetID: fleet})
	if err != nil {
		return err
	}
	cfg := h.login
	cfg.Token = token.Token
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Register(ctx, api.Manifest{AgentID: agent, Capabilities: []api.Capability{{Action: "greet", Target: "kiosk"}}}); err != nil {
		return err
	}
	got, err := c.Lease(ctx, api.LeaseRequest{AgentID: agent, Max: fleetsAtOnce, WaitSeconds: 60})
	if err != nil {
		return err
	}
	if len(got.Tasks) != 1 || got.Tasks[0].FleetID != fleet {
		return fmt.Errorf("the agent of %s got %+v, want only its own task", fleet, got.Tasks)
	}
	_, err = c.Settle(ctx, agent, []api.Settlement{{TaskID: got.Tasks[0].TaskID, Epoch: got.Tasks[0].Epoch, Verdict: api.VerdictComplete}})
	return err
}

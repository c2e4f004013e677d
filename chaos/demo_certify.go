package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

// In the demo's last step, a fleet requires a certificate and an agent earns one.
const (
	releaser     = "releaser"
	releaseFleet = "releases" // fleet ID
)

// certify runs the certification step. It fails unless the agent is rejected before its test and
// approved after it.
func (d *demo) certify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, driver.Timeout)
	defer cancel()
	urls := d.running()
	agent, err := d.cluster.Spawn(releaser, "agent", "run", "--id", releaser, "--api", strings.Join(urls, ","), "--can", "release:prod", "--", "echo", `{"released":true}`)
	if err != nil {
		return err
	}
	defer agent.Kill()
	cl, err := client.New(client.Config{URLs: urls, Patience: driver.Timeout})
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	defer cl.Close()
	if _, err := cl.SetFleetCertification(ctx, api.FleetCertification{FleetID: releaseFleet, Demands: []api.TierDemand{{Capability: "release:*", Tier: api.TierReady}}}); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	if d.rep.Refused, err = d.release(ctx, cl, "not_certified"); err != nil {
		return err
	}
	d.view.logf("%s was denied a release: %s", releaser, d.rep.Refused)
	var r agenttest.Result
	err = workload.Await(ctx, driver.Timeout, func(ctx context.Context) (err error) { // until the agent has connected
		r, err = agenttest.Run(ctx, agenttest.Config{Client: cl, AgentID: releaser, Only: []string{api.TestReachable, api.TestWork}})
		return err
	})
	if err = errors.Join(err, r.Refusal); err != nil {
		return fmt.Errorf("chaos: test agent %s: %w", releaser, err)
	}
	d.rep.Certificate = r.Earned.Tier
	if d.rep.Accepted, err = d.release(ctx, cl, api.DecisionGo); err != nil {
		return err
	}
	d.view.logf("%s passed its test and earned certificate %s; decision: %s", releaser, r.Earned.Tier, d.rep.Accepted)
	return nil
}

// release asks for a release action until the cluster's decision or error code equals want. It has to retry
// because certificate requirements and certificates take a moment to reach every node.
func (d *demo) release(ctx context.Context, cl *client.Client, want string) (string, error) {
	for attempt := 0; ; attempt++ {
		key := fmt.Sprintf("demo/release/%s/%d", want, attempt) // a new release each time
		_, err := cl.Action(ctx, api.ActionRequest{AgentID: releaser, TaskSpec: api.TaskSpec{FleetID: releaseFleet, Action: "release", Target: "prod", IdempotencyKey: key}},
			func(context.Context, api.ActionVerdict) (any, error) { return "released", nil })
		got := api.DecisionGo
		e := wire.Problem(err)
		if e != nil {
			got = e.Code
		}
		if got == want && (err == nil || e != nil) {
			return got, nil
		}
		if !pause(ctx, demoPoll) {
			return "", fmt.Errorf("chaos: release returned %q, want %q (%w)", got, want, errors.Join(err, ctx.Err()))
		}
	}
}

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

// In the deploy step, an agent changes an external target that ignores idempotency keys. The agent is then
// killed before it can confirm the effect.
const (
	deployKey   = "release-42"
	deployLease = time.Second
)

// Deploy is the result of the demo's deploy step.
type Deploy struct {
	Deploys   int     `json:"deploys"`      // deploys that reached the target
	InDoubt   float64 `json:"in_doubt_ms"`  // time from the crash until the action was in doubt
	Settled   float64 `json:"settled_ms"`   // time from the crash until the action was settled
	State     string  `json:"state"`        // final state of the action
	SettledBy string  `json:"verify_task"`  // ID of the verify task
	Again     string  `json:"second_asked"` // outcome of repeating the deploy
}

// deploy runs the deploy step. It fails unless the target received exactly one deploy and the
// action is completed.
func (d *demo) deploy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, driver.Timeout)
	defer cancel()
	target := filepath.Join(d.cluster.Dir(), "deploys.log")
	check := fmt.Sprintf(`if [ -s %q ]; then echo '{"happened":true,"result":"%s"}'; else echo '{"happened":false}'; fi`, target, deployKey)
	checker, err := d.cluster.Spawn("checker", "agent", "run", "--id", "checker", "--api", strings.Join(d.running(), ","), "--can", "check:prod", "--", "sh", "-c", check)
	if err != nil {
		return err
	}
	defer checker.Kill()
	args := []string{"action", "run", "--verb", "deploy:prod", "--key", deployKey, "--agent", "deployer", "--verify", "check", "--lease", deployLease.String(),
		"--api", strings.Join(d.running(), ","), "--", "sh", "-c",
		// Perform the effect, then kill the agent before it confirms.
		fmt.Sprintf(`echo "epoch $QUORATE_EPOCH" >> %q; kill -9 $PPID`, target)}
	first, err := d.cluster.Spawn("deployer", args...)
	if err != nil {
		return err
	}
	if _, err := first.Wait(ctx); err != nil {
		return err
	}
	crashed := time.Now()
	d.view.logf("deploy of %s: the agent was killed after the effect, before it could confirm", deployKey)
	task, err := d.awaitDeploy(ctx, crashed)
	if err != nil {
		return err
	}
	d.rep.Deploy.State, d.rep.Deploy.SettledBy = task.State, task.VerifyTaskID
	d.view.logf("deploy of %s: in doubt after %.0f ms, resolved as %s by its verify task after %.0f ms", deployKey, d.rep.Deploy.InDoubt, task.State, d.rep.Deploy.Settled)
	second, err := d.cluster.Spawn("deployer-again", args...)
	if err != nil {
		return err
	}
	if _, err := second.Wait(ctx); err != nil {
		return err
	}
	if d.rep.Deploy.Again = "done before"; second.ExitCode() != 0 {
		d.rep.Deploy.Again = fmt.Sprintf("exit %d", second.ExitCode())
	}
	b, err := os.ReadFile(target)
	if err != nil {
		return fmt.Errorf("chaos: read deploy target: %w", err)
	}
	if d.rep.Deploy.Deploys = bytes.Count(b, []byte("\n")); d.rep.Deploy.Deploys != 1 || task.State != "completed" || second.ExitCode() != 0 {
		return fmt.Errorf("chaos: the target received %d deploys, the action is %s, the repeated deploy returned %s", d.rep.Deploy.Deploys, task.State, d.rep.Deploy.Again)
	}
	return nil
}

// running returns the URLs of the running nodes.
func (d *demo) running() (urls []string) {
	for _, n := range d.cluster.Nodes() {
		if n.Running() {
			urls = append(urls, n.URL())
		}
	}
	return urls
}

// awaitDeploy polls the action until it finishes.
func (d *demo) awaitDeploy(ctx context.Context, crashed time.Time) (task api.Task, err error) {
	since := func() float64 { return float64(time.Since(crashed).Milliseconds()) }
	for {
		err = d.request(ctx, func(ctx context.Context, c wire.Client) error {
			tasks, err := c.Tasks(ctx)
			for _, t := range tasks {
				if t.IdempotencyKey == deployKey && t.Role == "" {
					task = t
				}
			}
			return err
		})
		if err == nil && task.VerifyTaskID != "" && d.rep.Deploy.InDoubt == 0 {
			d.rep.Deploy.InDoubt = since()
		}
		if err == nil && terminal(task.State) {
			d.rep.Deploy.Settled = since()
			return task, nil
		}
		if !pause(ctx, demoPoll/4) {
			return task, fmt.Errorf("chaos: the deploy is still %q %.0f ms after the crash: %w", task.State, since(), errors.Join(err, ctx.Err()))
		}
	}
}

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

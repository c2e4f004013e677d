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
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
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

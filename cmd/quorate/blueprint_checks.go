package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/hostcheck"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type blueprintAgentCmd struct {
	apiFlags  `embed:""`
	Blueprint string  `arg:"" help:"Blueprint ID."`
	ID        string  `required:"" help:"Agent ID, such as the name of this host."`
	Allow     string  `env:"-" placeholder:"DIGEST" help:"Allow the checks with this digest to run on this host. Without it, the command only prints the checks and their digest."`
	RAM       float64 `placeholder:"GB" help:"Memory in GB. Default: detected on this host."`
	GPU       string  `help:"GPU, such as nvidia. Default: detected on this host."`
	Disk      float64 `placeholder:"GB" help:"Free disk space in GB. Default: detected for the current directory."`
	logFlags  `embed:""`
}

func (*blueprintAgentCmd) Help() string {
	return `The agent runs only the commands with the allowed digest. A replaced blueprint must be allowed again. setup_script never runs.

Commands run in order with "sh -c", as the agent's user and without the QUORATE_ variables. There is no sandbox. Processes that a check leaves behind are killed.

The agent reports the operating system, architecture, CPUs, memory, GPU and free disk. Outside Linux, pass --ram, --gpu and --disk; the record then says "declared".`
}

// Run serves verification requests until it receives a signal. It runs only the checks that it read
// at the start, whatever the cluster or a task says later.
func (c *blueprintAgentCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	b, err := cl.Blueprint(ctx, c.Blueprint)
	if err != nil {
		return err
	}
	allowed := api.BlueprintRequest{Blueprint: b.ID, Digest: b.ChecksDigest()}
	if len(b.Checks) > 0 && c.Allow != allowed.Digest {
		for _, x := range b.Checks {
			say(con.out, "%s:\n    %s\n", x.Name, strings.ReplaceAll(strings.TrimSpace(x.Run), "\n", "\n    "))
		}
		return api.Errorf(403, 6, "checks_not_allowed", api.RetryNo, "blueprint %s would run these commands on this host, as your user", b.ID).
			WithHint("read them, then add --allow %s", allowed.Digest)
	}
	m := api.Manifest{AgentID: c.ID, Capabilities: []api.Capability{{Action: api.CheckBlueprintAction, Target: c.ID}}}
	if old, err := cl.Agent(ctx, c.ID); err == nil && old.Capabilities[0].Action != api.CheckBlueprintAction {
		return usageError{fmt.Errorf("agent %s already does other work; choose another --id", c.ID)}
	}
	say(con.err, "waiting for: quorate blueprint verify %s --agent %s\n", b.ID, c.ID)
	return cl.WorkWith(ctx, client.WorkConfig{Manifest: m, Drain: time.Second, Logger: c.logger(con.err), Handler: func(ctx context.Context, t *client.Task) (any, error) {
		var asked api.BlueprintRequest
		if json.Unmarshal(t.Input, &asked) != nil || asked != allowed {
			return nil, client.Permanent(fmt.Errorf("the host's owner allowed only the checks %s of blueprint %s", allowed.Digest, b.ID))
		}
		report := api.BlueprintReport{BlueprintRequest: allowed, Hardware: c.hardware(), Results: []api.BlueprintResult{}}
		for i := range b.Checks {
			report.Results = append(report.Results, hostcheck.Run(ctx, &b.Checks[i]))
		}
		return report, ctx.Err()
	}})
}

func (c *blueprintAgentCmd) hardware() api.BlueprintHardware {
	s := hostcheck.Detect()
	s.RAM, s.GPU, s.Disk = cmp.Or(c.RAM, s.RAM), cmp.Or(c.GPU, s.GPU), cmp.Or(c.Disk, s.Disk)
	return api.BlueprintHardware{BlueprintSystem: s, Arch: runtime.GOARCH, CPUs: runtime.NumCPU(), Declared: c.RAM != 0 || c.GPU != "" || c.Disk != 0}
}

type blueprintVerifyCmd struct {
	apiFlags `embed:""`
	ID       string        `arg:"" help:"Blueprint ID."`
	System   *string       `arg:"" optional:"" help:"Description of the system that you tested it on yourself, instead of --agent."`
	Agent    string        `env:"-" placeholder:"ID" help:"Run the checks on the host of this agent, and record its hardware and the results. See quorate blueprint agent."`
	Wait     time.Duration `default:"1m" env:"-" help:"How long to wait for the agent, in addition to the time limits of the checks."`
	JSON     bool          `name:"json" help:"Print the blueprint as JSON."`
}

func (*blueprintVerifyCmd) Help() string {
	return `The cluster compares the hardware with the blueprint and reads the results from the agent's task. If everything passes, the blueprint is verified. Otherwise "verify" exits with 1, and an earlier verification stays. The last 8 runs are kept, including failed ones. They are the host's own account.

A blueprint without checks is verified on its hardware alone. To record a test that you ran yourself, describe the system instead: "quorate blueprint verify small 'Debian 13, 32 GB, RTX 4090'".`
}

// Run verifies a blueprint. It fails if a check fails.
func (c *blueprintVerifyCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	var trial api.BlueprintTrial
	switch {
	case (c.Agent == "") == (c.System == nil):
		return usageError{errors.New("pass either --agent ID or a description of the system")}
	case c.System != nil:
		trial.System = *c.System
	default:
		if trial.TaskID, err = c.runChecks(ctx, cl); err != nil {
			return err
		}
	}
	b, err := cl.RecordBlueprintTrial(ctx, c.ID, trial)
	if err != nil {
		return err
	}
	if c.JSON {
		err, con.out = printJSON(con.out, b), con.err
	}
	for i := range b.Runs {
		if run := &b.Runs[i]; run.TaskID == trial.TaskID {
			if printBlueprintRun(con, run); !run.Passed {
				return api.Errorf(422, 6, "checks_failed", api.RetryNo, "blueprint %s failed its checks on the host of agent %s", c.ID, c.Agent).
					WithHint("fix the host or the blueprint, and verify it again")
			}
		}
	}
	return cmp.Or(err, say(con.out, "blueprint %s is verified\n", c.ID))
}

// runChecks submits the task for the agent and waits until it completes.
func (c *blueprintVerifyCmd) runChecks(ctx context.Context, cl *client.Client) (taskID string, err error) {
	b, err := cl.Blueprint(ctx, c.ID)
	if err != nil {
		return "", err
	}
	a, err := cl.Agent(ctx, c.Agent)
	if err != nil {
		return "", err
	}
	notRun := func(format string, args ...any) error {
		return api.Errorf(403, 6, "checks_not_allowed", api.RetryNo, format, args...).WithHint("on its host, run: quorate blueprint agent %s --id ID", c.ID)
	}
	if a.Capabilities[0].Action != api.CheckBlueprintAction || a.State != api.AgentHealthy {
		return "", notRun("agent %s is not waiting for blueprint checks", c.Agent)
	}
	input, err := json.Marshal(api.BlueprintRequest{Blueprint: b.ID, Digest: b.ChecksDigest()})
	if err != nil {
		return "", err
	}
	deadline := time.Now().Add(c.Wait)
	for i := range b.Checks {
		deadline = deadline.Add(hostcheck.Timeout(&b.Checks[i]))
	}
	v, err := cl.Submit(ctx, api.TaskSpec{FleetID: a.FleetID, Action: api.CheckBlueprintAction, Target: c.Agent, Input: input, Deadline: &deadline,
		Affinity: "agent:" + c.Agent, AffinityWaitSeconds: time.Hour.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
	if err != nil {
		return "", err
	}
	done := explainTaskWait(ctx, cl, v.TaskID)
	t, err := cl.Wait(ctx, v.TaskID)
	done()
	if err == nil && t.State != "completed" {
		err = notRun("agent %s did not run the checks: task %s is %s: %s", c.Agent, t.TaskID, t.State, dash(t.LastError))
	}
	return v.TaskID, err
}

func printBlueprintRun(con console, run *api.BlueprintRun) {
	h := &run.Hardware
	say(con.out, "agent %s at %s: %s/%s, %d CPUs\n", run.AgentID, run.At.Format(time.RFC3339), h.OS, h.Arch, h.CPUs)
	printList(con.out, "CHECK RESULT TIME DETAIL", run.Results, func(r api.BlueprintResult) []string {
		outcome := api.TestFailed
		if r.Passed {
			outcome = api.TestPassed
		}
		return []string{r.Name, outcome, fmt.Sprintf("%.1f s", r.Seconds), dash(r.Detail)}
	})
}

type blueprintGetCmd struct {
	clusterView `embed:""`
	ID          string `arg:"" help:"Blueprint ID."`
}

func (c *blueprintGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	b, err := cl.Blueprint(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, b, err)
	}
	err = printBlueprints(con, []api.Blueprint{b})
	for i := range b.Runs {
		say(con.out, "\n")
		printBlueprintRun(con, &b.Runs[i])
	}
	return err
}

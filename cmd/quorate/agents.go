package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type agentCmd struct {
	Run        agentRunCmd  `cmd:"" help:"Run a command as an agent."`
	Add        agentAddCmd  `cmd:"" help:"Add a remote A2A agent."`
	List       agentListCmd `cmd:"" help:"List agents."`
	Get        agentGetCmd  `cmd:"" help:"Show an agent."`
	Deregister agentDropCmd `cmd:"" help:"Deregister an agent."`

	Test        agentTestCmd        `cmd:"" help:"Test how an agent handles failures, and certify it."`
	Certificate agentCertificateCmd `cmd:"" help:"Show, export or revoke an agent's certificate."`
	Demand      agentDemandCmd      `cmd:"" help:"Show or set the certificates that a fleet requires."`

	Leaders  agentLeadersCmd  `cmd:"" help:"List the leader agent of each fleet."`
	Autonomy agentAutonomyCmd `cmd:"" help:"Show or set the trust tier that agents need to work without approval."`
}

type agentRunCmd struct {
	apiFlags   `embed:""`
	ID         string        `required:"" help:"Agent ID."`
	Can        []string      `required:"" placeholder:"ACTION:TARGET" help:"Capabilities of the agent; the target * matches any target."`
	Max        int           `default:"1" help:"Maximum number of concurrent tasks."`
	Timeout    time.Duration `help:"Time limit for one task."`
	Grace      time.Duration `default:"5s" help:"Time between SIGTERM and SIGKILL when a command is stopped."`
	Drain      time.Duration `default:"1m" help:"How long running commands may continue after the first signal. A second signal stops them immediately."`
	Deregister bool          `help:"Deregister the agent on exit."`
	Blueprint  string        `placeholder:"ID" help:"Blueprint that the agent runs on; see quorate blueprint list."`
	Model      string        `help:"Model that the agent uses. Changing it invalidates the agent's certificate."`
	Handoffs   bool          `help:"Accept handoffs when the cluster picks the receiver. The task's JSON includes the handoff context."`
	logsFlag   `embed:""`
	Command    []string `arg:"" passthrough:"" help:"Command to run, after --. It reads the task's JSON on standard input, writes the result to standard output, and exits with 0 on success. It has no terminal, so it cannot prompt for a password."`
	logFlags   `embed:""`

	exitCodeFlags `embed:""`
}

// Run runs the agent until it receives a signal, then drains its running tasks.
func (c *agentRunCmd) Run(ctx context.Context, con console) error {
	c.Patience = 0 // an agent retries until the cluster is back
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	m := api.Manifest{AgentID: c.ID, Handoffs: c.Handoffs, Blueprint: c.Blueprint}
	if c.Model != "" {
		if m.Metadata, err = json.Marshal(map[string]string{"model": c.Model}); err != nil {
			return usageError{err}
		}
	}
	for _, s := range c.Can {
		action, target, err := api.SplitCapability(s)
		if err != nil {
			return usageError{err}
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	c.Command = withoutDashes(c.Command)
	if err := checkExecutable(c.Command); err != nil {
		return usageError{err}
	}
	a, err := execagent.New(execagent.Config{Client: cl, Manifest: m, Command: c.Command, Max: c.Max, Timeout: c.Timeout,
		Grace: c.Grace, Drain: c.Drain, Logger: c.logger(con.err), HideLog: !c.Logs, ExitCodes: c.exitCodes()})
	if err != nil {
		return usageError{err}
	}
	defer reapOrphans()()
	over, end := context.WithCancel(context.Background())
	defer end()
	context.AfterFunc(ctx, func() { // after the first signal, a second one aborts
		again, stop := signal.NotifyContext(over, os.Interrupt, syscall.SIGTERM)
		defer stop()
		if <-again.Done(); over.Err() == nil {
			a.Abort()
		}
	})
	err = a.Run(ctx)
	if c.Deregister {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		if derr := cl.Deregister(end, c.ID); err == nil {
			err = derr
		}
	}
	return err
}

// reapOrphans reaps orphaned child processes when this process is PID 1, as in a container. The
// returned function stops the reaping.
func reapOrphans() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	go func() {
		for range ended {
			execagent.ReapOrphans()
		}
	}()
	return func() {
		signal.Stop(ended)
		close(ended)
	}
}

type agentListCmd struct {
	apiFlags `embed:""`
	Can      string `placeholder:"ACTION:TARGET" help:"List only agents with this capability, best ranked first."`
	State    string `help:"Filter by state."`
	onePage  `embed:""`
}

// Run lists agents.
func (c *agentListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f := api.AgentFilter{State: c.State, Limit: c.Limit, Cursor: c.Cursor}
	var err error
	if f.Action, f.Target, err = capability(c.Can); err != nil {
		return err
	}
	p, err := cl.Agents(ctx, f)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	printList(con.out, "AGENT STATE CAPABILITIES SUCCESS LOAD NODE LAST-SEEN REASON", p.Agents, func(a api.Agent) []string {
		return []string{a.AgentID, a.State, capabilities(a), fmt.Sprintf("%.2f", a.Success), fmt.Sprintf("%.2f", a.Load), dash(a.NodeID), ago(a.LastHeartbeat), short(a.StateReason, 40)}
	})
	if p.Recommended != "" {
		say(con.out, "recommended: %s\n", p.Recommended)
	}
	printNextCursor(con, p.NextCursor)
	return nil
}

func capabilities(a api.Agent) string {
	var caps []string
	for _, c := range a.Capabilities {
		caps = append(caps, c.Action+":"+c.Target)
	}
	return short(strings.Join(caps, ","), 60)
}

type agentGetCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run shows an agent.
func (c *agentGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	a, err := cl.Agent(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, a, err)
	}
	say(con.out, "agent         %s\nstate         %s %s\ncapabilities  %s\nsuccess       %.2f (%d completed, %d failed)\nnode          %s\nlast seen     %s ago\n",
		a.AgentID, a.State, a.StateReason, capabilities(a), a.Success, a.Completed, a.Failed, dash(a.NodeID), ago(a.LastHeartbeat))
	return nil
}

type agentDropCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
}

// Run removes an agent.
func (c *agentDropCmd) Run(ctx context.Context, cl *client.Client) error {
	return cl.Deregister(ctx, c.ID)
}

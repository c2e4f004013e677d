package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

type agentTestCmd struct {
	apiFlags `embed:""`
	ID       string        `arg:"" help:"Agent ID. The agent must be running."`
	Can      string        `placeholder:"ACTION:TARGET" help:"Capability to test. Default: the agent's first capability."`
	Limit    time.Duration `default:"12s" help:"Time limit for one test, in addition to the time that the test asks the agent to work."`
	Skip     []string      `placeholder:"TEST" help:"Tests to skip, such as those for a role that the agent does not have. The certificate omits them."`
	Out      string        `short:"o" placeholder:"FILE" help:"Save the report to this file. Its SHA-256 is recorded in the certificate and the audit log."`
	JSON     bool          `name:"json" help:"Print the report as JSON."`
}

// Help returns the long help text.
func (*agentTestCmd) Help() string {
	return `The agent receives test tasks in a temporary fleet of its own. Each task describes the expected behavior in plain text. The tests interrupt the agent's connection but never stop a node. Run "quorate help certification" for the list of tests and a script that passes them.

Exit codes: 0 the agent is certified, 1 a test failed, 2 usage error.`
}

// suiteTimeout is the timeout for the whole test suite.
const suiteTimeout = 115 * time.Second

// Run tests an agent.
func (c *agentTestCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	ctx, cancel := context.WithTimeoutCause(ctx, suiteTimeout, api.Errorf(504, 6, "test_too_long", api.RetryNo, "the tests timed out after %s", suiteTimeout).WithHint("lower the time per test with --limit"))
	defer cancel()
	failed := 0
	r, err := agenttest.Run(ctx, agenttest.Config{Client: cl, AgentID: c.ID, Can: c.Can, Limit: c.Limit, Skip: c.Skip, On: func(t api.AgentTest) {
		if t.Outcome == api.TestFailed {
			failed++
		}
		if !c.JSON {
			say(con.out, "%-17s %-8s %5.1f s  %s\n", t.Name, t.Outcome, t.Seconds, t.Detail)
		}
	}})
	if err != nil {
		return err
	}
	if c.Out != "" {
		if err := os.WriteFile(c.Out, r.JSON, 0o644); err != nil {
			return fileError(err)
		}
	}
	if c.JSON {
		if err := printJSON(con.out, map[string]any{"report": r.Report, "sha256": fmt.Sprintf("%x", sha256.Sum256(r.JSON)), "certificate": r.Earned}); err != nil {
			return err
		}
	}
	switch {
	case r.Refusal != nil:
		return r.Refusal
	case !c.JSON:
		say(con.out, "\nagent %s is %s until %s: quorate agent certificate %s\n", c.ID, r.Earned.Tier, r.Earned.ExpiresAt.Format(time.DateOnly), c.ID)
	}
	if failed > 0 {
		return api.Errorf(403, 6, "tests_failed", api.RetryNo, "agent %s failed %d of %d tests", c.ID, failed, len(r.Report.Tests)).WithHint("run `quorate help certification` for each test's requirements and a script that passes")
	}
	return nil
}

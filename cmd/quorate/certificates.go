package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

type agentCertificateCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	Out      string `short:"o" placeholder:"FILE" help:"Write the certificate's proof to FILE and the cluster's keys to FILE.keys. Check it offline with quorate ledger verify FILE."`
	Withdraw string `placeholder:"REASON" help:"Revoke the certificate for this reason."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run shows an agent's certificate. It fails if the agent has no valid certificate.
func (c *agentCertificateCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Withdraw != "" {
		if err := cl.WithdrawCertificate(ctx, c.ID, c.Withdraw); err != nil {
			return err
		}
		return say(con.err, "revoked the certificate of agent %s\n", c.ID)
	}
	x, err := cl.Certificate(ctx, c.ID)
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, x)
	} else {
		err = printCertificate(con, &x)
	}
	if err != nil {
		return err
	}
	if !x.Valid {
		return api.Errorf(403, 6, "not_certified", api.RetryNo, "the certificate of agent %s is no longer valid: %s", c.ID, x.Why).WithHint("quorate agent test %s", c.ID)
	}
	if c.Out == "" {
		return nil
	}
	return c.write(ctx, con, cl, x.Record)
}

func printCertificate(con console, x *api.Certificate) error {
	return say(con.out, "agent     %s\ntier      %s\nfrom      %s\nuntil     %s\nmodel     %s\nkey       %s\npassed    %s\nreport    sha256:%s\nrecord    %s of cluster %s\n",
		x.AgentID, x.Tier, x.IssuedAt.Format(time.RFC3339), x.ExpiresAt.Format(time.RFC3339), dash(x.Model), dash(x.PublicKey), strings.Join(x.Passed, ", "), x.Evidence, x.Record, x.ClusterID)
}

// write saves the proof of an audit record and the keys needed to verify it.
func (c *agentCertificateCmd) write(ctx context.Context, con console, cl *client.Client, record string) error {
	shard, seq, _ := strings.Cut(record, "/")
	b, err := cl.AuditText(ctx, "proof?shard="+shard+"&seq="+seq)
	if err != nil {
		return err
	}
	keys, err := cl.AuditText(ctx, "keys")
	if err != nil {
		return err
	}
	for name, text := range map[string][]byte{c.Out: b, c.Out + ".keys": keys} {
		if err := os.WriteFile(name, text, 0o644); err != nil {
			return fileError(err)
		}
	}
	return say(con.err, "wrote the proof to %s and the cluster's keys to %s.keys; check it with `quorate ledger verify %s`\n", c.Out, c.Out, c.Out)
}

// certificate prints a certificate that passed verification. It returns an error if the certificate has expired.
func (c *ledgerVerifyCmd) certificate(con console, x *proof.Certificate, by *proof.Signed) error {
	until, seen := time.UnixMilli(x.EndMillis).UTC(), time.UnixMilli(by.TimeMillis).UTC()
	if !time.Now().Before(until) {
		return api.Errorf(403, 6, "not_certified", api.RetryNo, "the certificate of agent %s expired at %s", x.Agent, until.Format(time.RFC3339)).WithHint("quorate agent test %s", x.Agent)
	}
	if c.JSON {
		return printJSON(con.out, map[string]any{"ok": true, "agent_id": x.Agent, "tier": x.Tier, "model": x.Model, "passed": x.Passed, "expires_at": until,
			"evidence": hex.EncodeToString(x.Evidence[:]), "cluster_id": hex.EncodeToString(by.Cluster[:]), "signed_at": seen, "signed_by": by.By})
	}
	return say(con.out, "agent %s is %s until %s: cluster %x signed it at %s (signers: %s)\nto check whether it was revoked since, run `quorate agent certificate %s`\n",
		x.Agent, x.Tier, until.Format(time.RFC3339), by.Cluster, seen.Format(time.RFC3339), strings.Join(by.By, ", "), x.Agent)
}

// noCertificate returns the error for a certificate that fails verification. A certificate from
// another cluster gets its own error code, since it may be valid there.
func noCertificate(err error, cluster string) error {
	if !errors.Is(err, proof.ErrForeign) {
		return verificationError(err)
	}
	return api.Errorf(422, 6, "certificate_foreign", api.RetryNo, "the certificate was issued by cluster %s, and none of your trusted keys belongs to that cluster", cluster).
		WithHint("use the issuing cluster's keys; if that cluster no longer exists, run `quorate agent test` on the agent's current cluster")
}

type agentDemandCmd struct {
	apiFlags `embed:""`
	Fleet    string   `default:"*" help:"Fleet to show or change; * is the default for all fleets."`
	For      []string `placeholder:"ACTION:TARGET=TIER" help:"Certificate tier required for a capability: blueprint, ready or certified. * is a wildcard. Replaces the fleet's previous requirements."`
	Remove   bool     `help:"Remove the fleet's requirements, so that the default applies."`
	JSON     bool     `name:"json" help:"Print JSON."`
}

// Run shows or sets a fleet's certificate requirements.
func (c *agentDemandCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	in := api.FleetCertification{FleetID: c.Fleet}
	for _, s := range c.For {
		what, tier, ok := strings.Cut(s, "=")
		if !ok {
			return usageError{fmt.Errorf("%q is not ACTION:TARGET=TIER, such as deploy:*=certified", s)}
		}
		in.Demands = append(in.Demands, api.TierDemand{Capability: what, Tier: tier})
	}
	var v api.FleetCertification
	switch {
	case c.Remove:
		if err = cl.RemoveFleetCertification(ctx, c.Fleet); err == nil {
			v, err = cl.FleetCertification(ctx, c.Fleet)
		}
	case len(c.For) > 0:
		v, err = cl.SetFleetCertification(ctx, in)
	default:
		v, err = cl.FleetCertification(ctx, c.Fleet)
	}
	switch {
	case err != nil || c.JSON:
		return asJSON(con, v, err)
	case len(v.Demands) == 0 && v.OnlyAgent == "":
		return say(con.out, "fleet %s: no certificate is needed\n", c.Fleet)
	case v.OnlyAgent != "":
		say(con.out, "fleet %s: only agent %s receives its tasks\n", c.Fleet, v.OnlyAgent)
	}
	for _, d := range v.Demands {
		say(con.out, "fleet %s: %s requires certificate tier %s\n", c.Fleet, d.Capability, d.Tier)
	}
	return nil
}

type agentTestCmd struct {
	apiFlags `embed:""`
	ID       string        `arg:"" help:"Agent ID. The agent must be running."`
	Can      string        `placeholder:"ACTION:TARGET" help:"Capability to test. Default: the agent's first capability."`
	Limit    time.Duration `default:"12s" help:"Time limit for one test, in addition to the time that the test asks the agent to work."`
	Skip     []string      `placeholder:"TEST" help:"Tests to skip, such as those for a role that the agent does not have. The certificate omits them."`
	Out      string        `short:"o" placeholder:"FILE" help:"Save the report to this file. Its SHA-256 is recorded in the certificate and the audit log."`
	JSON     bool          `name:"json" help:"Print the report as JSON."`
}

func (*agentTestCmd) Help() string {
	return `The agent receives test tasks in a temporary fleet of its own. Each task describes the expected behavior in plain text. The tests interrupt the agent's connection but never stop a node. Run "quorate help certification" for the list of tests and a script that passes them.

Exit codes: 0 the agent is certified, 1 a test failed, 2 usage error.`
}

// suiteTimeout is the timeout for the whole test suite.
const suiteTimeout = 115 * time.Second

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

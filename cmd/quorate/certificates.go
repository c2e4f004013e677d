package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentCertificateCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	Out      string `short:"o" placeholder:"FILE" help:"Write the certificate's proof to FILE and the cluster's keys to FILE.keys. Check it offline with quorate ledger verify FILE."`
	Withdraw string `placeholder:"REASON" help:"Revoke the certificate for this reason."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (*agentCertificateCmd) Help() string {
	return `The proof covers an audit record and is signed by a majority of the nodes. It names the version, the eval sets and the scores, and contains the SHA-256 digest of the test report, which "quorate agent test ID --out FILE" saves. A verifier must get the public keys from the cluster's operators, not from the agent. A certificate from another cluster, or from a deleted one, is rejected with certificate_foreign.

The certificates of an agent's last 8 tested versions are kept. Each applies again when the agent returns to its version.

GET /v1/certification lists certificates. GET /v1/certification/verify/ID, also under /wwa, returns tier, issued, expires and valid; "certified" is true only for a valid certificate of that tier.

A revocation needs a share of correct answers, for one certified capability or action, that is 15 points below the test's --min-score, or below 50 %. Chance must also be ruled out: the log-likelihood ratio against that score must reach 9 for all answers, or 18 for the latest. At 0.9, that takes four wrong answers from a new version, or eight in a row after a good record. Live work in all fleets counts, and "quorate eval" on the certificate's own sets. Passing a test restarts the count of wrong answers for the tested action. A revocation writes an audit record and a warning in the log.`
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
		remedy := "quorate agent test " + c.ID
		if len(x.Evals) > 0 {
			remedy += " --cases FILE"
		}
		return api.Errorf(403, 6, "not_certified", api.RetryNo, "the certificate of agent %s is no longer valid: %s", c.ID, x.Why).WithHint("%s", remedy)
	}
	if c.Out == "" {
		return nil
	}
	return c.write(ctx, con, cl, x.Record)
}

func printCertificate(con console, x *api.Certificate) error {
	tier := x.Tier
	if len(x.Evals) > 0 && x.SuiteTier != x.Tier {
		tier += " for the capabilities below; tier for all others: " + cmp.Or(x.SuiteTier, "none")
	}
	say(con.out, "agent     %s\ntier      %s\nversion   %s\n", x.AgentID, tier, cmp.Or(x.Version, "any"))
	if x.Deployment != "" {
		say(con.out, "shared by %s\n", x.Deployment)
	}
	if x.Suspended != "" {
		say(con.out, "suspended until trial tasks succeed: %s\n", x.Suspended)
	}
	for _, e := range x.Evals {
		say(con.out, "eval      %s: %d of %d on set %s\n", e.Capability, e.Correct, e.Cases, e.EvalSet)
	}
	return say(con.out, "from      %s\nuntil     %s\nmodel     %s\nkey       %s\npassed    %s\nreport    sha256:%s\nrecord    %s of cluster %s\n",
		x.IssuedAt.Format(time.RFC3339), x.ExpiresAt.Format(time.RFC3339), dash(x.Model), dash(x.PublicKey), strings.Join(x.Passed, ", "), x.Evidence, x.Record, x.ClusterID)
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
		return api.Errorf(403, 6, "not_certified", api.RetryNo, "the certificate of agent %s expired at %s", x.Agent, until.Format(time.RFC3339)).WithHint("quorate agent test %s, with --cases FILE if it was tested on your cases", x.Agent)
	}
	if c.JSON {
		return printJSON(con.out, map[string]any{"ok": true, "agent_id": x.Agent, "tier": x.Tier, "model": x.Model, "passed": x.Passed, "expires_at": until,
			"evidence": hex.EncodeToString(x.Evidence[:]), "cluster_id": hex.EncodeToString(by.Cluster[:]), "signed_at": seen, "signed_by": by.By,
			"agent_version": x.Version, "evals": x.Evals})
	}
	say(con.out, "agent %s is %s until %s: cluster %x signed it at %s (signers: %s)\n",
		x.Agent, x.Tier, until.Format(time.RFC3339), by.Cluster, seen.Format(time.RFC3339), strings.Join(by.By, ", "))
	if x.Version != "" {
		say(con.out, "it applies to version %s\n", x.Version)
	}
	for _, e := range x.Evals {
		say(con.out, "%s: %d of %d on eval set %s\n", e.Capability, e.Correct, e.Cases, e.Set)
	}
	return say(con.out, "to check whether it was revoked since, run `quorate agent certificate %s`\n", x.Agent)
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

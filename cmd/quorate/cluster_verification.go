package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type verificationCmd struct {
	apiFlags `embed:""`
	End      bool `env:"-" help:"End the period. This needs a cluster administrator, and cannot be undone."`
	JSON     bool `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*verificationCmd) Help() string {
	return `For 7 days after a restore or another loss of history, every new effect that has a verifier is verified before its first run.

End the period only when no client will submit lost work again, and every such effect has had its answer. New effects then run without a verification, including those that are waiting for one, so a lost effect would be repeated. --end also releases the effects that still wait after the period has expired.

Effects that were in the backup, or that a restored task causes, stay in doubt. A later loss starts a new period.

"quorate ledger log --verb verification_end" lists the released effects.`
}

// Run prints the state of the period, after ending it if requested.
func (c *verificationCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	request := cl.VerificationPeriod
	if c.End {
		request = cl.EndVerificationPeriod
	}
	p, err := request(ctx)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	expiry := p.ExpiresAt.Format(time.RFC3339)
	switch p.State {
	case api.VerificationActive:
		return say(con.out, "new effects that have a verifier are verified before their first run until %s\n", expiry)
	case api.VerificationExpired:
		return say(con.out, "the verification period expired at %s; --end releases the new effects that still wait\n", expiry)
	case api.VerificationEnded:
		return say(con.out, "the verification period was ended; effects of restored tasks stay in doubt: quorate task list --state unknown\n")
	}
	return say(con.out, "the cluster has no verification period\n")
}

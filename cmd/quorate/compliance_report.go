package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

type reportCmd struct {
	apiFlags   `embed:""`
	Regulation string `help:"Regulation to report on, such as gdpr, soc2 or \"GDPR Art. 17\". Default: all actions checked by rules."`
	Period     string `placeholder:"2026-11" help:"Year, month or day to report on. Default: the current month."`
	Fleet      string `help:"Filter by fleet."`
	Export     string `placeholder:"FILE" help:"Read a file from quorate ledger export --out instead of contacting a cluster."`
	Proofs     int    `default:"1000" help:"Maximum number of actions to include proofs for, at about 5 kB each."`
}

// Run writes the HTML report to standard output.
func (c *reportCmd) Run(ctx context.Context, con console) error {
	if isTerminal(con.out) {
		return usageError{errors.New("the report is HTML; redirect it to a file, such as > report.html")}
	}
	r := node.ComplianceReport{Regulation: c.Regulation, Fleet: c.Fleet, Proofs: max(c.Proofs, 0)}
	var err error
	if r.From, r.To, err = period(c.Period, time.Now().UTC()); err != nil {
		return usageError{err}
	}
	in, done, err := c.source(ctx, &r)
	if err != nil {
		return err
	}
	defer done()
	sum, err := node.WriteComplianceReport(con.out, in, r)
	if err != nil {
		return api.Errorf(422, 7, "not_verified", api.RetryNo, "%v", err).WithHint("check that the export, checkpoint and keys belong together; if they do, the file differs from what the cluster signed")
	}
	say(con.err, "%d actions in scope, %d rejected, %d decided by people, %d with gaps; %d records read\n", sum.Actions, sum.Refused, sum.Approved, sum.Lacks, sum.Records)
	return nil
}

// source opens an export from a file or the cluster, and stores its checkpoint and keys in r. The
// caller must call done.
func (c *reportCmd) source(ctx context.Context, r *node.ComplianceReport) (in io.Reader, done func(), err error) {
	if c.Export != "" {
		signed, err := readLimited(c.Export+".checkpoint", proof.MaxCheckpointBytes)
		if err != nil {
			return nil, nil, err
		}
		keys, err := readLimited(c.Export+".keys", maxKeysBytes)
		if err != nil {
			return nil, nil, err
		}
		r.Checkpoint, r.Keys = signed, string(keys)
		return openExport(c.Export)
	}
	cl, err := c.client()
	if err != nil {
		return nil, nil, err
	}
	packs, err := cl.Packs(ctx)
	for i := 0; err == nil && i < len(packs.Packs); i++ {
		packs.Packs[i], err = cl.Pack(ctx, packs.Packs[i].Name)
	}
	if err != nil {
		return nil, nil, err
	}
	export, signed, keys, err := wholeExport(ctx, cl)
	r.Packs, r.Checkpoint, r.Keys = packs.Packs, signed, string(keys)
	return export, func() { export.Close(); cl.Close() }, err
}

// period parses a year, month or day into a time range.
func period(s string, now time.Time) (from, to time.Time, err error) {
	if s == "" {
		s = now.Format("2006-01")
	}
	for i, form := range []string{"2006", "2006-01", "2006-01-02"} {
		if from, err = time.Parse(form, s); err == nil {
			return from, from.AddDate([]int{1, 0, 0}[i], []int{0, 1, 0}[i], []int{0, 0, 1}[i]), nil
		}
	}
	return from, to, fmt.Errorf("period %q: want 2026, 2026-11 or 2026-11-30", s)
}

// offlinePage verifies a compliance report.
func (c *ledgerVerifyCmd) offlinePage(con console, in io.Reader, keys []string) error {
	v, err := node.VerifyComplianceReport(in, keys, c.Signatures)
	if err != nil {
		return verificationError(err)
	}
	if c.JSON {
		return printJSON(con.out, map[string]any{"ok": true, "actions": v.Actions, "without_proofs": v.Bare, "records": v.Records, "signed_by": v.By})
	}
	say(con.out, "%d actions match their %d records, which are in the audit log; checkpoint signed by %s\n", v.Actions, v.Records, strings.Join(v.By, ", "))
	if v.Bare > 0 {
		say(con.out, "%d more actions have no proofs\n", v.Bare)
	}
	return nil
}

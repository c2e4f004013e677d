package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type reportCmd struct {
	apiFlags   `embed:""`
	Regulation string `help:"Regulation, article or pack to report on, such as \"SOC 2\" or \"GDPR Art. 17\". Default: all actions checked by rules."`
	Period     string `placeholder:"YYYY[-MM[-DD]]" help:"Year, month or day to report on. Default: the current month."`
	Fleet      string `help:"Filter by fleet."`
	Export     string `placeholder:"FILE" help:"Read a file from quorate ledger export --out instead of contacting a cluster. The report is then verified against that file."`
	Proofs     int    `default:"1000" help:"Maximum number of actions to include proofs for, at about 5 kB each."`
	JSON       bool   `name:"json" help:"Write JSON instead of HTML."`
}

func (*reportCmd) Help() string {
	return `--regulation takes a regulation, an article or a pack. Case and punctuation do not matter, and the common names are known: "SOC 2 Type II", CC8.1, "EU AI Act", "Article 17 GDPR", gdpr-basics. An article includes its paragraphs, and selects the actions that passed its rules as well as those that violated them. A regulation or a fleet that matches nothing is an error, which lists the known names.

A node generates one report at a time, from its whole audit log. A fleet's token gets a report of that fleet.

The ticket is the value of a field that a triggered rule reads, and whose name is change_ref, change_id, change_ticket, ticket, ticket_id, ticket_ref, request_id, request_ref, case_ref, safety_case_ref or dpia_ref. A ticket that overlaps another value of the task, such as the ID of a person, is shown as "withheld".

The same applies to each compliance.*_ref in the context or input of a task that triggers a rule. If a task lacks evidence that a rule requires, its row names the evidence, and the report has a caveat.`
}

// Run writes the report to standard output.
func (c *reportCmd) Run(ctx context.Context, con console) error {
	if isTerminal(con.out) && !c.JSON {
		return usageError{errors.New("the report is HTML; redirect it to a file, such as > report.html")}
	}
	r := node.ComplianceReport{Regulation: c.Regulation, Fleet: c.Fleet, Proofs: max(c.Proofs, 0), Export: c.Export}
	if c.JSON {
		r.Format = "json"
	}
	var err error
	if r.From, r.To, err = node.CompliancePeriod(c.Period, time.Now()); err != nil {
		return usageError{err}
	}
	if c.Export != "" {
		export, err := openReportExport(c.Export)
		if err != nil {
			return err
		}
		return writeUnsigned(con, export, r)
	}
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	signed, err := cl.ComplianceReport(ctx, api.ReportRequest{Regulation: c.Regulation, Period: c.Period, FleetID: c.Fleet, Format: r.Format, Proofs: r.Proofs})
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Status == 404 && e.Code != "report_scope_unknown" || e.Status == 405) {
		return reportOfOlderNode(ctx, con, cl, r)
	} else if err != nil {
		return err
	}
	defer signed.Close()
	in := bufio.NewReader(signed)
	start, _ := in.Peek(in.Size()) // a read error occurs again below
	totals := node.ComplianceTotals(start)
	if _, err := io.Copy(con.out, in); err != nil {
		return api.Errorf(502, 7, "export_cut_off", api.RetryLater, "the report is incomplete: %v", err).WithHint("run the command again")
	}
	return say(con.err, "%s\n", totals)
}

// reportOfOlderNode builds a report from the log of a node that cannot generate one.
func reportOfOlderNode(ctx context.Context, con console, cl *client.Client, r node.ComplianceReport) (err error) {
	export := &node.ComplianceExport{}
	if export.Packs, err = packTexts(ctx, cl); err != nil {
		return err
	}
	if export.ReadCloser, export.Checkpoint, _, err = wholeExport(ctx, cl); err != nil {
		return err
	}
	say(con.err, "warning: the node runs an earlier release, so the report is not signed; for one that can be verified, use quorate ledger export --out and --export\n")
	return writeUnsigned(con, export, r)
}

func writeUnsigned(con console, export *node.ComplianceExport, r node.ComplianceReport) error {
	defer export.Close()
	r.Checkpoint, r.Packs = export.Checkpoint, export.Packs
	out := bufio.NewWriter(con.out)
	sum, err := node.WriteComplianceReport(out, export, r)
	if _, ok := errors.AsType[*node.ComplianceScopeError](err); ok {
		return api.Errorf(404, 7, "report_scope_unknown", api.RetryNo, "%v", err).WithHint("use one of the known names, or omit it to report on all")
	} else if err != nil {
		return verificationError(err)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return say(con.err, "%d actions in scope, %d refused, %d decided by people, %d with findings, %d rule changes, %d periods without a pack, %d actions in those periods\n",
		sum.Actions, sum.Refused, sum.Approved, sum.Lacks, sum.Changes, sum.Gaps, sum.Unchecked)
}

// packsSuffix ends the name of the file that holds the rule packs beside an export. The log has only their digests.
const packsSuffix = ".packs"

// maxPacksBytes fits the largest packs that a cluster can hold, with JSON's escapes.
const maxPacksBytes = 128 << 20

// savePacks writes the rule packs beside an export, if there are any.
func savePacks(ctx context.Context, cl *client.Client, export string) error {
	packs, err := packTexts(ctx, cl)
	if err != nil || len(packs) == 0 {
		return err
	}
	for i := range packs {
		packs[i].Rules = nil
	}
	b, err := json.Marshal(api.PackPage{Packs: packs})
	if err == nil {
		err = os.WriteFile(export+packsSuffix, b, 0o644)
	}
	if err != nil {
		return fileError(err)
	}
	return nil
}

// openReportExport opens an export, and reads its checkpoint and its packs.
func openReportExport(path string) (*node.ComplianceExport, error) {
	signed, err := readLimited(path+".checkpoint", proof.MaxCheckpointBytes)
	if err != nil {
		return nil, err
	}
	var page api.PackPage
	if isFile(path + packsSuffix) {
		b, err := readLimited(path+packsSuffix, maxPacksBytes)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(b, &page); err != nil {
			return nil, fileError(fmt.Errorf("%s%s: %w", path, packsSuffix, err))
		}
	}
	in, done, err := openExport(path)
	if err != nil {
		return nil, err
	}
	return &node.ComplianceExport{ReadCloser: closing{textfile.NewReader(in), done}, Name: path, Packs: page.Packs,
		Checkpoint: bytes.ReplaceAll(signed, []byte("\r\n"), []byte("\n"))}, nil
}

type closing struct {
	io.Reader
	done func()
}

func (c closing) Close() error { c.done(); return nil }

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// isReport reports whether a file that begins with start is a compliance report, or what an edit has left of one.
func (c *ledgerVerifyCmd) isReport(start []byte) bool {
	if node.IsComplianceReport(start) || c.Export != "" || c.RowsOnly {
		return true
	}
	start = bytes.TrimSpace(start)
	isMarkup := bytes.HasPrefix(start, []byte("<")) || bytes.HasPrefix(start, []byte("{")) && !bytes.Contains(start, []byte(`"format"`))
	return isMarkup && c.Checkpoint == "" && !isFile(c.File+".checkpoint")
}

// findExport opens the export of an unsigned report: the one in --export, or else the one that the report names.
func (c *ledgerVerifyCmd) findExport(named string) (*node.ComplianceExport, error) {
	if c.Export != "" {
		return openReportExport(c.Export)
	}
	if named == "" {
		return nil, node.ErrReportUnsigned
	}
	for _, path := range []string{filepath.Join(filepath.Dir(c.File), filepath.Base(named)), named} {
		if isFile(path) && isFile(path+".checkpoint") {
			return openReportExport(path)
		}
	}
	return nil, api.Errorf(422, 7, "not_verified", api.RetryNo, "the report is not signed, and the export %.200q that it was built from is missing", named).
		WithHint("name the export with --export, or generate a signed report without --export")
}

// offlinePage verifies a compliance report.
func (c *ledgerVerifyCmd) offlinePage(con console, in io.Reader, keys []string) error {
	v, err := node.VerifyWholeComplianceReport(in, node.ComplianceVerifyOptions{Keys: keys, Need: c.Signatures, Fleet: c.Fleet, RowsOnly: c.RowsOnly, Export: c.findExport})
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	} else if err != nil {
		hint := "check that the keys are those of the report's cluster; if they are, do not trust the report"
		if errors.Is(err, node.ErrReportUnsigned) {
			hint = "generate the report again; --rows-only checks the rows that it has, but not that they are all, nor its totals"
		}
		return api.Errorf(422, 7, "not_verified", api.RetryNo, "%v", err).WithHint("%s", hint)
	}
	cluster, by := fmt.Sprintf("%x", v.Cluster), strings.Join(v.By, ", ")
	switch {
	case c.JSON:
		return printJSON(con.out, map[string]any{"ok": true, "whole": v.Whole, "cluster_id": cluster, "signed_by": v.By, "record": v.Record, "export": v.Export,
			"actions": v.Actions, "without_proofs": v.Bare, "records": v.Records})
	case v.Record != "":
		say(con.out, "the whole report is unchanged since cluster %s generated it at %s (record %s); signed by %s\n", cluster, v.At.Format(time.RFC3339), v.Record, by)
	case v.Whole:
		say(con.out, "the whole report is what the export %s of cluster %s yields; checkpoint signed by %s\n", v.Export, cluster, by)
	default:
		say(con.out, "ONLY ROWS WERE CHECKED: the report is not signed, so rows may be missing or added, and its totals, period and other text are not proved\n")
		say(con.out, "%d rows have no proofs; checkpoint signed by %s\n", v.Bare, by)
	}
	if v.Actions == 0 {
		return nil
	}
	return say(con.out, "%d actions match their %d records, which are in the audit log\n", v.Actions, v.Records)
}

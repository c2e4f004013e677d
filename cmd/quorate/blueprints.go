package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/hostcheck"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type blueprintCmd struct {
	Init   blueprintInitCmd   `cmd:"" help:"Draft a blueprint from this host and its model server."`
	Match  blueprintMatchCmd  `cmd:"" help:"Show which verified blueprints fit this host."`
	List   blueprintListCmd   `cmd:"" help:"List verified blueprints with their measured success rates."`
	Get    blueprintGetCmd    `cmd:"" help:"Show a blueprint and its recorded verifications."`
	Submit blueprintSubmitCmd `cmd:"" help:"Submit a blueprint."`
	Verify blueprintVerifyCmd `cmd:"" help:"Run a blueprint's checks on a host, or mark it as tested."`
	Agent  blueprintAgentCmd  `cmd:"" help:"Allow a blueprint's checks to run on this host."`
	Remove blueprintRemoveCmd `cmd:"" help:"Delete blueprints."`
}

func (*blueprintCmd) Help() string {
	return `Agents receive a qualified action, such as deploy@small:web, unchanged. A capability's max_concurrent limit counts qualified tasks separately.

Whatever restricts or filters "deploy" covers it: rule and manifest triggers, reports, replays, gates, certificate requirements, and the "action" filter of task lists, the console's bulk actions, the audit log and webhooks. Permissions do not: --auto-approve and a manifest's auto_approve need deploy@small:*.

  - A setting that names deploy@small applies to neither "deploy" nor deploy@large.
  - A rule's validation of "action" or "verb" must hold for both the plain and the qualified form. If it names the qualified form, as in task.action == "deploy@small", it is checked against that form only.
  - In an embedded node, policy.Func is called for both forms, and the stricter decision applies.
  - Qualifiers do not affect autonomy, credentials or budgets.`
}

type blueprintMatchCmd struct {
	clusterView `embed:""`
	RAM         float64 `placeholder:"GB" help:"Memory in GB. Default: detected on this host."`
	GPU         string  `help:"GPU vendor, such as nvidia. Default: detected on this host."`
	Disk        float64 `placeholder:"GB" help:"Free disk space in GB. Default: detected for the current directory."`
	OS          string  `help:"Operating system, such as linux. Default: detected on this host."`
}

func (*blueprintMatchCmd) Help() string {
	return `A fit is optimal with the recommended memory, compatible with the minimum, and minimal if the host's GPU is not one of the blueprint's. Below a minimum, it is insufficient_ram or insufficient_disk.`
}

func (c *blueprintMatchCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	host := hostcheck.Detect()
	s := api.BlueprintSystem{OS: cmp.Or(c.OS, host.OS), RAM: cmp.Or(c.RAM, host.RAM), GPU: cmp.Or(c.GPU, host.GPU), Disk: cmp.Or(c.Disk, host.Disk)}
	v, err := cl.MatchBlueprints(ctx, s)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	say(con.out, "%s, %.0f GB of memory, GPU %s, %.0f GB of disk free\n", s.OS, s.RAM, cmp.Or(s.GPU, "none"), s.Disk)
	fits := slices.Concat(v.Matches, v.Insufficient)
	if err := printList(con.out, "ID MODEL HARNESS FIT NEEDS", fits, func(b api.BlueprintFit) []string {
		needs := "-" // the blueprint states no minimum
		if b.MinRAM > 0 {
			needs = fmt.Sprintf("%g GB", b.MinRAM)
		}
		return []string{b.ID, b.Model, dash(b.Harness), strings.ReplaceAll(b.Fit, "_", " "), needs}
	}); err != nil {
		return err
	}
	if len(fits) == 0 {
		return say(con.err, "no verified blueprint matches %s; see `quorate blueprint list`\n", s.OS)
	}
	for what, list := range map[string][]api.BlueprintSize{"could run a larger": v.Suggestions.Upgrades, "would run a smaller": v.Suggestions.Downgrades} {
		for _, x := range list {
			say(con.out, "this host %s model of %s: %gB\n", what, cmp.Or(x.Family, x.ID), x.SizeB)
		}
	}
	return nil
}

type blueprintListCmd struct {
	clusterView `embed:""`
	All         bool `help:"Include unverified blueprints."`
}

func (*blueprintListCmd) Help() string {
	return `The list shows the evidence of the current versions of a blueprint's agents next to the submitter's claims.

/v1/blueprints, also under /wwa, follows the Works With Agents specification. Responses have no ETag; their "version" field changes whenever the list changes.`
}

func (c *blueprintListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Blueprints(ctx, c.All)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if err := printBlueprints(con, v.Blueprints); err != nil || len(v.Blueprints) > 0 {
		return err
	}
	return say(con.err, "no verified blueprints; draft one with `quorate blueprint init`, or see `quorate help blueprints`\n")
}

func printBlueprints(con console, list []api.Blueprint) error {
	return printList(con.out, "ID MODEL HARNESS VERIFIED CLAIM MEASURED", list, func(b api.Blueprint) []string {
		verified, speed := "no", ""
		var measured []string
		if b.Verified {
			verified = b.VerifiedDate
		}
		if i := slices.IndexFunc(b.Runs, func(r api.BlueprintRun) bool { return r.Passed }); i >= 0 {
			verified += " on " + b.Runs[i].AgentID
			if rate := b.Runs[i].TokensPerSec; rate > 0 {
				measured = append(measured, fmt.Sprintf("%g tokens/s", rate))
			}
		}
		if m := b.Measured; m != nil {
			measured = append(measured, fmt.Sprintf("%.0f%% of %d by %d agents", 100*m.Success, m.Completed+m.Failed, m.Agents))
		}
		if b.TokensPerSec > 0 {
			speed = fmt.Sprintf("%g tokens/s", b.TokensPerSec)
		}
		return []string{b.ID, b.Model, dash(b.Harness), verified, dash(speed), dash(strings.Join(measured, ", "))}
	})
}

type blueprintSubmitCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" help:"Markdown file with YAML front matter, or - for standard input."`
}

func (*blueprintSubmitCmd) Help() string {
	return `Anyone who can submit tasks can submit a blueprint; only an administrator can verify it. One submitted with a fleet's token is visible only to that fleet, whose administrator can verify and remove it. To replace a verified blueprint, remove it first.

The file may be UTF-8 or UTF-16, with any line endings. Unknown fields are ignored, except within a check. A list or mapping under a misspelling of "checks", such as "check", is rejected. tokens_per_sec may be text, such as "~20 on a laptop".

A check has these fields:

  - name, run: Required. The command must exit with 0. A blueprint has at most 16 checks.
  - expect: Text that the last 1 MiB of the standard output must contain.
  - "metric: tokens_per_sec": The last line of the output is the measured throughput. "blueprint list" shows it next to the claim.
  - timeout_seconds: Default 60, at most 3600.`
}

func (c *blueprintSubmitCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	b, err := readText(con.in, c.File)
	if err != nil {
		return usageError{err}
	}
	v, err := cl.SubmitBlueprint(ctx, string(b))
	if err != nil {
		return err
	}
	return say(con.out, "%s\n", v.ID)
}

type blueprintRemoveCmd struct {
	apiFlags `embed:""`
	ID       []string `arg:"" help:"Blueprint IDs."`
}

func (*blueprintRemoveCmd) Help() string {
	return `Certificates for a removed blueprint no longer meet a blueprint requirement. Those of the tier blueprint are revoked.`
}

func (c *blueprintRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.ID, "removed %s\n", cl.RemoveBlueprint)
}

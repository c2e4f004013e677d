package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/connect"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/configfile"
)

type applyCmd struct {
	callerFlags `embed:""`
	File        []string `short:"f" required:"" sep:"none" env:"-" placeholder:"FILE|DIR|-" help:"YAML or JSON file, directory, or - for standard input. May be repeated."`
	DryRun      bool     `help:"Validate the files and print the differences without changing anything."`
	ExitCode    bool     `env:"-" help:"Exit with 1 if anything differs. With --dry-run, this detects drift."`
	Prune       bool     `env:"-" help:"Also delete the stored objects of every kind that the files omit and that admins of your level wrote. Try it with --dry-run first."`
	Fleet       string   `env:"-" help:"Change and prune only this fleet's objects, and use it as the default fleet_id."`
	JSON        bool     `name:"json" help:"Print each object's action, status and changed fields as JSON."`
}

func (*applyCmd) Help() string {
	return `A file must state "closed" for a closed fleet, and fleet_id for a credential or webhook that has one. A retention needs its period, and keys_ms defaults to tasks_ms.

With --prune:

  - An empty or missing file, or a directory without files, is an error.
  - A closed fleet's record is never pruned, because deleting it would open the fleet. Its other objects are pruned. Delete the record with "quorate fleet remove".
  - Objects in use, such as bound packs, and those that you may not delete are kept and reported.
  - fleet_settings, growth and replication are never reset.

The exit code is 0 on success, whether or not anything differs; 1 if the cluster rejects an object, a write fails or, with --exit-code, anything differs; and 2 if a file or a reference cannot be read.

In a directory tree, "apply" reads every *.yaml, *.yml and *.json file, except hidden ones and those that an object refers to. Files may be UTF-8 or UTF-16. A YAML document is limited to 256 KiB, a file to 32 MiB and one run to 16,384 objects.

The fields are those of the HTTP API. Status fields, such as put_at, are ignored. Unknown kinds and fields, fields without a value and duplicate objects are errors.

References work for any text field, such as text_file and ca_file, and for a JSON schema in schema_file.`
}

func (c *applyCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	objects, err := configfile.Load(c.File, con.in)
	if err != nil {
		return usageError{err}
	}
	result, err := cl.Apply(ctx, api.ApplyRequest{Objects: objects, DryRun: c.DryRun, Prune: c.Prune, FleetID: c.Fleet})
	if err != nil && result.Error == nil {
		if !c.DryRun && !c.JSON && (errors.Is(err, client.ErrNoAnswer) || problem(err).Retry != api.RetryNo) {
			say(con.err, "some changes may have been applied; --dry-run lists the remaining ones, and applying again makes them\n")
		}
		return err
	}
	if err == nil && c.ExitCode && slices.ContainsFunc(result.Changes, func(x api.ConfigChange) bool { return x.Status != "" }) {
		err = errors.New("the cluster's configuration differs from the files")
	}
	if !c.DryRun {
		connect.RefreshRules(ctx)
	}
	if c.JSON {
		return errors.Join(err, printJSON(con.out, result))
	}
	c.print(con.out, result)
	for _, x := range result.Changes {
		if x.Warning != "" {
			say(con.err, "warning: %s: %s %s: %s\n", x.Source, x.Kind, x.Name, x.Warning)
		}
	}
	return err
}

// changeStyles holds the mark, the color and the past tense of each action that is printed.
var changeStyles = map[string]struct {
	mark  string
	color int
	done  string
}{
	api.ChangeCreate: {"+", green, "created"},
	api.ChangeUpdate: {"~", yellow, "updated"},
	api.ChangeDelete: {"-", red, "deleted"},
	api.ChangeKeep:   {"!", yellow, "kept"},
}

func (c *applyCmd) print(w io.Writer, result api.ApplyResult) {
	count := map[string]int{}
	for _, x := range result.Changes {
		style, name := changeStyles[x.Action], strings.TrimSpace(x.Kind+" "+x.Name)
		switch {
		case x.Action == api.ChangeUnchanged:
		case x.Action == api.ChangeKeep:
			say(w, "%s: %s\n", paint(w, style.color, style.mark+" "+name+" is not pruned"), x.Reason)
		case c.DryRun:
			say(w, "%s\n", paint(w, style.color, style.mark+" "+name))
			printFields(w, x)
		case x.Status == api.ChangeApplied:
			say(w, "%s %s\n", name, style.done)
		case x.Status == api.ChangeUnknown:
			say(w, "%s may or may not be %s\n", name, style.done)
			continue
		default:
			say(w, "%s NOT %s\n", name, style.done)
			continue
		}
		count[x.Action]++
	}
	format := "%d created, %d updated, %d deleted, %d unchanged\n"
	if c.DryRun {
		format = "dry run: %d to create, %d to update, %d to delete, %d unchanged\n"
	}
	say(w, format, count[api.ChangeCreate], count[api.ChangeUpdate], count[api.ChangeDelete], count[api.ChangeUnchanged])
	if result.Error != nil {
		say(w, "incomplete: apply again to make the remaining changes\n")
	}
}

// maxValueLines is the length from which a diff abbreviates a value of a created or deleted object.
const maxValueLines = 20

// printFields prints the differences in an object's fields.
func printFields(w io.Writer, x api.ConfigChange) {
	for _, f := range x.Fields {
		if f.Secret {
			say(w, "    %s\n", paint(w, green, "+ "+f.Field+": (hidden)"))
		}
		for _, side := range []struct {
			action string
			value  json.RawMessage
		}{{api.ChangeDelete, f.Old}, {api.ChangeCreate, f.New}} {
			if side.value == nil {
				continue
			}
			style := changeStyles[side.action]
			lines := strings.Split(strings.TrimSuffix(configfile.FormatField(f.Field, side.value), "\n"), "\n")
			if len(lines) > maxValueLines && x.Action != api.ChangeUpdate {
				lines = []string{fmt.Sprintf("%s: (%d lines; --json shows them)", f.Field, len(lines)-1)}
			}
			for _, line := range lines {
				say(w, "    %s\n", paint(w, style.color, strings.TrimSpace(style.mark+" "+line)))
			}
		}
	}
}

type exportCmd struct {
	apiFlags `embed:""`
	Fleet    string `help:"Export only this fleet's objects. Default: all that you may manage."`
	JSON     bool   `name:"json" help:"Print a JSON array, which apply also accepts, instead of YAML."`
}

func (*exportCmd) Help() string {
	return `Export and apply need the admin role. A fleet's admin can apply, export and prune only what it could change with other commands.

Secrets are not exported. A new credential or webhook needs one. A stored one keeps its secret unless you give another, so an export applies unchanged to the same cluster. Changing a credential's origin, header or ca needs the secret again, so that it never goes to another host.

The object {kind: prune_scope, fleets: [payments]} limits pruning to some fleets. The export of one fleet starts with it, so that it cannot prune the others.`
}

func (c *exportCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	all, err := cl.ExportConfig(ctx, api.ExportFilter{FleetID: c.Fleet})
	if err != nil || c.JSON {
		return asJSON(con, all.Objects, err)
	}
	_, err = con.out.Write(configfile.Format(all.Objects))
	return err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type retentionCmd struct {
	apiFlags `embed:""`
	Fleet    string         `default:"*" help:"Fleet to change; * is the default for all fleets."`
	Tasks    *time.Duration `placeholder:"72h" help:"How long to keep finished tasks; 0 keeps them forever."`
	Keys     *time.Duration `placeholder:"24h" help:"How long to keep idempotency keys and their tasks; 0 keeps them forever."`
	Records  *time.Duration `placeholder:"2160h" help:"How long to keep audit records before archiving them (see quorate start --archive-dir); 0 never archives them."`
	Archive  bool           `default:"true" negatable:"" help:"With --records, archive expired records. --no-archive deletes them instead."`
	Remove   bool           `help:"Remove the fleet's settings, so that the defaults apply."`
	By       string         `help:"Name to record in the audit log."`
	JSON     bool           `name:"json" help:"Print JSON."`
}

// Run shows or sets retention periods.
func (c *retentionCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Remove && (c.Tasks != nil || c.Keys != nil || c.Records != nil) {
		return usageError{errors.New("--remove cannot be combined with --tasks, --keys or --records")}
	}
	for _, d := range []*time.Duration{c.Tasks, c.Keys, c.Records} {
		if d != nil && *d%time.Millisecond != 0 {
			return usageError{fmt.Errorf("%v is not a whole number of milliseconds", *d)}
		}
	}
	if c.Remove {
		if err := errors.Join(cl.RemoveRetention(ctx, c.Fleet), cl.RemoveRecordRetention(ctx, c.Fleet)); err != nil {
			return err
		}
	}
	if c.Records != nil {
		if _, err := cl.SetRecordRetention(ctx, api.RecordRetention{FleetID: c.Fleet, RecordsMillis: c.Records.Milliseconds(), NoArchive: !c.Archive, By: c.By}); err != nil {
			return err
		}
	}
	p, err := cl.Retentions(ctx)
	if err != nil {
		return err
	}
	if c.Tasks != nil || c.Keys != nil {
		if _, err := cl.SetRetention(ctx, c.changed(&p)); err != nil {
			return err
		}
		if p, err = cl.Retentions(ctx); err != nil {
			return err
		}
	}
	if c.JSON {
		return printJSON(con.out, p)
	}
	var rows [][]string
	for _, r := range p.Retentions {
		rows = append(rows, []string{r.FleetID, formatRetention(r.TasksMillis), formatRetention(r.KeysMillis), dash(r.By), utcTime(*r.SetAt)})
	}
	rows = append(rows, []string{"(default)", formatRetention(p.DefaultMillis), formatRetention(p.DefaultMillis), "-", "-"})
	if p.EffectKeysMillis > 0 {
		rows = append(rows, []string{"(effects)", "-", formatRetention(p.EffectKeysMillis), "-", "-"})
	}
	table(con.out, "FLEET TASKS KEYS BY SET", rows)
	if len(p.Records) == 0 {
		return nil
	}
	say(con.out, "\n")
	return printList(con.out, "FLEET RECORDS THEN BY SET", p.Records, func(r api.RecordRetention) []string {
		then := "archived"
		if r.NoArchive {
			then = "dropped"
		}
		return []string{r.FleetID, formatRetention(r.RecordsMillis), then, dash(r.By), utcTime(*r.SetAt)}
	})
}

// changed returns the fleet's current retention, overridden by the flags that were set.
func (c *retentionCmd) changed(p *api.RetentionPage) api.Retention {
	r := api.Retention{FleetID: c.Fleet, TasksMillis: p.DefaultMillis, KeysMillis: p.DefaultMillis, By: c.By}
	for _, name := range []string{"*", c.Fleet} {
		for _, x := range p.Retentions {
			if x.FleetID == name {
				r.TasksMillis, r.KeysMillis = x.TasksMillis, x.KeysMillis
			}
		}
	}
	if c.Tasks != nil {
		r.TasksMillis = c.Tasks.Milliseconds()
	}
	if c.Keys != nil {
		r.KeysMillis = c.Keys.Milliseconds()
	}
	return r
}

func formatRetention(ms int64) string {
	if ms == 0 {
		return "forever"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

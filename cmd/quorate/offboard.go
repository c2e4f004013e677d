package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type tokenRevokeCmd struct {
	apiFlags `embed:""`
	Token    []string `arg:"" help:"Token IDs or names. A name revokes all tokens with that name."`
	Fleet    string   `env:"-" help:"Only the tokens of this fleet."`
	End      bool     `env:"-" help:"Also delete the tokens, schedules, webhooks and remote agents that the person leaves behind, and readdress open questions. Works after the revocation too."`
	To       string   `env:"-" placeholder:"NAME" help:"Transfer the person's objects and questions to this token name; they keep working. With --end: only the questions, by default to you."`
	DryRun   bool     `env:"-" help:"List what the person would leave behind, and change nothing."`
}

func (*tokenRevokeCmd) Help() string {
	return `To rotate a token, create one with the same name, deploy it, and revoke the old ID. The name keeps its objects.

After a name's last token, the command lists the person's open questions, and the objects that the person last wrote, including tokens and what those wrote. --to transfers them; rotate the transferred tokens if the person may have kept their secrets. Both --to and --end accept the ID of a revoked token. --end keeps credentials and restrictions. "quorate doctor" warns about leftovers, and "quorate task readdress" moves one question.`
}

func (c *tokenRevokeCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.Tokens(ctx)
	if err != nil {
		return err
	}
	var tokens, kept []api.Token
	for _, t := range list.Tokens {
		named := slices.Contains(c.Token, t.ID) || slices.Contains(c.Token, t.Name)
		if named && (c.Fleet == "" || t.FleetID == c.Fleet) {
			tokens = append(tokens, t)
		} else if t.ExpiresAt == nil || t.ExpiresAt.After(time.Now()) {
			kept = append(kept, t)
		}
	}
	people, err := c.people(ctx, cl, tokens, kept)
	if err != nil {
		return err
	}
	if c.To != "" && !c.End && !c.DryRun { // first, so that a wrong successor revokes nothing
		if err := c.transfer(ctx, con, cl, people, kept); err != nil {
			return err
		}
		people = nil
	}
	for _, t := range tokens {
		verb := "would revoke"
		if !c.DryRun {
			if err := cl.RevokeToken(ctx, t.ID); err != nil {
				return err
			}
			verb = "revoked"
		}
		say(con.out, "%s %s of %s\n", verb, t.ID, nameInFleet(t.Name, t.FleetID))
	}
	for _, who := range people {
		if !c.End && hasToken(kept, who.Name, who.FleetID) {
			say(con.err, "%s has another token, and keeps its objects\n", nameInFleet(who.Name, who.FleetID))
			continue
		}
		who.End, who.To = c.End && !c.DryRun, c.To
		switch left, err := cl.Offboard(ctx, who); {
		case err == nil:
			printLeftovers(con, &who, &left)
		case c.End || c.DryRun:
			return err
		default: // the node is older, or the caller has revoked its own token
			say(con.err, "cannot list what %s leaves behind: %s\n", who.Name, problem(err).Detail)
		}
	}
	return nil
}

func hasToken(tokens []api.Token, name, fleet string) bool {
	return slices.ContainsFunc(tokens, func(t api.Token) bool { return t.Name == name && t.FleetID == fleet })
}

// transfer gives the people's objects and questions to c.To. kept has the tokens that stay valid.
func (c *tokenRevokeCmd) transfer(ctx context.Context, con console, cl *client.Client, people []api.OffboardRequest, kept []api.Token) error {
	for _, who := range people {
		if hasToken(kept, who.Name, who.FleetID) {
			return usageError{fmt.Errorf("--to: %s has another token; revoke the name, or omit --to", nameInFleet(who.Name, who.FleetID))}
		}
		if !hasToken(kept, c.To, who.FleetID) && !hasToken(kept, c.To, "") {
			return usageError{fmt.Errorf("--to: %s has no token; nothing was revoked; see quorate token list", nameInFleet(c.To, who.FleetID))}
		}
	}
	for _, who := range people {
		who.Successor = c.To
		left, err := cl.Offboard(ctx, who)
		if err != nil {
			return err
		}
		if left.Successor == "" {
			return errors.New("this node's release cannot transfer objects; nothing was revoked; upgrade it, or omit --to")
		}
		printLeftovers(con, &who, &left)
	}
	return nil
}

// people returns the bearers of the tokens, and the named people who have no token but have left something behind.
func (c *tokenRevokeCmd) people(ctx context.Context, cl *client.Client, tokens, kept []api.Token) (people []api.OffboardRequest, _ error) {
	add := func(name, fleet string) {
		if who := (api.OffboardRequest{Name: name, FleetID: fleet}); !slices.Contains(people, who) {
			people = append(people, who)
		}
	}
	for _, t := range tokens {
		add(t.Name, t.FleetID)
	}
	for _, name := range c.Token {
		if slices.ContainsFunc(tokens, func(t api.Token) bool { return t.ID == name || t.Name == name }) {
			continue
		}
		found := false
		all, _ := cl.Objects(ctx, api.ObjectFilter{FleetID: c.Fleet}) // an older node has none
		for _, x := range all.Objects {
			if x.Owner.Name == name {
				add(name, cmp.Or(c.Fleet, x.Owner.FleetID))
				found = true
			} else if x.Owner.TokenID == name && name != "" && !hasToken(kept, x.Owner.Name, x.Owner.FleetID) {
				add(x.Owner.Name, cmp.Or(c.Fleet, x.Owner.FleetID))
				found = true
			}
		}
		if found {
			continue
		}
		if left, _ := cl.Offboard(ctx, api.OffboardRequest{Name: name, FleetID: c.Fleet}); len(left.Questions)+len(left.Objects) == 0 {
			return nil, usageError{fmt.Errorf("no token has the ID or name %q", name)}
		}
		add(name, c.Fleet)
	}
	return people, nil
}

func nameInFleet(name, fleet string) string {
	if fleet == "" {
		return name
	}
	return strings.TrimSpace(name + " in fleet " + fleet)
}

func printLeftovers(con console, who *api.OffboardRequest, left *api.Leftovers) {
	if len(left.Objects)+len(left.Questions) == 0 {
		return
	}
	if left.Successor != "" {
		say(con.out, "%s takes over from %s:\n", left.Successor, nameInFleet(who.Name, who.FleetID))
	} else {
		say(con.out, "%s leaves behind:\n", nameInFleet(who.Name, who.FleetID))
	}
	printObjects(con, left.Objects)
	for _, q := range left.Questions {
		say(con.out, "  question %s of task %s, now addressed to %s\n", text.Shown(q.Name), q.TaskID, text.Shown(q.To))
	}
	if !who.End && left.Successor == "" {
		for line := range strings.SplitSeq(leftoverAdvice(who, left), "\n") {
			say(con.err, "%s\n", line)
		}
	}
}

// leftoverAdvice prefers a token's ID to its name, which would also revoke a later token, or that of another fleet.
func leftoverAdvice(who *api.OffboardRequest, left *api.Leftovers) string {
	if len(left.Objects) == 0 {
		return "to move a question, run: quorate task readdress TASK QUESTION --to NAME"
	}
	for _, x := range left.Objects {
		if x.Owner.Name == who.Name && x.Owner.FleetID == who.FleetID && x.Owner.TokenID != "" {
			return "they keep working; to transfer them, run: quorate token revoke " + x.Owner.TokenID + " --to NAME\n" +
				"--end instead of --to deletes the tokens, schedules and webhooks, and stops the programs that use them"
		}
	}
	return "they keep working; quorate token revoke --help explains how to transfer or delete them"
}

func printObjects(con console, objects []api.StoredObject) {
	for _, x := range objects {
		line := x.Kind + " " + nameInFleet(strings.TrimSpace(x.Name+" "+x.ID), x.FleetID)
		if x.Deleted {
			line += ": deleted"
		}
		say(con.out, "  %s\n", text.Shown(line))
	}
}

type taskReaddressCmd struct {
	callerFlags `embed:""`
	ID          string `arg:"" task:"" help:"Task ID, short ID or key."`
	Name        string `arg:"" help:"The question's step."`
	To          string `required:"" env:"-" placeholder:"NAME" help:"The new addressee."`
}

func (c *taskReaddressCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if _, err := cl.Readdress(ctx, c.ID, api.ReaddressRequest{Name: c.Name, To: c.To}); err != nil {
		return err
	}
	return say(con.out, "question %s is now addressed to %s\n", c.Name, c.To)
}

type fleetObjectsCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" optional:"" help:"Fleet name. Default: all that you manage."`
}

func (*fleetObjectsCmd) Help() string {
	return `The level of an object's last writer decides who may change or delete it:

  - platform (a cluster administrator): cluster administrators; with fleet_managed, also the fleet's admins.
  - fleet (a fleet's admin): also the fleet's admins.
  - application (another token, as for a schedule or limit): anyone whose role allows the operation.

A fleet's admin cannot weaken a default that the platform set for *, or keep tasks for longer. A fleet's own setting still overrides a later default. A fleet's admin can revoke any token of the fleet, and bind packs besides those of the platform.`
}

func (c *fleetObjectsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Objects(ctx, api.ObjectFilter{FleetID: c.Name})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "KIND FLEET NAME OWNER TOKEN LEVEL", v.Objects, func(x api.StoredObject) []string {
		return []string{x.Kind, dash(x.FleetID), dash(x.Name), dash(x.Owner.Name), dash(x.Owner.TokenID), x.Owner.Level}
	})
}

type fleetDisableCmd struct {
	callerFlags `embed:""`
	Name        string `arg:"" help:"Fleet name."`
}

func (*fleetDisableCmd) Help() string {
	return `Requests fail with fleet_disabled. Running attempts lose their leases; pause first to let them finish. After "quorate fleet enable", restart the fleet's workers.`
}

func (c *fleetDisableCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := cl.DisableFleet(ctx, c.Name)
	if err != nil {
		return err
	}
	return printFleet(con, &f)
}

type fleetEnableCmd fleetDisableCmd

func (c *fleetEnableCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := cl.EnableFleet(ctx, c.Name)
	if err != nil {
		return err
	}
	return printFleet(con, &f)
}

type fleetRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Fleet names."`
	Purge    bool     `env:"-" help:"Also delete their tasks, keys, tokens, agents, credentials and other settings. This cannot be undone."`
}

func (*fleetRemoveCmd) Help() string {
	return `An open fleet keeps its objects. A closed or disabled one must have none, and stays closed until you declare it again.

--purge disables the fleet, cancels and erases its tasks, deletes its keys, messages, reservations, pitfalls, tokens, dedicated agents and settings, and removes it. Audit records, their retention and costs stay, for the cluster's administrators, auditors and viewers. A later fleet of the same name cannot read them, nor can shared agents, and its budgets start at zero.

A purge changes nothing while a workflow owes an undo, or an effect is running or has an unknown outcome. The error names those tasks. Keep the fleet enabled and its workers running, cancel the tasks, and repeat the command when they have finished. If no worker is left, do the undo yourself, cancel the undo task, and record it with "quorate task resolve".

A purge also refuses a fleet with a site's link. Cancel the fleet's tasks while the link is online, so that their copies stop too, and then run "quorate site remove".`
}

func (c *fleetRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", func(ctx context.Context, name string) error {
		if !c.Purge {
			return cl.RemoveFleet(ctx, name)
		}
		deleted, err := cl.PurgeFleet(ctx, name)
		printObjects(con, deleted.Objects)
		if deleted.Warning != "" {
			say(con.err, "warning: %s\n", deleted.Warning)
		}
		if errors.Is(err, client.ErrNoAnswer) {
			say(con.err, "fleet %s may be disabled and partly purged; repeat this command to finish\n", name)
		}
		return err
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type siteCmd struct {
	Add     siteAddCmd     `cmd:"" help:"Add sites to this hub, and write their link files."`
	List    siteListCmd    `cmd:"" help:"List the sites, with their last contact and their waiting and held tasks."`
	Rotate  siteRotateCmd  `cmd:"" help:"Write new link files. The old ones work until the new ones connect."`
	Replace siteReplaceCmd `cmd:"" help:"Revoke a site's link file, and write a new one."`
	Remove  siteRemoveCmd  `cmd:"" help:"Remove sites, and revoke their link files."`
}

func (*siteCmd) Help() string {
	return `Run these commands at the hub. A site is a cluster of its own that works offline, and "quorate link run" connects it. To give a site a task, submit it with --fleet NAME; for many sites, use --sites PATTERN. "quorate help sites" has the guide.`
}

type siteListCmd struct {
	clusterView `embed:""`
	Offline     bool `env:"-" help:"Only the sites that are not online, including those that have never connected."`
}

func (*siteListCmd) Help() string {
	return `A site is new until a device connects with its link file, and offline after three heartbeat intervals (90 seconds by default) without contact. Waiting tasks are ready, and the site has not taken them. Held tasks are those that it has taken, and not reported on. Sites report their version since 0.4.0.

At a site, the command lists the site's own link.`
}

func (c *siteListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.Sites(ctx)
	if c.Offline {
		list.Sites = slices.DeleteFunc(list.Sites, isOnline)
		list.Links = slices.DeleteFunc(list.Links, isOnline)
	}
	if err != nil || c.JSON {
		return asJSON(con, list, err)
	}
	if len(list.MissingShards) > 0 {
		say(con.err, "warning: the counts omit the shards %v, which have no leader\n", list.MissingShards)
	}
	if len(list.Sites) == 0 && len(list.Links) > 0 {
		return printSites(con.out, "LINK", list.Links)
	}
	return printSites(con.out, "SITE", list.Sites)
}

func isOnline(s api.Site) bool { return s.State == api.SiteOnline }

// siteNamed returns a site of a list, or nil.
func siteNamed(sites []api.Site, name string) *api.Site {
	if i := slices.IndexFunc(sites, func(s api.Site) bool { return s.Name == name }); i >= 0 {
		return &sites[i]
	}
	return nil
}

func printSites(w io.Writer, firstColumn string, sites []api.Site) error {
	header := firstColumn + " STATE LAST-CONTACT WAITING HELD"
	hasVersions := slices.ContainsFunc(sites, func(s api.Site) bool { return s.Version != "" })
	if hasVersions {
		header += " VERSION"
	}
	return printList(w, header, sites, func(s api.Site) []string {
		row := []string{s.Name, s.State, ago(s.LastContact), strconv.Itoa(s.Waiting), strconv.Itoa(s.Held)}
		if hasVersions {
			row = append(row, dash(text.Shown(s.Version)))
		}
		return row
	})
}

type siteRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Site names."`
}

func (*siteRemoveCmd) Help() string {
	return `Copies still run in the other cluster, unless you first cancel their tasks while the link is online.

The site's fleet and its tasks stay. Held ordinary tasks wait again, and held effects become unknown; record their outcomes with "quorate task resolve". Nothing is deleted at the device, and its link exits with an error. Run the command there too, so that the link releases the uploads that it holds.`
}

func (c *siteRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := checkSiteNames(c.Name...); err != nil {
		return err
	}
	for _, name := range c.Name {
		if err := cl.RemoveSite(ctx, name); err != nil {
			return err
		}
		_, err := cl.Fleet(ctx, name)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "resource_not_found" { // only the hub has the site's fleet
			say(con.out, "removed %s; the uploads that its link held are released\n", name)
			continue
		}
		left, err := countUnfinished(ctx, cl, name)
		if err != nil {
			return fmt.Errorf("removed %s, but cannot count its tasks: %w", name, err)
		}
		say(con.out, "removed %s; unfinished tasks in its fleet: %d\n", name, left)
		if left > 0 {
			say(con.err, "  to cancel them, run: quorate task cancel --fleet %s\n", name)
		}
		say(con.err, "  to delete the fleet and all its tasks, run: quorate fleet remove %s --purge\n", name)
		say(con.err, "  the device keeps its copies, and still runs the unfinished ones; cancel or erase them there\n")
	}
	return nil
}

// countUnfinished returns the number of a fleet's tasks that have not finished.
func countUnfinished(ctx context.Context, cl *client.Client, fleet string) (int, error) {
	states := []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}
	request := api.TaskCountRequest{TaskFilter: api.TaskFilter{FleetID: fleet, States: states}}
	for {
		count, err := cl.CountTasks(ctx, request)
		if err != nil || count.NextCursor == "" {
			return count.Count, err
		}
		request.Cursor = count.NextCursor
	}
}

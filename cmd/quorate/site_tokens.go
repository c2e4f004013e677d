package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/quorate/quorate/cmd/quorate/internal/linkfile"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// nextFiles returns the next link files of existing sites, without tokens, if they can all be written.
func (f *linkFileFlags) nextFiles(ctx context.Context, con console, cl *client.Client, names ...string) (files []link.File, _ error) {
	if err := checkSiteNames(names...); err != nil {
		return nil, err
	}
	template, hub, err := f.template(ctx, cl)
	if err != nil {
		return nil, err
	}
	list, err := cl.Sites(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		file := template
		file.Site = name
		site := siteNamed(list.Sites, name)
		if site == nil && len(names) > 1 { // for one name, the hub's own refusal changes nothing either
			return nil, errNoSuchSite(name)
		}
		if site != nil && f.endpoint(file) == nil {
			previous, _ := link.ReadFile(linkfile.Dir(f.Out).Path(name)) // it may be lost
			var warning string
			if file, warning = hub.Successor(file, site.Endpoint, previous); warning != "" {
				say(con.err, "warning: %s\n", warning)
			}
		}
		if err := f.checkOut(con, file); err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

func errNoSuchSite(pattern string) error {
	return api.Errorf(http.StatusNotFound, 2, "site_not_found", api.RetryNo, "no site matches %.80q, so nothing was changed", pattern).
		WithHint("see the names with quorate site list")
}

type siteReplaceCmd struct {
	linkFileFlags `embed:""`
	Name          string `arg:"" help:"Site name."`
}

func (*siteReplaceCmd) Help() string {
	return `Use it for a stolen or broken device, or a leaked link file. It revokes the site's tokens at once, and overwrites NAME.link. The first device that connects with the new file becomes the site. To keep the site online until then, use "quorate site rotate".

A new device runs the held ordinary tasks again. An effect that was sent to the old device becomes unknown, and its verifier runs at the new one. Tasks that the old device has not sent stay there.`
}

func (c *siteReplaceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	files, err := c.nextFiles(ctx, con, cl, c.Name)
	if err != nil {
		return err
	}
	file := files[0]
	site, err := cl.CreateSiteToken(ctx, c.Name, api.NewSiteToken{Endpoint: c.endpoint(file)})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "no_such_resource" { // a node of 0.3.0
		site, err = cl.ReplaceSite(ctx, c.Name)
	}
	if err != nil {
		return err
	}
	file.Token = site.Token
	dir := linkfile.Dir(c.Out)
	if err := dir.Write(file); err != nil {
		return fmt.Errorf("the old token is revoked, but the new link file was not written: %w; repeat the command", err)
	}
	return say(con.out, "replaced %s: %s\n", c.Name, dir.Path(c.Name))
}

type siteRotateCmd struct {
	linkFileFlags `embed:""`
	Name          []string `arg:"" help:"Site names."`
}

func (*siteRotateCmd) Help() string {
	return `Use it for a routine change of the token or the hub's addresses, or for new hardware that has yet to arrive. It overwrites NAME.link. The site stays online, so a task can deliver the file and restart the link.

The first device that connects with the new file becomes the site, and the hub then revokes the older files. Until then, "quorate site list --json" shows pending_token_ids. A site can have eight unused files. If a file has leaked, use "quorate site replace".`
}

func (c *siteRotateCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	files, err := c.nextFiles(ctx, con, cl, c.Name...)
	if err != nil {
		return err
	}
	dir := linkfile.Dir(c.Out)
	for _, file := range files {
		site, err := cl.CreateSiteToken(ctx, file.Site, api.NewSiteToken{KeepOld: true, Endpoint: c.endpoint(file)})
		if err == nil {
			file.Token = site.Token
			err = dir.Write(file)
		}
		if err != nil {
			say(con.err, "stopped at %s, whose old link file still works; repeat the command for the remaining sites\n", file.Site)
			return err
		}
		say(con.out, "rotated %s: %s\n", file.Site, dir.Path(file.Site))
	}
	return nil
}

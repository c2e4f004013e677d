package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

type linkCmd struct {
	Run    linkRunCmd    `cmd:"" help:"Move tasks between this site and its hub until stopped."`
	Status linkStatusCmd `cmd:"" help:"Show whether this site's link is online, and exit with 1 if it is not."`
}

type linkRunCmd struct {
	apiFlags `embed:""`
	logFlags `embed:""`
	File     string   `arg:"" help:"Link file from quorate site add."`
	Take     []string `placeholder:"ACTION:TARGET" help:"Capabilities whose tasks come from the hub and run here; either part may be *."`
	Send     []string `placeholder:"ACTION:TARGET" help:"Capabilities whose tasks are submitted here and run at the hub. They must not overlap with --take."`
	Fleet    string   `help:"This site's fleet for the tasks of both directions. Default: the token's fleet, or default."`
}

func (*linkRunCmd) Help() string {
	return `The connection flags select the site's own node; the link file has the hub's addresses and token. The link only dials out, obeys HTTPS_PROXY, and stores nothing. It waits for as long as either cluster is down, whatever --patience says. Each capability includes its verifier, ACTION.verify:TARGET.

Effects from the hub are approved there. They need no second approval if the link uses the admin socket, a cluster administrator's token, or a node without authentication. An effect that the site sends needs approval in both clusters.

SIGTERM and Ctrl-C stop the link with exit code 0, and its tasks stay open. It exits with 1 if a cluster refuses it: after "quorate site replace" or "quorate site remove", or because another device uses the link file.`
}

func (c *linkRunCmd) Run(ctx context.Context, con console) error {
	take, send := withoutEmpty(c.Take), withoutEmpty(c.Send)
	if len(take)+len(send) == 0 {
		return usageError{errors.New("the link has no capability; pass --take, --send or both, as in --take 'count:*'")}
	}
	file, err := link.ReadFile(c.File)
	if err != nil {
		return usageError{err}
	}
	site, err := c.clientWithRetry(0)
	if err != nil {
		return err
	}
	defer site.Close()
	err = link.Run(ctx, link.Config{Site: site, File: file, Take: take, Send: send, Fleet: c.Fleet, Logger: c.logger(con.err)})
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		// Only the API error is printed, so its detail must say which cluster has refused.
		refusal.Detail = strings.TrimSuffix(err.Error(), refusal.Error()) + refusal.Detail
	}
	return err
}

type linkStatusCmd struct {
	clusterView `embed:""`
}

func (*linkStatusCmd) Help() string {
	return `Run it at a site. The link is offline as soon as it stops or a request to the hub fails. A killed link or a silent line can take 90 seconds to show. Waiting and held tasks are uploads. Programs can read the same from the links of GET /v1/sites.`
}

func (c *linkStatusCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.Sites(ctx)
	switch {
	case err != nil:
	case len(list.Links) == 0:
		err = errors.New("this cluster reports no link; start one with quorate link run, on a node of 0.4.0 or later")
	case c.JSON:
		err = printJSON(con.out, map[string][]api.Site{"links": list.Links})
	default:
		err = printSites(con.out, "LINK", list.Links)
	}
	if err != nil {
		return err
	}
	for _, l := range list.Links {
		if !isOnline(l) {
			return fmt.Errorf("the link of %s is not online; check that it runs, and read its log", l.Name)
		}
	}
	return nil
}

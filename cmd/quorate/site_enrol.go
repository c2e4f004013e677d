package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/linkfile"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// linkFileFlags are the flags of the commands that write link files.
type linkFileFlags struct {
	apiFlags `embed:""`
	Address  []string `env:"-" placeholder:"URL" help:"Addresses by which the site reaches the hub; the link dials no others. Default: the address that this command uses, and those of the hub's nodes."`
	Out      string   `env:"-" default:"." placeholder:"DIR" help:"Directory for NAME.link. It is created if necessary. Default: the current directory."`
}

// template returns a link file without a site and a token. cl must not have made a request, which would add to its URLs.
func (f *linkFileFlags) template(ctx context.Context, cl *client.Client) (link.File, error) {
	hub := linkfile.Hub{CA: f.TLSCA}
	if !f.bySocket() {
		hub.Reached = cl.URLs()
	}
	cluster, err := startedCluster(ctx, cl)
	if err != nil {
		return link.File{}, err
	}
	hub.Authority = cluster.Authority
	for _, n := range cluster.Nodes {
		if n.APIAddr != "" {
			hub.Members = append(hub.Members, n.APIAddr)
		}
	}
	file, err := hub.Template(withoutEmpty(f.Address))
	return file, asUsage(err)
}

// startedCluster returns the status of a cluster. A node that has just started reports neither its CA nor its own
// address, so the function waits for the cluster to form, and then briefly for that address.
func startedCluster(ctx context.Context, cl *client.Client) (api.Cluster, error) {
	const tries, pause = 50, 100 * time.Millisecond
	if _, err := cl.FleetSettings(ctx); err != nil {
		return api.Cluster{}, err
	}
	for try := 1; ; try++ {
		cluster, err := cl.Cluster(ctx)
		hasAddress := slices.ContainsFunc(cluster.Nodes, func(n api.NodeStatus) bool { return n.NodeID == cluster.NodeID && n.APIAddr != "" })
		if err != nil || hasAddress || try == tries {
			return cluster, err
		}
		ctxtime.Sleep(ctx, pause) // the API has no event for a new address
	}
}

// checkOut returns an error unless file can be written, and warns about its addresses.
func (f *linkFileFlags) checkOut(con console, file link.File) error {
	if err := linkfile.Dir(f.Out).CheckWritable(file); err != nil {
		return fmt.Errorf("cannot write a link file, so nothing was changed: %w; choose another directory with --out", err)
	}
	if warning := linkfile.Warning(file); warning != "" {
		say(con.err, "warning: %s\n", warning)
	}
	if f.TLSCert != "" {
		say(con.err, "warning: a link has no client certificate, so it cannot use an address that requires one\n")
	}
	return nil
}

// siteName is the hub's rule for names. The commands apply it too, because a name becomes part of a path.
var siteName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

func checkSiteNames(names ...string) error {
	seen := map[string]string{}
	for _, name := range names {
		if !siteName.MatchString(name) {
			return usageError{fmt.Errorf("the site name %.80q must have 1 to 64 letters, digits, dots, hyphens and underscores, and start with a letter or digit", name)}
		}
		folded := strings.ToLower(name) // as some file systems do
		if other, repeated := seen[folded]; repeated {
			return usageError{fmt.Errorf("%s and %s would share a link file; name each site once", other, name)}
		}
		seen[folded] = name
	}
	return nil
}

type siteAddCmd struct {
	linkFileFlags `embed:""`
	Name          []string `arg:"" help:"Site names. Each is also the name of the site's fleet."`
	Pool          []string `env:"-" placeholder:"FLEET" help:"Fleets whose agents serve the tasks that the site sends."`
	AutoApprove   []string `env:"-" placeholder:"ACTION:TARGET" help:"exactly_once tasks of the site's fleet that need no human approval at the hub; either part may be *."`
}

func (*siteAddCmd) Help() string {
	return `Each site gets a closed fleet, a token and the file NAME.link. The file is a secret. It does not expire, but outlasts only eight rotations of the cluster key. Copy it to one device, and pass it to "quorate link run". "quorate fleet put" changes the pools and approvals later.

The file trusts the hub as this command does: by the fingerprint of the cluster's CA, by the certificates of --tls-ca, or by the system's CAs. If the sites will see another certificate, such as a reverse proxy's, run this command against their address. Loopback addresses are omitted if the hub has others.

The command checks all names first, and never overwrites a link file. After an interruption, repeat it with the same --out: it skips the sites that have their file, and adds the rest.`
}

func (c *siteAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := checkSiteNames(c.Name...); err != nil {
		return err
	}
	file, err := c.template(ctx, cl)
	if err != nil {
		return err
	}
	missing, err := c.missingSites(ctx, cl)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		file.Site = missing[0]
		if err := c.checkOut(con, file); err != nil {
			return err
		}
	}
	dir := linkfile.Dir(c.Out)
	for _, name := range c.Name {
		if !slices.Contains(missing, name) {
			_ = dir.End(name) // in case of an interruption just after the file was written
			say(con.out, "kept %s: %s\n", name, dir.Path(name))
			continue
		}
		file.Site = name
		if err := c.add(ctx, cl, file); err != nil {
			say(con.err, "stopped at %s; repeat the command to add the remaining sites\n", name)
			return err
		}
		say(con.out, "added %s: %s\n", name, dir.Path(name))
	}
	return nil
}

// missingSites returns the names that still need a link file, or an error if one of the names cannot be added.
func (c *siteAddCmd) missingSites(ctx context.Context, cl *client.Client) (missing []string, _ error) {
	sites, err := cl.Sites(ctx)
	if err != nil {
		return nil, err
	}
	fleets, err := cl.Fleets(ctx)
	if err != nil {
		return nil, err
	}
	dir := linkfile.Dir(c.Out)
	for _, name := range c.Name {
		exists := slices.ContainsFunc(sites.Sites, func(s api.Site) bool { return s.Name == name })
		isOpenFleet := slices.ContainsFunc(fleets.Fleets, func(f api.Fleet) bool { return f.FleetID == name && !f.Closed })
		switch {
		case exists && dir.Has(name):
			if file, err := link.ReadFile(dir.Path(name)); err != nil || file.Site != name {
				return nil, fmt.Errorf("site %s exists, but %s is not its link file; get a new one with quorate site replace %[1]s", name, dir.Path(name))
			}
			continue
		case dir.Has(name):
			return nil, fmt.Errorf("%s exists, but this hub has no site %s; delete the file, or choose another directory with --out", dir.Path(name), name)
		case exists && !dir.Interrupted(name):
			return nil, api.Errorf(http.StatusConflict, 2, "site_exists", api.RetryNo, "site %s exists, and %s is not there; no site was added", name, dir.Path(name)).
				WithHint("omit that name, or get a new link file with quorate site replace %s", name)
		case name == api.DefaultFleet || isOpenFleet:
			return nil, api.Errorf(http.StatusUnprocessableEntity, 2, "invalid_site", api.RetryNo, "%s is an open fleet, and a site needs a closed one; no site was added", name).
				WithHint("choose another name")
		}
		missing = append(missing, name)
	}
	return missing, nil
}

// add adds the site of file, and writes the file with its token.
func (c *siteAddCmd) add(ctx context.Context, cl *client.Client, file link.File) error {
	dir := linkfile.Dir(c.Out)
	resumed := dir.Interrupted(file.Site)
	requestID, err := dir.Begin(file.Site)
	if err != nil {
		return err
	}
	site, err := cl.AddSite(ctx, api.NewSite{Name: file.Site, Pools: withoutEmpty(c.Pool), AutoApprove: withoutEmpty(c.AutoApprove), RequestID: requestID})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Retry == api.RetryNo && !resumed {
		_ = dir.End(file.Site) // the hub has not added the site
	}
	if err != nil {
		return err
	}
	if dir.Has(file.Site) {
		return fmt.Errorf("another program has just created %s; get a valid link file with quorate site replace %s", dir.Path(file.Site), file.Site)
	}
	file.Token = site.Token
	return dir.Write(file)
}

type siteReplaceCmd struct {
	linkFileFlags `embed:""`
	Name          string `arg:"" help:"Site name."`
}

func (*siteReplaceCmd) Help() string {
	return `Use it for new hardware, for a lost or leaked link file, or after the hub's addresses have changed. It revokes the old token, and overwrites NAME.link. The first device that connects with the new file becomes the site.

A new device runs the held ordinary tasks again. An effect that was sent to the old device becomes unknown, and its verifier runs at the new one. Tasks that the old device has not sent stay there.`
}

func (c *siteReplaceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := checkSiteNames(c.Name); err != nil {
		return err
	}
	file, err := c.template(ctx, cl)
	if err != nil {
		return err
	}
	file.Site = c.Name
	if err := c.checkOut(con, file); err != nil {
		return err
	}
	site, err := cl.ReplaceSite(ctx, c.Name)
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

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
	Address  []string `env:"-" placeholder:"URL" help:"Addresses by which the site reaches the hub; the link dials no others. Default: the site's last --address, or else the address that this command uses and those of the hub's nodes."`
	Out      string   `env:"-" default:"." placeholder:"DIR" help:"Directory for NAME.link. It is created if necessary. Default: the current directory."`
}

// endpoint returns the endpoint that the hub should store for a file, or nil without --address.
func (f *linkFileFlags) endpoint(file link.File) *api.HubEndpoint {
	if len(withoutEmpty(f.Address)) == 0 {
		return nil
	}
	return linkfile.EndpointOf(file)
}

// template returns a link file without a site and a token. cl must not have made a request, which would add to its URLs.
func (f *linkFileFlags) template(ctx context.Context, cl *client.Client) (link.File, *linkfile.Hub, error) {
	hub := &linkfile.Hub{CA: f.TLSCA}
	if !f.bySocket() {
		hub.Reached = cl.URLs()
	}
	cluster, err := startedCluster(ctx, cl)
	if err != nil {
		return link.File{}, nil, err
	}
	hub.Authority = cluster.Authority
	for _, n := range cluster.Nodes {
		if n.APIAddr != "" {
			hub.Members = append(hub.Members, n.APIAddr)
		}
	}
	file, err := hub.Template(withoutEmpty(f.Address))
	return file, hub, asUsage(err)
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
	PoolGrant     []string `env:"-" placeholder:"ACTION:TARGET" help:"Children and hooks that the agents of those pools may create; either part may contain *."`
	Reuse         bool     `env:"-" help:"Accept the existing link files in the directory of --out, as after a restore of the hub."`
	AutoApprove   []string `env:"-" placeholder:"ACTION:TARGET" help:"exactly_once tasks of the site's fleet that need no human approval at the hub; either part may be *."`
}

func (*siteAddCmd) Help() string {
	return `Each site gets a closed fleet, a token and the file NAME.link. The file is a secret. It does not expire. Copy it to one device, and pass it to "quorate link run". "quorate fleet put" changes the pools and approvals later.

The file trusts the hub as this command does: by the fingerprint of the cluster's CA, by the certificates of --tls-ca, or by the system's CAs. If the sites will see another certificate, such as a reverse proxy's, run this command against their address. Loopback addresses are omitted if the hub has others.

The command checks all names first, and never overwrites a link file. After an interruption, repeat it with the same --out: it skips the sites that have their file, and adds the rest.

A restored hub has forgotten the link files that are newer than its backup. --reuse accepts them again, even if they were revoked, and adds the sites that are missing; repeat their --pool, --pool-grant and --auto-approve. A site's other files work until a device connects with the reused one.`
}

func (c *siteAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := checkSiteNames(c.Name...); err != nil {
		return err
	}
	if c.Reuse {
		return c.reuse(ctx, con, cl)
	}
	file, _, err := c.template(ctx, cl)
	if err != nil {
		return err
	}
	missing, err := c.missingSites(ctx, con, cl)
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
func (c *siteAddCmd) missingSites(ctx context.Context, con console, cl *client.Client) (missing []string, _ error) {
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
		site := siteNamed(sites.Sites, name)
		exists := site != nil
		isOpenFleet := slices.ContainsFunc(fleets.Fleets, func(f api.Fleet) bool { return f.FleetID == name && !f.Closed })
		switch {
		case exists && dir.Has(name):
			file, err := link.ReadFile(dir.Path(name))
			if err != nil || file.Site != name {
				return nil, fmt.Errorf("site %s exists, but %s is not its link file; get a new one with quorate site replace %[1]s", name, dir.Path(name))
			}
			if linkfile.Forgotten(file, site) {
				say(con.err, "warning: the hub does not accept %s; if the file is newer than a restored backup, add --reuse\n", dir.Path(name))
			}
			continue
		case dir.Has(name):
			return nil, fmt.Errorf("%s exists, but this hub has no site %s; after a restore, add --reuse; otherwise delete the file, or choose another directory with --out", dir.Path(name), name)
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
	in := c.request(file.Site)
	in.RequestID = requestID
	in.Endpoint = c.endpoint(file)
	site, err := cl.AddSite(ctx, in)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" { // a node of 0.3.0
		in.Endpoint = nil
		site, err = cl.AddSite(ctx, in)
	}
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

// reuse makes the hub accept the sites' existing link files.
func (c *siteAddCmd) reuse(ctx context.Context, con console, cl *client.Client) error {
	if len(c.Address) > 0 {
		return usageError{errors.New("--reuse changes no link file; omit --address, or write a new file with quorate site rotate")}
	}
	dir := linkfile.Dir(c.Out)
	var files []link.File
	for _, name := range c.Name {
		file, err := link.ReadFile(dir.Path(name))
		if err == nil && (file.Site != name || file.Token == "") {
			err = fmt.Errorf("%s has no token for site %s", dir.Path(name), name)
		}
		if err != nil {
			return usageError{fmt.Errorf("--reuse needs each site's link file in the directory of --out: %w", err)}
		}
		files = append(files, file)
	}
	for _, file := range files {
		in := c.request(file.Site)
		in.Token = file.Token
		in.Endpoint = linkfile.EndpointOf(file)
		if _, err := cl.AddSite(ctx, in); err != nil {
			say(con.err, "stopped at %s; the command can be repeated\n", file.Site)
			return err
		}
		say(con.out, "accepted %s: %s\n", file.Site, dir.Path(file.Site))
	}
	return nil
}

func (c *siteAddCmd) request(name string) api.NewSite {
	return api.NewSite{Name: name, Pools: withoutEmpty(c.Pool), PoolGrants: withoutEmpty(c.PoolGrant), AutoApprove: withoutEmpty(c.AutoApprove)}
}

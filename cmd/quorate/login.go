package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/authority"
)

type loginCmd struct {
	URL       []string `arg:"" optional:"" name:"url" help:"One or more node addresses (https://HOST:PORT). Omit them to list the saved logins."`
	Name      string   `help:"Name for the saved login. Default: the cluster's name."`
	Authority string   `placeholder:"sha256:…" help:"The cluster's CA fingerprint, as printed by quorate token create or quorate status --json."`
	TLSCA     string   `name:"tls-ca" placeholder:"FILE" help:"CA certificates (PEM) to trust, or a fingerprint as with --authority."`
	SSO       bool     `name:"sso" help:"Get a token by single sign-on (OIDC) in a browser, and paste it at the prompt."`
	Forget    string   `placeholder:"NAME" help:"Delete this saved login."`
}

// Help returns the details that --help prints.
func (*loginCmd) Help() string {
	return `"quorate login" prompts for the token or reads it from standard input, so the
token never appears in the process list. It saves the addresses, the CA
fingerprint and the token in the user's configuration directory.

--api, --token and the QUORATE_* variables override the saved values. On other
commands, --login NAME selects a saved login, and takes precedence over
QUORATE_*.

With single sign-on, a user whose groups map to several fleets chooses one at
each sign-in. --name keeps a login for each.`
}

// AfterApply lets a flag that names the CA override a variable that does.
func (c *loginCmd) AfterApply(k *kong.Context) error {
	switch explicit := explicitFlags(k); {
	case c.Authority == "" || c.TLSCA == "":
	case explicit["authority"] && !explicit["tls-ca"]:
		c.TLSCA = ""
	case explicit["tls-ca"] && !explicit["authority"]:
		c.Authority = ""
	}
	return nil
}

// Run saves a cluster's address, CA fingerprint and token. It reads the token from standard input
// to keep it out of the process list.
func (c *loginCmd) Run(ctx context.Context, con console) error {
	all, err := logins.Read()
	if err != nil {
		return err
	}
	if c.Forget != "" {
		if all.Clusters[c.Forget] == nil {
			return usageError{fmt.Errorf("no saved login named %q", c.Forget)}
		}
		delete(all.Clusters, c.Forget)
		return all.Save()
	}
	if len(c.URL) == 0 && c.SSO {
		return usageError{errors.New("--sso needs a node's address: quorate login https://HOST:PORT --sso")}
	}
	if len(c.URL) == 0 {
		return c.list(con, all)
	}
	x := &logins.Login{API: c.URL}
	for i, u := range x.API {
		if !strings.Contains(u, "://") {
			x.API[i] = "https://" + u
		}
	}
	if err := x.SetCA(c.TLSCA); err != nil {
		return err
	}
	if err := c.resolveCA(ctx, con, x); err != nil {
		return err
	}
	if c.SSO {
		say(con.err, "sign in with a browser, then paste the token that it shows:\n  %s%ssignin/company?cli\n", strings.TrimSuffix(x.API[0], "/"), consolePath)
	}
	if x.Token = os.Getenv("QUORATE_TOKEN"); x.Token == "" || c.SSO {
		b, err := readHidden(con, "Token")
		if err != nil {
			return err
		}
		x.Token = strings.Join(strings.Fields(string(b)), "")
	}
	name, err := c.try(ctx, x)
	if err != nil {
		return err
	}
	all.Clusters[name], all.Last = x, name
	if err := all.Save(); err != nil {
		return err
	}
	return say(con.out, "logged in to %s; it is now the default cluster\n", name)
}

func (c *loginCmd) list(con console, all *logins.Saved) error {
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(all.Clusters)) {
		x, used := all.Clusters[name], ""
		if name == all.Last {
			used = "yes"
		}
		rows = append(rows, []string{name, strings.Join(x.API, ","), dash(x.CA()), dash(used)})
	}
	return table(con.out, "NAME API CA DEFAULT", rows)
}

// resolveCA determines which CA to trust. If none was given, it fetches the node's CA fingerprint and
// asks the user to confirm it.
func (c *loginCmd) resolveCA(ctx context.Context, con console, x *logins.Login) error {
	u, err := url.Parse(x.API[0])
	switch {
	case err != nil || u.Host == "":
		return usageError{fmt.Errorf("%q is not a node's address: want https://host:port", x.API[0])}
	case c.Authority != "" && c.TLSCA != "" && logins.Fingerprint(c.Authority) != x.CA():
		return usageError{fmt.Errorf("--authority %s and --tls-ca %s name different CAs; use one of them", c.Authority, c.TLSCA)}
	case c.Authority != "":
		x.Authority = logins.Fingerprint(c.Authority)
		_, err := authority.Pin(c.Authority)
		return asUsage(err)
	case x.TLSCA != "":
		return nil
	case u.Scheme == "http":
		if !logins.IsLoopback(u.Hostname()) {
			return usageError{errors.New("refusing to send a token without TLS; use https://")}
		}
		x.Authority = "" // it cannot be checked, so the SDKs would reject the login
		return nil
	case x.Authority != "":
		return nil
	}
	chain, err := logins.ServerChain(ctx, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	if err != nil {
		return err
	}
	ca, err := authority.Find(chain)
	if err != nil || systemTrusts(chain) {
		return nil //nolint:nilerr // not a cluster CA; the next connection verifies it against the system roots
	}
	x.Authority = authority.Of(ca)
	if !isTerminal(con.in) {
		return usageError{fmt.Errorf("%s presents the CA fingerprint %s; if that is correct, pass it with --authority", x.API[0], x.Authority)}
	}
	if ask(con, fmt.Sprintf("%s presents the CA fingerprint\n  %s\nDoes it match the one you were given?", x.API[0], x.Authority)) != "yes" {
		return errors.New("not logged in")
	}
	return nil
}

// systemTrusts reports whether chain leads to one of the system's root certificates. Such a CA signs for
// others too, so it must not be pinned: a pin does not check host names.
func systemTrusts(chain []*x509.Certificate) bool {
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Intermediates: between})
	return err == nil
}

// try checks the login with a request that is allowed for every role. It returns the name for the login.
func (c *loginCmd) try(ctx context.Context, x *logins.Login) (string, error) {
	cl, err := x.Client(5*time.Second, nil)
	if err != nil {
		return "", usageError{err}
	}
	defer cl.Close()
	if err := logins.Ping(ctx, cl); err != nil {
		return "", err
	}
	x.API = cl.URLs() // save all nodes for failover
	if c.Name != "" {
		return c.Name, nil
	}
	if v, err := cl.Cluster(ctx); err == nil {
		return v.Cluster, nil
	}
	return logins.HostPort(x.API[0]), nil // the token may not be allowed to read the cluster status
}

package credential

import (
	"net/netip"
	"net/url"

	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
)

// Trusts decides how a credential may reach its origin or a redirect target. A trusted host may have any
// address; any other must resolve to a public one. It returns an error if the host is not allowed at all.
func (n *Credentials) Trusts(u *url.URL, fleetManaged bool) (trusted bool, err error) {
	host := u.Hostname()
	switch {
	case n.allowsPrivate(host):
		return true, nil
	case !isIPOrLocalhost(host) && u.Scheme == "http":
		return false, problem.InvalidCredential.Errorf("http://%.256s is unencrypted; use https or, for a host that you control, run quorate webhook allow %.256s", u.Host, host)
	case !isIPOrLocalhost(host):
		return false, nil
	}
	if ip, err := netip.ParseAddr(host); !fleetManaged || err == nil && dial.Public(ip) {
		return true, nil // the address was configured explicitly
	}
	return false, problem.HostNotListed.Errorf("host %.256s has a private address and is not on the allowlist", host).
		WithHint("ask a cluster administrator to store the credential, or to run quorate webhook allow %.256s", host)
}

// checkHosts returns an error unless a valid credential may reach its origin and redirect targets.
func (n *Credentials) checkHosts(origin string, allow []string, fleetManaged bool) error {
	u, err := url.Parse(origin)
	if err != nil {
		return problem.Internal(err)
	}
	_, err = n.Trusts(u, fleetManaged)
	for _, s := range allow {
		if target, ok := parseRedirect(s); ok && err == nil {
			_, err = n.Trusts(target, fleetManaged)
		}
	}
	return err
}

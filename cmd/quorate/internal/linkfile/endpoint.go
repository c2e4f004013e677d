package linkfile

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
)

// EndpointOf returns how a link file reaches its hub, or nil if its addresses cannot be used.
func EndpointOf(f link.File) *api.HubEndpoint {
	e := &api.HubEndpoint{Trust: api.TrustSystem}
	if f.Authority != "" {
		e.Trust = api.TrustCluster
	} else if f.CA != "" {
		e.Trust = api.TrustFile
	}
	var err error
	if e.Addresses, err = normalize(f.Addresses, e.Trust != api.TrustSystem); err != nil {
		return nil
	}
	return e
}

// Successor adapts a template, so that a site reaches the hub as it did before. stored is the site's endpoint at the hub,
// and previous is its last link file; either may be missing. The warning is empty unless the result may not work.
func (h *Hub) Successor(f link.File, stored *api.HubEndpoint, previous link.File) (_ link.File, warning string) {
	if stored == nil { // the hub of an earlier release has stored no --address
		for _, address := range previous.Addresses {
			usable := isHTTPS(address) == isHTTPS(f.Addresses[0]) && !isLoopback(address)
			if usable && !slices.Contains(f.Addresses, address) {
				f.Addresses = append(slices.DeleteFunc(slices.Clone(f.Addresses), isLoopback), address)
			}
		}
		return f, ""
	}
	f.Addresses = stored.Addresses
	switch {
	case stored.Trust == api.TrustSystem:
		f.Authority, f.CA = "", ""
	case stored.Trust == api.TrustCluster && h.Authority != "":
		f.Authority, f.CA = h.Authority, ""
	case stored.Trust == api.TrustFile && f.CA == "" && previous.CA != "":
		f.Authority, f.CA = "", previous.CA
	case stored.Trust == api.TrustFile && f.CA == "":
		warning = "the last link file of " + f.Site + " had CA certificates; if the site needs them, repeat the command with --tls-ca"
	}
	return f, warning
}

// Forgotten reports whether a hub lists a site's tokens, and that of f is not among them.
func Forgotten(f link.File, site *api.Site) bool {
	sum := sha256.Sum256([]byte(f.Token))
	id := hex.EncodeToString(sum[:8])
	return site.TokenID != "" && site.TokenID != id && !slices.Contains(site.PendingTokenIDs, id)
}

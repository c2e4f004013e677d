package credential

import (
	"cmp"
	"crypto/x509"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Credential limits.
const (
	maxNameBytes   = 64
	maxSecretBytes = 8 << 10
	maxRules       = 64
	maxAgents      = 64 // agent ID patterns per credential
)

// nameChars are the characters allowed in a name, which appears in URL paths.
const nameChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

func check(in *api.NewCredential) error {
	if err := checkTarget(in); err != nil {
		return err
	}
	switch {
	case !slices.Contains([]string{"", api.WhileLease, api.WhileTask, api.WhileRegistered}, in.While):
		return problem.InvalidCredential.Errorf("while is %.64q; must be lease, task or registered", in.While)
	case len(in.Allow) == 0 || len(in.Allow) > maxRules:
		return problem.InvalidCredential.Errorf("allow has %d rules; must have 1 to %d, such as GET /repos/**", len(in.Allow), maxRules)
	case len(in.Agents) > maxAgents:
		return problem.InvalidCredential.Errorf("the credential has %d agent patterns; the limit is %d", len(in.Agents), maxAgents)
	case slices.Contains(in.Agents, ""):
		return problem.InvalidCredential.Errorf("an agent pattern is empty; use an agent ID, which may contain * wildcards")
	case in.FleetManaged && in.FleetID == "":
		return problem.InvalidCredential.Errorf("fleet_managed requires fleet_id")
	case pattern.Has(in.FleetID):
		return problem.InvalidCredential.Errorf("fleet_id %.64q does not support wildcards; name one fleet", in.FleetID)
	}
	for _, a := range in.Allow {
		_, redirect := parseRedirect(a)
		if _, ok := parseRule(a); !ok && !redirect {
			return problem.InvalidCredential.Errorf("allow rule %.256q must be a method (or *) and a path, such as GET /repos/**, or REDIRECT and an origin, such as REDIRECT https://*.example.org", a)
		}
	}
	if err := cmp.Or(checkPrices(in), checkRestrictions(in), checkMCP(in)); err != nil {
		return err
	}
	if e := spec.CheckBy(in.By); e != nil {
		return e
	}
	for field, names := range map[string][]string{"fleet_id": {in.FleetID}, "agents": in.Agents, "allow": in.Allow, "prices": in.Prices, "models": in.Models, "data_classes": in.DataClasses, "header": {in.Header},
		"result_class": {in.ResultClass}, "masked_arguments": in.MaskedArguments} {
		if e := cmp.Or(spec.CheckNames(field, names...), spec.CheckText(field, names...)); e != nil {
			return e
		}
	}
	return nil
}

func checkRestrictions(in *api.NewCredential) error {
	malformed := func(s string) bool { return s == "" || s != strings.TrimSpace(s) }
	switch {
	case max(len(in.Models), len(in.DataClasses)) > maxRules:
		return problem.InvalidCredential.Errorf("the credential has %d models and %d data classes; the limit is %d each", len(in.Models), len(in.DataClasses), maxRules)
	case slices.ContainsFunc(slices.Concat(in.Models, in.DataClasses), malformed):
		return problem.InvalidCredential.Errorf("a model or data class is empty, or has spaces around it; to remove a restriction, use --replace")
	case slices.ContainsFunc(in.DataClasses, pattern.Has):
		return problem.InvalidCredential.Errorf("data_classes does not support wildcards; name each class")
	case in.ResultClass != strings.TrimSpace(in.ResultClass) || strings.ContainsAny(in.ResultClass, "*,"):
		return problem.InvalidCredential.Errorf("result_class is %.64q; name one data class, without wildcards or spaces around it", in.ResultClass)
	case len(in.MaskedArguments) > maxRules:
		return problem.InvalidCredential.Errorf("the credential has %d masked arguments; the limit is %d", len(in.MaskedArguments), maxRules)
	case slices.ContainsFunc(in.MaskedArguments, malformed) || slices.ContainsFunc(in.MaskedArguments, pattern.Has):
		return problem.InvalidCredential.Errorf("a masked argument is empty, or has a wildcard or spaces around it; name each argument")
	case len(in.MaskedArguments) > 0 && !in.MCP:
		return problem.InvalidCredential.Errorf("masked_arguments requires mcp, because only the arguments of tool calls are stored")
	case len(in.Models) > 0 && in.ModelAPI == metering.NoAPI:
		return problem.InvalidCredential.Errorf("models cannot be checked if model_api is none; declare the origin's API")
	}
	return nil
}

// checkTarget validates and normalizes the name, origin, CA, header and secret. Its errors never
// include the secret.
func checkTarget(in *api.NewCredential) error {
	if in.Name == "" || len(in.Name) > maxNameBytes || strings.Trim(in.Name, nameChars) != "" || strings.Trim(in.Name, ".") == "" {
		return problem.InvalidCredential.Errorf("name %.80q must be 1 to %d letters, digits, dots, hyphens or underscores", in.Name, maxNameBytes)
	}
	u, err := url.Parse(in.Origin)
	if err != nil || !isOrigin(u) {
		return problem.InvalidCredential.Errorf("origin must have the form https://HOST; put paths in allow and the secret in header")
	}
	in.Origin = u.Scheme + "://" + strings.ToLower(u.Host)
	if in.CA != "" && (u.Scheme != "https" || len(in.CA) > control.MaxCABytes || !x509.NewCertPool().AppendCertsFromPEM([]byte(in.CA))) {
		return problem.InvalidCredential.Errorf("ca must be at most %d bytes of PEM certificates, and requires an https:// origin", control.MaxCABytes)
	}
	if in.Header, err = Header(in.Header); err != nil {
		return err
	}
	in.Secret = strings.TrimSpace(in.Secret)
	if len(in.Secret) > maxSecretBytes || !printableASCII(in.Secret) {
		return problem.InvalidCredential.Errorf("the secret must be one line of printable ASCII, at most %d bytes long", maxSecretBytes)
	}
	return nil
}

// Header validates and normalizes a header template of the form NAME: VALUE, where VALUE contains
// the placeholder for the secret.
func Header(text string) (string, error) {
	name, value, _ := strings.Cut(text, ":")
	value = strings.TrimSpace(value)
	name = http.CanonicalHeaderKey(strings.TrimSpace(name))
	if name == "" || strings.Trim(name, headerChars) != "" || !printableASCII(value) || strings.Count(value, api.SecretMark) != 1 {
		return "", problem.InvalidCredential.Errorf("header must have the form `NAME: VALUE`, with exactly one %s as the placeholder for the secret", api.SecretMark)
	}
	if slices.Contains(reservedHeaders, name) {
		return "", problem.InvalidCredential.Errorf("header %s is reserved for the HTTP transport and cannot carry a secret", name)
	}
	return name + ": " + value, nil
}

// headerChars are the header name characters that all servers handle consistently.
const headerChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-"

// printableASCII reports whether s contains only printable ASCII.
func printableASCII(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c > '~' })
}

// reservedHeaders lists the transport headers, which cannot carry a secret.
var reservedHeaders = []string{"Connection", "Content-Length", "Content-Type", "Expect", "Host", "Keep-Alive", "Proxy-Authorization", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

// isIPOrLocalhost reports whether host is an IP address or localhost.
func isIPOrLocalhost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || host == "localhost"
}

// placeholderWarning returns a warning if a secret could occur in ordinary text, or "". It does not quote the secret.
func placeholderWarning(secret string) string {
	const shortBytes, phraseBytes = 12, 24
	secret = strings.TrimSpace(secret)
	words := strings.Trim(strings.ToLower(secret), "abcdefghijklmnopqrstuvwxyz-_ ") == ""
	switch {
	case secret == "":
		return ""
	case len(secret) < shortBytes || words && len(secret) <= phraseBytes:
		return "the secret looks like a placeholder, and the proxy replaces it with asterisks wherever it occurs in a response, unless it has fewer than 4 characters; if the origin needs no key, store a long random string"
	}
	return ""
}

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

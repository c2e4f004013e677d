package credential

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxPutAttempts limits how often Put starts over because the credential changed concurrently.
const maxPutAttempts = 16

// Put creates or updates a credential. Omitted settings keep their stored values unless in.Replace
// is set. In-flight calls keep using the old secret.
func (n *Credentials) Put(ctx context.Context, in api.NewCredential) (api.Credential, error) {
	if n.ring == nil {
		return api.Credential{}, problem.NoKeyForSecrets()
	}
	if err := n.Upgraded(ctx, "credentials"); err != nil {
		return api.Credential{}, err
	}
	for attempt := 1; ; attempt++ {
		v, err := n.tryPut(ctx, in)
		if err == nil || problem.From(err).Code != "revision_conflict" || attempt == maxPutAttempts {
			return v, err
		}
	}
}

// tryPut merges the update with the stored credential and writes the result. If the credential changed after
// tryPut read it, the write fails with revision_conflict rather than overwrite that change.
func (n *Credentials) tryPut(ctx context.Context, in api.NewCredential) (api.Credential, error) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return api.Credential{}, problem.From(err)
	}
	old := (*n.all.Load())[in.Name]
	if old != nil {
		if !visible(new(api.CallerOf(ctx)), old.Fleet) {
			return api.Credential{}, problem.NameTaken("credential", in.Name)
		}
		if err := n.MayChange(ctx, control.ObjectIn(control.TableCredentials, in.Name)); err != nil {
			return api.Credential{}, err
		}
	}
	in.FleetManaged = in.FleetManaged || api.CallerOf(ctx).Fleet != ""
	x, err := n.merge(&in, old)
	if err != nil {
		return api.Credential{}, err
	}
	if err := n.admit(ctx, x.Fleet); err != nil {
		return api.Credential{}, err
	}
	if err := n.requireFormats(ctx, &x); err != nil {
		return api.Credential{}, err
	}
	update := &control.CredentialUpdate{Credential: x}
	if old != nil {
		update.Expect = control.CredentialDigest(old.Credential)
	}
	var c ledger.Command = update
	if in.FleetManaged {
		if c, err = n.managed(ctx, x.Fleet, c); err != nil {
			return api.Credential{}, err
		}
	} else if n.FormatOf(spec.ControlShard) < ledger.Format3 { // older formats have no compare-and-swap
		c = &control.CredentialPut{Credential: x}
	}
	if err := n.change(ctx, in.Name, c); err != nil {
		return api.Credential{}, err
	}
	x.Millis = n.LedgerMillis()
	n.EndHolds(x.Name) // an unchanged put keeps the version that holds refer to
	out := credentialToAPI(&x, in.FleetManaged)
	out.Warning = strings.Trim(placeholderWarning(in.Secret)+"; "+classWarning(old, x.DataClasses), "; ")
	if old != nil {
		out.Warning = strings.Trim(out.Warning+"; "+removalWarning(old.Credential, &x), "; ")
		n.reprice(ctx, x.Name)
	}
	if reason, remedy := n.leaseAdvice(&x); reason != "" {
		out.Advice = reason + "; " + remedy
	}
	return out, nil
}

// requireFormats rejects the settings that the cluster's ledger format cannot store.
func (n *Credentials) requireFormats(ctx context.Context, x *control.Credential) error {
	if err := n.requirePricingFormat(ctx, x); err != nil {
		return err
	}
	if slices.ContainsFunc(x.Allow, needsFormat3) {
		if err := n.RequireFormat(ctx, ledger.Format3, "rules for redirects and encoded slashes"); err != nil {
			return err
		}
	}
	if x.Restricted() {
		if err := n.RequireFormat(ctx, ledger.Format5, "a credential's models and data classes"); err != nil {
			return err
		}
	}
	if isMCP(x) {
		if err := n.RequireFormat(ctx, ledger.Format6, "a credential for an MCP server"); err != nil {
			return err
		}
	}
	if x.NeedsFormat7() {
		return n.RequireFormat(ctx, ledger.Format7, "a credential with while lease, a result class or masked arguments")
	}
	return nil
}

// standardClasses are the data classes of the Agent Transaction Protocol and of the built-in rule packs.
var standardClasses = []string{"public", "internal", "confidential", "restricted", "personal", "special_category", "clinical", "high_risk", "biometric"}

// classWarning names the added data classes that may be mistyped, or returns "". old may be nil.
func classWarning(old *Parsed, classes []string) string {
	unusual := slices.DeleteFunc(slices.Clone(classes), func(class string) bool {
		same := func(other string) bool { return pattern.Normal(other) == pattern.Normal(class) }
		return slices.ContainsFunc(standardClasses, same) || old != nil && slices.ContainsFunc(old.DataClasses, same)
	})
	if len(unusual) == 0 {
		return ""
	}
	return fmt.Sprintf("check the spelling of --data-class %q: the standard classes are %s", strings.Join(unusual, ","), strings.Join(standardClasses, ", "))
}

// removalWarning names the entries that an update has removed from a credential's lists, or returns "".
func removalWarning(old, next *control.Credential) string {
	var removed []string
	note := func(flag string, before, after []string) {
		for _, entry := range before {
			model, _, isPrice := strings.Cut(entry, "=")
			kept := func(s string) bool { return s == entry || isPrice && strings.HasPrefix(s, model+"=") }
			if !slices.ContainsFunc(after, kept) {
				removed = append(removed, flagText(flag, entry))
			}
		}
	}
	note("allow", old.Allow, next.Allow)
	note("agent", old.Agents, next.Agents)
	note("price", old.Prices, next.Prices)
	note("model", old.Models, next.Models)
	note("data-class", old.DataClasses, next.DataClasses)
	note("mask-argument", old.MaskedArguments, next.MaskedArguments)
	if old.ResultClass != "" && next.ResultClass == "" {
		removed = append(removed, flagText("result-class", old.ResultClass))
	}
	if isMCP(old) && !isMCP(next) {
		removed = append(removed, "--mcp")
	}
	if len(removed) == 0 {
		return ""
	}
	return "removed from credential " + old.Name + ": " + strings.Join(removed, " ") + "; a list replaces the stored list, so repeat the entries that you want to keep"
}

// merge completes and validates the update, and returns the credential to store. old is the current credential, or nil.
func (n *Credentials) merge(in *api.NewCredential, old *Parsed) (x control.Credential, err error) {
	if old != nil && old.FleetManaged && !in.FleetManaged && in.Secret != "" {
		// The credential now holds a cluster administrator's secret, so the fleet must not have chosen where it goes.
		if in.Origin == "" {
			return x, problem.InvalidCredential.Errorf("fleet %s manages credential %s; give the origin to take it over, or set fleet_managed to leave the new secret to the fleet", old.Fleet, old.Name)
		}
		trusted := *old.Credential
		trusted.CA = ""
		old = newOpen(&trusted, false)
	}
	if old != nil && !in.Replace {
		inherit(in, credentialToAPI(old.Credential, old.FleetManaged))
	}
	if old != nil && old.FleetManaged && in.Secret == "" && in.FleetID == old.Fleet {
		in.FleetManaged = true
	}
	if err := check(in); err != nil {
		return x, err
	}
	if err := n.checkHosts(in.Origin, in.Allow, in.FleetManaged); err != nil {
		return x, err
	}
	x = control.Credential{Name: in.Name, Origin: in.Origin, Header: in.Header, Allow: in.Allow, Fleet: in.FleetID,
		Agents: in.Agents, Registered: in.While == api.WhileRegistered, CA: in.CA, ModelAPI: in.ModelAPI, Models: in.Models, DataClasses: in.DataClasses, By: in.By,
		NeedsLease: in.While == api.WhileLease, ResultClass: in.ResultClass, MaskedArguments: in.MaskedArguments}
	if in.MCP {
		x.ModelAPI = mcpAPI
	}
	setPricing(&x, in)
	if in.Secret == "" {
		if old == nil || purpose(old.Credential) != purpose(&x) || old.CA != in.CA {
			return x, problem.InvalidCredential.Errorf("the secret is required, unless you update a credential without changing its origin, CA or header")
		}
		x.Key, x.Sealed = old.Key, old.Sealed // the same ciphertext makes an unchanged put a no-op
		_, err = n.secret(old)
		return x, err
	}
	key := n.ring.Now().Keys[0]
	x.Key, x.Sealed = key.Authority(), key.Seal([]byte(in.Secret), purpose(&x))
	return x, nil
}

// inherit copies the stored settings that an update omits, so that replacing a secret does not remove any
// restriction. To clear a list setting, the update must give an empty, non-nil list.
func inherit(in *api.NewCredential, old api.Credential) {
	in.Origin, in.Header = cmp.Or(in.Origin, old.Origin), cmp.Or(in.Header, old.Header)
	in.FleetID, in.While = cmp.Or(in.FleetID, old.FleetID), cmp.Or(in.While, old.While)
	if strings.EqualFold(strings.TrimSuffix(in.Origin, "/"), old.Origin) { // a CA is trusted for one origin only
		in.CA = cmp.Or(in.CA, old.CA)
	}
	if in.Allow == nil {
		in.Allow = old.Allow
	}
	if in.Agents == nil {
		in.Agents = old.Agents
	}
	if in.Models == nil {
		in.Models = old.Models
	}
	if in.DataClasses == nil {
		in.DataClasses = old.DataClasses
	}
	if in.Prices == nil {
		in.Prices = old.Prices
	}
	if in.PriceTable == nil {
		in.PriceTable = old.PriceTable
	}
	if in.MaskedArguments == nil {
		in.MaskedArguments = old.MaskedArguments
	}
	in.ResultClass = cmp.Or(in.ResultClass, old.ResultClass)
	in.MCP = in.MCP || old.MCP
	if in.MCP && old.ModelAPI == metering.NoAPI { // MCP implies it
		old.ModelAPI = ""
	}
	in.Preset, in.ModelAPI = cmp.Or(in.Preset, old.Preset), cmp.Or(in.ModelAPI, old.ModelAPI)
}

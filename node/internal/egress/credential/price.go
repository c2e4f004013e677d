package credential

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// builtInPrices describes the price table of the presets.
const builtInPrices = "US dollars as of " + metering.BuiltInDate + ", from " + metering.BuiltInSource

// FallbackPrice describes the price of a model that has none.
var FallbackPrice = "the fallback price of " + strings.TrimPrefix(metering.FallbackRule, "*=") + " per million tokens"

// PriceRemedy says how to give a credential's models a price.
func PriceRemedy(name string) string {
	return fmt.Sprintf("run quorate credential put %s --keep --price MODEL=IN/OUT; give --price for each model, or --prices FILE", name)
}

// presetMarks identify the credentials of each preset, which earlier releases stored without its name.
var presetMarks = map[string]struct {
	origin, header string
	allow          []string
}{
	"anthropic": {"https://api.anthropic.com", "X-Api-Key: @-", []string{"POST /v1/messages/**", "GET /v1/models/**"}},
	"openai":    {"https://api.openai.com", "Authorization: Bearer @-", []string{"POST /v1/responses/**", "GET /v1/models/**"}},
	"google":    {"https://generativelanguage.googleapis.com", "X-Goog-Api-Key: @-", []string{"POST /v1beta/models/**", "GET /v1beta/models/**"}},
}

// presetOf returns a credential's preset: the stored one, or the one that has its origin, or its header and rules.
func presetOf(x *control.Credential) string {
	if x.Preset != "" || isMCP(x) {
		return x.Preset
	}
	found := ""
	for name, p := range presetMarks {
		if x.Origin == p.origin {
			return name
		}
		if x.Header == p.header && slices.Contains(x.Allow, p.allow[0]) && slices.Contains(x.Allow, p.allow[1]) {
			found = name
		}
	}
	return found
}

// presets are also the names of their APIs.
var presets = []string{"anthropic", "openai", "google", "bedrock", "ollama"}

// otherAPI is a model API without a preset.
const otherAPI = "other"

func hasBuiltInPrices(preset string) bool { return presetMarks[preset].origin != "" }

// modelAPIOf returns the API that a credential declares or implies, or "".
func modelAPIOf(x *control.Credential) string {
	if isMCP(x) {
		return metering.NoAPI
	}
	if len(x.Prices) > 0 || x.PriceTable != "" {
		return cmp.Or(x.ModelAPI, presetOf(x), otherAPI)
	}
	return cmp.Or(x.ModelAPI, presetOf(x))
}

func pricingOf(x *control.Credential) *metering.Prices {
	s := metering.Settings{Rules: x.Prices, Table: x.PriceTable, API: modelAPIOf(x)}
	if preset := presetOf(x); hasBuiltInPrices(preset) {
		s.Preset = preset
	}
	if u, err := url.Parse(x.Origin); err == nil {
		s.Host = u.Hostname()
	}
	return metering.NewPrices(s)
}

func checkPrices(in *api.NewCredential) error {
	if in.Preset != "" && !slices.Contains(presets, in.Preset) {
		return problem.InvalidCredential.Errorf("preset is %.64q; must be one of %s", in.Preset, strings.Join(presets, ", "))
	}
	if !slices.Contains(append([]string{"", otherAPI, metering.NoAPI}, presets...), in.ModelAPI) {
		return problem.InvalidCredential.Errorf("model_api is %.64q; must be %s, other or none", in.ModelAPI, strings.Join(presets, ", "))
	}
	if len(in.Prices) > maxRules {
		return problem.InvalidCredential.Errorf("the credential has %d prices; the limit is %d, so put further ones in a price table", len(in.Prices), maxRules)
	}
	for _, rule := range in.Prices {
		if _, err := metering.ParsePrice(rule); err != nil {
			return problem.InvalidCredential.Errorf("price %.64q is invalid: %v", rule, err)
		}
	}
	size := 0
	for _, rule := range in.PriceTable {
		if _, err := metering.ParsePrice(rule); err != nil {
			return problem.InvalidCredential.Errorf("entry %.64q of the price table is invalid: %v", rule, err)
		}
		if strings.ContainsAny(rule, "\r\n") || rule[0] == '#' {
			return problem.InvalidCredential.Errorf("entry %.64q of the price table must be one line that starts with a model's name", rule)
		}
		size += len(rule) + 1
	}
	if size > control.MaxPriceTableBytes {
		return problem.InvalidCredential.Errorf("the price table has %d bytes; the limit is %d, so keep only the models that you use", size, control.MaxPriceTableBytes)
	}
	if e := spec.CheckText("price_table", in.PriceTable...); e != nil {
		return e
	}
	return nil
}

// setPricing copies the price settings to x. It omits a preset that x implies, so that a preset needs no format 3.
func setPricing(x *control.Credential, in *api.NewCredential) {
	if x.Prices, x.PriceTable = in.Prices, strings.Join(in.PriceTable, "\n"); in.Preset != presetOf(x) {
		x.Preset = in.Preset
	}
}

// requirePricingFormat returns an error if nodes of an earlier release would ignore the price settings of x.
func (n *Credentials) requirePricingFormat(ctx context.Context, x *control.Credential) error {
	if slices.ContainsFunc(slices.Concat(x.Prices, strings.Split(x.PriceTable, "\n")), metering.NeedsFormat8) {
		return n.RequireFormat(ctx, ledger.Format8, "the price options ultrafast, scale and audio_second")
	}
	if x.ModelAPI != "" || x.Preset != "" && !hasBuiltInPrices(x.Preset) {
		return n.RequireFormat(ctx, ledger.Format4, "model_api and the presets bedrock and ollama")
	}
	if n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return nil
	}
	if x.PriceTable != "" || slices.ContainsFunc(x.Prices, func(rule string) bool { return !metering.Basic(rule) }) {
		return n.RequireFormat(ctx, ledger.Format3, "price tables and price options")
	}
	x.Preset = "" // earlier releases accept it with other rules; the credential is then reported to have no prices
	return nil
}

// PriceInput selects a model of a credential.
type PriceInput struct {
	Name  string `path:"name"`
	Model string `query:"model"`
}

var priceSources = [...]string{metering.FromRule: api.PriceFromRule, metering.FromTable: api.PriceFromTable,
	metering.FromBuiltIn: api.PriceFromBuiltIn, metering.FromFallback: api.PriceFromFallback}

// Price returns the price that applies to a model now.
func (n *Credentials) Price(ctx context.Context, in PriceInput) (api.ModelPrice, error) {
	if e := spec.CheckNames("model", in.Model); e != nil {
		return api.ModelPrice{}, e
	}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return api.ModelPrice{}, problem.From(err)
	}
	x, ok := n.Known(in.Name)
	if c := api.CallerOf(ctx); !ok || !visible(&c, x.Fleet) {
		return api.ModelPrice{}, problem.NoCredential(in.Name)
	}
	v := priceToAPI(in.Model, x.Pricing.Resolve(in.Model, n.LedgerMillis()))
	if v.Credential = x.Name; v.Warning != "" {
		v.Warning += fmt.Sprintf(" and is charged %s; %s", FallbackPrice, PriceRemedy(x.Name))
	}
	return v, nil
}

// BuiltInPriceInput selects a model of the built-in table.
type BuiltInPriceInput struct {
	Model string `query:"model"`
}

// BuiltInPrice returns a model's list price. It reads no cluster state, so it needs no leader.
func (n *Credentials) BuiltInPrice(_ context.Context, in BuiltInPriceInput) (api.ModelPrice, error) {
	if e := spec.CheckNames("model", in.Model); e != nil {
		return api.ModelPrice{}, e
	}
	prices := metering.NewPrices(metering.Settings{Preset: "openai"}) // every preset has the whole table
	return priceToAPI(in.Model, prices.Resolve(in.Model, n.LedgerMillis())), nil
}

func priceToAPI(model string, p *metering.Price) api.ModelPrice {
	v := api.ModelPrice{Model: model, Source: priceSources[p.Source], Rule: p.Rule}
	for _, r := range p.Rates {
		v.Rates = append(v.Rates, api.TokenRates{ServiceTier: r.Tier, AboveTokens: r.Above, Input: r.In.Money(), Output: r.Out.Money(),
			CacheRead: r.CacheRead.Money(), CacheWrite: r.CacheWrite.Money(), CacheWrite1h: r.CacheWrite1h.Money()})
	}
	switch p.Source {
	case metering.FromBuiltIn:
		v.BuiltIn = builtInPrices
	case metering.FromFallback:
		v.Warning = fmt.Sprintf("model %q has no price", model)
	}
	return v
}

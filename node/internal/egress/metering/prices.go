package metering

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/internal/pattern"
)

// Source is where a price comes from. A lower source wins.
type Source int

// Sources of prices.
const (
	FromRule Source = iota
	FromTable
	FromBuiltIn
	FromFallback
)

// FallbackRule is the price of a model that has none. It is that of an expensive model, so that a
// budget errs on the side of stopping early.
const FallbackRule = "*=10/50/1/12.5"

var fallback = parseRules([]string{FallbackRule}, FromFallback)[0]

// Fallback returns the parsed [FallbackRule].
func Fallback() *Price { return fallback }

// NoAPI declares that an origin serves no models.
const NoAPI = "none"

// Settings are the price settings of a credential.
type Settings struct {
	Rules  []string // the first match wins
	Table  string   // one rule per line
	Preset string   // the built-in table applies unless it is empty
	API    string   // the model API, or [NoAPI]; empty if it is not declared
	Host   string   // of the origin; selects among a table's providers
}

// Prices resolves the model names of one credential. It is safe for concurrent use.
type Prices struct {
	rules   []*Price
	tables  []func() *table // in the order of their sources; parsed on first use
	api     string
	Charged atomic.Bool // calls have reported usage, so unknown endpoints are not free

	mu    sync.Mutex
	day   int64 // the day for which cache is valid
	cache map[string]*Price
}

// maxCached limits the resolved names that Prices remembers.
const maxCached = 256

// NewPrices returns the prices for the settings.
func NewPrices(s Settings) *Prices {
	p := &Prices{rules: parseRules(s.Rules, FromRule), api: s.API}
	if s.Table != "" {
		p.tables = append(p.tables, sync.OnceValue(func() *table { return newTable(s.Table, FromTable, s.serves) }))
	}
	if s.Preset != "" {
		p.tables = append(p.tables, builtIn)
	}
	return p
}

// parseRules skips comments and invalid rules. Stored rules were validated.
func parseRules(rules []string, source Source) (list []*Price) {
	for _, rule := range rules {
		if p, err := ParsePrice(rule); err == nil && (source == FromRule || rule[0] != '#') {
			p.Source = source
			list = append(list, p)
		}
	}
	return list
}

// serves reports whether the origin belongs to a provider, as LiteLLM names it.
func (s Settings) serves(provider string) bool {
	switch provider {
	case "gemini":
		return s.Preset == "google"
	case "openai", "anthropic": // also labels of Azure's hosts
		return s.Host == "api."+provider+".com"
	}
	return slices.Contains(strings.Split(s.Host, "."), strings.TrimSuffix(provider, "_ai"))
}

// Any reports whether the credential has any prices.
func (p *Prices) Any() bool { return len(p.rules)+len(p.tables) > 0 }

// Resolve returns the price of a model at a time in Unix milliseconds.
func (p *Prices) Resolve(model string, now int64) *Price {
	p.mu.Lock()
	defer p.mu.Unlock()
	if day := now / (24 * 3600 * 1000); p.cache == nil || day != p.day || len(p.cache) >= maxCached {
		p.day, p.cache = day, map[string]*Price{}
	}
	if p.cache[model] == nil {
		names := spellings(model)
		found := p.matchRule(names, now)
		for _, load := range p.tables {
			found = cmp.Or(found, load().find(names, now))
		}
		p.cache[model] = cmp.Or(found, fallback)
	}
	return p.cache[model]
}

// matchRule returns the first rule that matches any of a model's names. A rule for one snapshot wins
// over an earlier rule that matches only the undated name.
func (p *Prices) matchRule(names []string, now int64) *Price {
	first := func(names []string) *Price {
		for _, x := range p.rules {
			if x.from <= now && slices.ContainsFunc(names, func(name string) bool { return pattern.Match(x.Model, name) }) {
				return x
			}
		}
		return nil
	}
	if x := first(names[:1]); x != nil && x.Model != pattern.Any {
		return x
	}
	return first(names)
}

package metering

import (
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

var fallback, _ = ParsePrice(FallbackRule)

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
	table   func() *table // nil if there is none; parsed on first use
	builtIn bool
	api     string
	Charged atomic.Bool // calls have reported usage, so unknown endpoints are not free

	mu    sync.Mutex
	day   int64 // the day for which cache is valid
	cache map[string]Resolved
}

// maxCached limits the resolved names that Prices remembers.
const maxCached = 256

// Resolved is the price that applies to a model.
type Resolved struct {
	*Price
	Source Source
}

// NewPrices returns the prices for the settings. It ignores invalid rules.
func NewPrices(s Settings) *Prices {
	p := &Prices{builtIn: s.Preset != "", api: s.API}
	for _, rule := range s.Rules {
		if x, err := ParsePrice(rule); err == nil {
			p.rules = append(p.rules, x)
		}
	}
	if s.Table != "" {
		p.table = sync.OnceValue(func() *table { return newTable(s.Table, s.serves) })
	}
	return p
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
func (p *Prices) Any() bool { return len(p.rules) > 0 || p.table != nil || p.builtIn }

// Resolve returns the price of a model at a time in Unix milliseconds.
func (p *Prices) Resolve(model string, now int64) Resolved {
	p.mu.Lock()
	defer p.mu.Unlock()
	if day := now / (24 * 3600 * 1000); p.cache == nil || day != p.day || len(p.cache) >= maxCached {
		p.day, p.cache = day, map[string]Resolved{}
	}
	r, ok := p.cache[model]
	if !ok {
		r = p.resolve(spellings(model), now)
		p.cache[model] = r
	}
	return r
}

func (p *Prices) resolve(names []string, now int64) Resolved {
	found := [...]*Price{FromRule: p.matchRule(names, now), FromFallback: fallback}
	if p.table != nil {
		found[FromTable] = p.table().find(names, now)
	}
	if p.builtIn {
		found[FromBuiltIn] = builtIn().find(names, now)
	}
	source := slices.IndexFunc(found[:], func(x *Price) bool { return x != nil })
	return Resolved{found[source], Source(source)}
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

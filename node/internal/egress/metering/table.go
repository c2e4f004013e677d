package metering

import (
	"cmp"
	_ "embed" // for the built-in table
	"maps"
	"slices"
	"strings"
	"sync"
)

// The origin of the built-in table.
const (
	BuiltInDate   = "2026-10-15"
	BuiltInSource = "Pydantic's genai-prices 0.1.13"
)

//go:embed prices.txt
var builtInText string

var builtIn = sync.OnceValue(func() *table { return newTable(builtInText, FromBuiltIn, nil) })

// table holds prices by model name. Its names are lowercase and have no wildcards.
type table struct {
	exact map[string][]*Price // newest first; a name has several prices only if they take effect on different days
	other map[string]string   // keys of exact, by the name without its provider prefix or its date
}

// newTable parses one rule per line. An entry "PROVIDER/NAME" replaces "NAME" if own accepts the provider.
func newTable(text string, source Source, own func(provider string) bool) *table {
	t := &table{exact: map[string][]*Price{}, other: map[string]string{}}
	prices := parseRules(strings.Split(text, "\n"), source)
	slices.SortStableFunc(prices, func(a, b *Price) int { return cmp.Compare(b.from, a.from) })
	for _, p := range prices {
		name := strings.ToLower(p.Model)
		t.exact[name] = append(t.exact[name], p)
	}
	names := slices.Sorted(maps.Keys(t.exact)) // of several snapshots, the newest comes last and wins
	for _, name := range names {
		provider, rest, ok := strings.Cut(name, "/")
		if !ok {
			continue
		}
		if own != nil && own(provider) {
			t.exact[rest] = t.exact[name]
		}
		if first, seen := t.other[rest]; !seen {
			t.other[rest] = name
		} else if first != "" && !samePrice(t.exact[first][0], t.exact[name][0]) {
			t.other[rest] = "" // the providers disagree, so the price is unknown
		}
	}
	for _, name := range names {
		if short := undated(name); short != name {
			t.other[short] = name
		}
	}
	return t
}

func samePrice(a, b *Price) bool {
	return a.Rates[0].In == b.Rates[0].In && a.Rates[0].Out == b.Rates[0].Out
}

// find returns the price of the first name that has one, or nil. Exact entries come before all others.
func (t *table) find(names []string, now int64) *Price {
	for _, name := range names {
		names = append(names, t.other[name])
	}
	for _, name := range names {
		if i := slices.IndexFunc(t.exact[name], func(p *Price) bool { return p.from <= now }); i >= 0 {
			return t.exact[name][i]
		}
	}
	return nil
}

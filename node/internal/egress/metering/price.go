package metering

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Rate is the price of a million tokens, in billionths of a currency unit.
type Rate uint64

// Money returns the price of a million tokens in currency units.
func (r Rate) Money() float64 { return float64(r) / 1e9 }

// maxRate is the highest accepted price per million tokens. Up to it, a float64 holds nine decimals exactly.
const maxRate = 1e5

// Service tiers that have their own prices. The standard tier is "".
const (
	tierBatch    = "batch"
	tierFlex     = "flex"
	tierPriority = "priority"
	tierFast     = "fast"

	tierUltrafast = "ultrafast" // since format 8, like the next
	tierScale     = "scale"
)

var pricedTiers = []string{tierBatch, tierFlex, tierPriority, tierFast, tierUltrafast, tierScale}

// Rates are the token prices of one service tier, for prompts of more than Above tokens.
type Rates struct {
	Tier                                         string
	Above                                        uint64
	In, Out, CacheRead, CacheWrite, CacheWrite1h Rate
}

// mediaRates are the prices of audio or image tokens. Zero means the price of text.
type mediaRates struct{ in, out, cacheRead Rate }

// Price is a parsed price rule.
type Price struct {
	Model  string // name or pattern
	Rule   string // as written
	Source Source
	Rates  []Rates // the first is the standard tier
	MaxOut uint64  // output limit of the model; zero if unknown

	media     [numMedia]mediaRates
	reasoning Rate
	search    Rate  // per thousand web searches
	hasSearch bool  // search is set, even if to zero
	request   Rate  // per thousand requests
	second    Rate  // per second of audio
	hasSecond bool  // second is set, even if to zero
	from      int64 // Unix milliseconds at which the price takes effect
}

// ParsePrice parses a rule of the form
//
//	MODEL=IN/OUT[/CACHE_READ[/CACHE_WRITE[/CACHE_WRITE_1H]]] [OPTION=VALUE]...
//
// docs/reference/price-rules.md lists the options.
func ParsePrice(rule string) (*Price, error) {
	model, rest, _ := strings.Cut(rule, "=")
	fields := strings.Fields(rest)
	if model == "" || len(fields) == 0 {
		return nil, errors.New("it must have the form MODEL=IN/OUT (cost per million tokens)")
	}
	p := &Price{Model: model, Rule: rule}
	if err := p.addRates("", 0, fields[0]); err != nil {
		return nil, err
	}
	for _, option := range fields[1:] {
		name, value, _ := strings.Cut(option, "=")
		if err := p.setOption(name, value); err != nil {
			return nil, fmt.Errorf("option %.32q: %w", name, err)
		}
	}
	return p, nil
}

// Basic reports whether a valid rule uses only the syntax that releases before ledger format 3 understand.
func Basic(rule string) bool {
	_, rest, _ := strings.Cut(rule, "=")
	return !strings.Contains(rest, " ") && strings.Count(rest, "/") < 4
}

// NeedsFormat8 reports whether releases before ledger format 8 would ignore a valid rule.
func NeedsFormat8(rule string) bool {
	p, err := ParsePrice(rule)
	isNew := func(r Rates) bool { return r.Tier == tierUltrafast || r.Tier == tierScale }
	return err == nil && (p.hasSecond || slices.ContainsFunc(p.Rates, isNew))
}

func (p *Price) setOption(name, value string) (err error) {
	var r [5]Rate
	switch name {
	case "audio", "image":
		r, _, err = parseRates(value, 2, 3)
		p.media[labels[name]] = mediaRates{r[0], r[1], r[2]}
	case "reasoning":
		r, _, err = parseRates(value, 1, 1)
		p.reasoning = r[0]
	case "search":
		r, _, err = parseRates(value, 1, 1)
		p.search, p.hasSearch = r[0], true
	case "request":
		r, _, err = parseRates(value, 1, 1)
		p.request = r[0]
	case "audio_second":
		r, _, err = parseRates(value, 1, 1)
		p.second = r[0]
		p.hasSecond = true
	case "max_output":
		p.MaxOut, err = parseTokens(value)
	case "from":
		day, bad := time.Parse(time.DateOnly, value)
		if p.from = day.UnixMilli(); bad != nil {
			err = fmt.Errorf("%.32q is not a date of the form YYYY-MM-DD", value)
		}
	default:
		return p.addTier(name, value)
	}
	return err
}

// addTier adds the option above:TOKENS, TIER or TIER:TOKENS.
func (p *Price) addTier(name, value string) (err error) {
	tier, size, sized := strings.Cut(name, ":")
	switch {
	case tier == "above" && sized:
		tier = ""
	case !slices.Contains(pricedTiers, tier):
		return errors.New("unknown option; use above:TOKENS, batch, flex, priority, fast, ultrafast, scale, audio, audio_second, image, reasoning, search, request, max_output or from")
	}
	var above uint64
	if sized {
		if above, err = parseTokens(size); err != nil {
			return err
		}
	}
	return p.addRates(tier, above, value)
}

func (p *Price) addRates(tier string, above uint64, list string) error {
	r, n, err := parseRates(list, 2, 5)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(p.Rates, func(x Rates) bool { return x.Tier == tier && x.Above == above }) {
		return errors.New("it is given twice")
	}
	for i := n; i < 4; i++ {
		r[i] = r[0]
	}
	if n < 5 {
		r[4] = max(2*r[0], r[3]) // Anthropic's ratio
	}
	p.Rates = append(p.Rates, Rates{tier, above, r[0], r[1], r[2], r[3], r[4]})
	return nil
}

// parseRates parses prices that are separated by slashes, and returns their number.
func parseRates(list string, least, most int) (r [5]Rate, n int, err error) {
	parts := strings.Split(list, "/")
	if len(parts) < least || len(parts) > most {
		return r, 0, fmt.Errorf("%.64q must be %d to %d prices per million tokens, separated by slashes", list, least, most)
	}
	for i, part := range parts {
		f, err := strconv.ParseFloat(part, 64)
		if err != nil || !(f >= 0 && f <= maxRate) {
			return r, 0, fmt.Errorf("%.32q must be a number from 0 to %d", part, int(maxRate))
		}
		if r[i] = Rate(math.Round(f * 1e9)); f > 0 {
			r[i] = max(r[i], 1)
		}
	}
	return r, len(parts), nil
}

func parseTokens(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil || n == 0 || n > maxTokens {
		return 0, fmt.Errorf("%.32q must be a positive number of tokens", s)
	}
	return n, nil
}

// ratesFor returns the rates for a prompt in a service tier. A tier without its own rates costs the
// standard ones, and a batch half of them.
func (p *Price) ratesFor(tier string, prompt uint64) Rates {
	best := -1
	for i, r := range p.Rates {
		if r.Tier == tier && (r.Above == 0 || prompt > r.Above) && (best < 0 || r.Above > p.Rates[best].Above) {
			best = i
		}
	}
	switch {
	case best >= 0:
		return p.Rates[best]
	case tier == tierFast:
		return p.ratesFor(tierPriority, prompt)
	}
	r := p.ratesFor("", prompt)
	if tier == tierBatch {
		for _, x := range []*Rate{&r.In, &r.Out, &r.CacheRead, &r.CacheWrite, &r.CacheWrite1h} {
			*x = (*x + 1) / 2
		}
	}
	return r
}

// addCost adds the cost of u to sum.
func (p *Price) addCost(sum *amount, u *usage, tier string) {
	r := p.ratesFor(tier, u.in+u.cacheRead+u.cacheWrite+u.cacheWrite1h)
	in, out, read := u.in, u.out, u.cacheRead
	part := func(of *uint64, tokens uint64, rate Rate) {
		tokens = min(tokens, *of)
		*of -= tokens
		sum.add(tokens, rate)
	}
	for kind, m := range p.media {
		part(&in, u.media[kind].in, cmp.Or(m.in, r.In))
		part(&out, u.media[kind].out, cmp.Or(m.out, r.Out))
		part(&read, u.media[kind].cacheRead, cmp.Or(m.cacheRead, r.CacheRead))
	}
	part(&out, u.reasoning, cmp.Or(p.reasoning, r.Out))
	sum.add(in+u.toolIn, r.In)
	sum.add(out, r.Out)
	sum.add(read, r.CacheRead)
	sum.add(u.cacheWrite, r.CacheWrite)
	sum.add(u.cacheWrite1h, r.CacheWrite1h)
	sum.add(u.searches*1000, p.search)
	sum.add(u.requests*1000, p.request)
	sum.add(u.audioMillis*1000, p.second)
}

// Limits on one call. Larger values are capped, so that sums cannot overflow.
const (
	maxTokens = 1_000_000_000_000
	maxNano   = 1_000_000_000_000_000 // a million currency units
)

// amount is an exact 128-bit sum of tokens times rates, in millionths of a nano unit.
type amount struct{ hi, lo uint64 }

func (a *amount) add(tokens uint64, r Rate) {
	hi, lo := bits.Mul64(tokens, uint64(r))
	var carry uint64
	a.lo, carry = bits.Add64(a.lo, lo, 0)
	a.hi = min(a.hi+hi+carry, 1<<60)
}

// nano rounds the sum half up to billionths of a currency unit. Only a sum of zero is free.
func (a amount) nano() uint64 {
	const million = 1_000_000
	if a == (amount{}) {
		return 0
	}
	if a.add(1, million/2); a.hi >= million {
		return maxNano
	}
	n, _ := bits.Div64(a.hi, a.lo, million)
	return min(max(n, 1), maxNano)
}

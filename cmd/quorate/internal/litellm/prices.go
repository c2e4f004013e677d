package litellm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/quorate/quorate/node/api/textfile"
)

// Limits of a price rule.
const (
	maxPrice     = 1e5 // per million tokens
	maxNameBytes = 256
)

// Table is the content of a price file.
type Table struct {
	Rules   []string // sorted by model
	Other   int      // entries that are not priced by the token or the call
	Invalid []string // entries that were left out, each with the reason
}

// Parse reads a price file that is already decoded to UTF-8.
func Parse(text []byte) (t Table, err error) {
	if text, err = textfile.JSON(text); err != nil {
		return t, err
	}
	var entries map[string]json.RawMessage
	if json.Unmarshal(text, &entries) != nil {
		return t, errors.New("the file must be a JSON object with one member for each model")
	}
	delete(entries, "sample_spec") // documents the format
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		switch rule, err := convert(strings.TrimSpace(name), entries[name]); {
		case err != nil:
			t.Invalid = append(t.Invalid, fmt.Sprintf("%.80q: %v", name, err))
		case rule == "":
			t.Other++
		default:
			t.Rules = append(t.Rules, rule)
		}
	}
	switch {
	case len(t.Rules) > 0:
		return t, nil
	case len(t.Invalid) > 0:
		return t, fmt.Errorf("the file has no valid prices; entry %s", t.Invalid[0])
	}
	return t, errors.New("the file has no model with input_cost_per_token and output_cost_per_token")
}

// entry is one model's member of the file.
type entry struct {
	fields map[string]any
	err    error // of the first invalid price that was read
}

// number converts a JSON number, which may be quoted.
func number(v any) (float64, bool) {
	if s, ok := v.(string); ok {
		f, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
		return f, err == nil
	}
	f, ok := v.(float64)
	return f, ok
}

// price returns the first of the fields that is set, as a price per million tokens, or "".
func (e *entry) price(names ...string) string {
	for _, name := range names {
		if v := e.fields[name]; v != nil {
			f, ok := number(v)
			if !ok || !(f >= 0 && f*1e6 <= maxPrice) {
				e.err = cmp.Or(e.err, fmt.Errorf("%s is %.40s; it must be a price per token from 0 to %g", name, fmt.Sprint(v), maxPrice/1e6))
			}
			return decimal(f * 1e6)
		}
	}
	return ""
}

// decimal formats a price with the nine decimals that a rule keeps. It does not round a price to zero.
func decimal(f float64) string {
	if f > 0 {
		f = max(f, 1e-9)
	}
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(f, 'f', 9, 64), "0"), ".")
}

// rates are the prices of input, output, cache reads, cache writes and one-hour cache writes; "" if unset.
type rates [5]string

// rates returns the prices whose fields end with suffix.
func (e *entry) rates(suffix string) rates {
	return rates{e.price("input_cost_per_token" + suffix), e.price("output_cost_per_token" + suffix),
		e.price("cache_read_input_token_cost"+suffix, "input_cost_per_token_cache_hit"+suffix),
		e.price("cache_creation_input_token_cost" + suffix), e.price("cache_creation_input_token_cost_above_1hr" + suffix)}
}

// or completes r from the standard prices. The price of one-hour writes follows r's input price instead.
func (r rates) or(standard rates) rates {
	for i := range 4 {
		r[i] = cmp.Or(r[i], standard[i])
	}
	return r
}

func (r rates) String() string {
	list := r[:]
	for list[len(list)-1] == "" {
		list = list[:len(list)-1]
	}
	for i := range list {
		list[i] = cmp.Or(list[i], r[0])
	}
	return strings.Join(list, "/")
}

// convert returns the rule for an entry, or "" if the model is not priced by the token or the call.
func convert(name string, raw json.RawMessage) (string, error) {
	e := new(entry)
	if json.Unmarshal(raw, &e.fields) != nil {
		return "", errors.New("it is not an object")
	}
	standard, options := e.rates(""), []string(nil)
	if tiers, _ := e.fields["tiered_pricing"].([]any); standard[0] == "" && len(tiers) > 0 {
		standard, options = e.ranges(tiers)
	}
	standard[1] = cmp.Or(standard[1], e.price("output_cost_per_image_token", "output_cost_per_audio_token"))
	mode, _ := e.fields["mode"].(string)
	if mode == "embedding" || mode == "rerank" || mode == "moderation" || mode == "" && strings.Contains(name, "embed") {
		standard[1] = cmp.Or(standard[1], "0")
	}
	if fee := e.requestFee(); fee != "" {
		if options = append(options, "request="+fee); standard[0] == "" && cmp.Or(standard[1], "0") == "0" {
			standard[0], standard[1] = "0", "0"
		}
	}
	switch {
	case e.err != nil:
		return "", e.err
	case cmp.Or(standard[1], "0") == "0" && (standard[0] == "" || standard[0] == "0" && e.costsOtherwise()):
		return "", nil
	case standard[0] == "" || standard[1] == "":
		if e.costsOtherwise() {
			return "", nil
		}
		return "", errors.New("it needs both input_cost_per_token and output_cost_per_token")
	case name == "" || name[0] == '#' || len(name) > maxNameBytes || strings.ContainsFunc(name, func(r rune) bool { return r == '=' || !unicode.IsPrint(r) }):
		return "", errors.New("it is not a valid model name")
	}
	options = append(append(options, e.tiers(standard)...), e.extras(standard)...)
	return strings.Join(append([]string{name + "=" + standard.String()}, options...), " "), e.err
}

// requestFields are the fields with a price for each call.
var requestFields = []string{"input_cost_per_request", "output_cost_per_request", "input_cost_per_query"}

// requestFee returns the price of a thousand calls, or "" if there is none.
func (e *entry) requestFee() string {
	sum := 0.0
	for _, name := range requestFields {
		if v := e.fields[name]; v != nil {
			f, ok := number(v)
			if sum += f * 1e3; !ok || !(f >= 0 && sum <= maxPrice) {
				e.err = cmp.Or(e.err, fmt.Errorf("%s is %.40s; it must be a price per call from 0 to %g", name, fmt.Sprint(v), maxPrice/1e3))
			}
		}
	}
	if sum == 0 {
		return ""
	}
	return decimal(sum)
}

// costsOtherwise reports whether the entry has a price for something other than tokens and calls, such as an image or a second.
func (e *entry) costsOtherwise() bool {
	for name, v := range e.fields {
		if f, _ := number(v); f > 0 && strings.Contains(name, "cost_per") && !strings.Contains(name, "token") && !slices.Contains(requestFields, name) {
			return true
		}
	}
	return false
}

// ranges reads tiered_pricing, a list of prices by the length of the prompt.
func (e *entry) ranges(tiers []any) (standard rates, options []string) {
	seen := map[uint64]bool{}
	for _, tier := range tiers {
		fields, _ := tier.(map[string]any)
		bounds, _ := fields["range"].([]any)
		t := entry{fields: fields}
		r := t.rates("")
		if e.err = cmp.Or(e.err, t.err); len(bounds) == 0 || r[0] == "" || r[1] == "" {
			continue
		}
		switch from := tokens(bounds[0]); {
		case seen[from]:
		case from == 0:
			standard, seen[from] = r, true
		default:
			options, seen[from] = append(options, fmt.Sprintf("above:%d=%s", from, r)), true
		}
	}
	return standard, options
}

// tokens returns a number of tokens, or 0 if v is none.
func tokens(v any) uint64 {
	if f, ok := number(v); ok && f >= 1 && f <= 1e9 {
		return uint64(f)
	}
	return 0
}

// tierField matches the fields for long prompts and for service tiers.
var tierField = regexp.MustCompile(`^(?:in|out)put_cost_per_token((?:_above_([1-9]\d{0,5})k_tokens)?(?:_(batches|flex|priority))?)$`)

func (e *entry) tiers(standard rates) (options []string) {
	for name := range e.fields {
		m := tierField.FindStringSubmatch(name)
		if m == nil || m[1] == "" || e.fields["tiered_pricing"] != nil {
			continue
		}
		option := cmp.Or(strings.TrimSuffix(m[3], "es"), "above")
		if m[2] != "" {
			option += ":" + m[2] + "000"
		}
		options = append(options, option+"="+e.rates(m[1]).or(standard).String())
	}
	slices.Sort(options)
	return slices.Compact(options)
}

// extras returns the options for media, reasoning, web searches and the output limit.
func (e *entry) extras(standard rates) (options []string) {
	for _, kind := range []string{"audio", "image"} {
		in, out, read := e.price("input_cost_per_"+kind+"_token"), e.price("output_cost_per_"+kind+"_token"), e.price("cache_read_input_"+kind+"_token_cost")
		if in+out+read != "" {
			options = append(options, fmt.Sprintf("%s=%s/%s/%s", kind, cmp.Or(in, "0"), cmp.Or(out, "0"), cmp.Or(read, "0")))
		}
	}
	if p := e.price("output_cost_per_reasoning_token"); p != "" && p != standard[1] {
		options = append(options, "reasoning="+p)
	}
	search, _ := e.fields["search_context_cost_per_query"].(map[string]any)
	if f, _ := number(search["search_context_size_medium"]); f > 0 && f*1e3 <= maxPrice {
		options = append(options, "search="+decimal(f*1e3))
	}
	if n := tokens(e.fields["max_output_tokens"]); n > 0 {
		options = append(options, fmt.Sprintf("max_output=%d", n))
	}
	return options
}

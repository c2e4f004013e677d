package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api/textfile"
)

// valueMappers installs parsers for durations, sizes and integers that accept common notations and
// reject ambiguous ones. Size flags must have the tag type:"bytes".
func valueMappers() kong.Option {
	return kong.OptionFunc(func(k *kong.Kong) error {
		whole := valueMapper("number", parseWhole)
		return errors.Join(
			kong.TypeMapper(reflect.TypeFor[time.Duration](), valueMapper("duration", parseDuration)).Apply(k),
			kong.KindMapper(reflect.Int, whole).Apply(k),
			kong.KindMapper(reflect.Int64, whole).Apply(k),
			kong.NamedMapper("bytes", valueMapper("size", parseBytes)).Apply(k))
	})
}

// valueMapper returns a mapper that parses one value into an integer or a pointer to an integer.
func valueMapper(what string, parse func(string) (int64, error)) kong.Mapper {
	return kong.MapperFunc(func(ctx *kong.DecodeContext, target reflect.Value) error {
		t, err := ctx.Scan.PopValue(what)
		if err != nil {
			return err
		}
		n, err := parse(strings.TrimSpace(t.String()))
		if err != nil {
			return err
		}
		if target.Kind() == reflect.Pointer {
			target.Set(reflect.New(target.Type().Elem()))
			target = target.Elem()
		}
		if target.OverflowInt(n) {
			return fmt.Errorf("%s is too large", t)
		}
		target.SetInt(n)
		return nil
	})
}

// zeros matches numbers with a leading zero, which some programs read as octal.
var zeros = regexp.MustCompile(`^[-+]?0[0-9_]+$`)

func parseWhole(s string) (int64, error) {
	if zeros.MatchString(s) {
		return 0, fmt.Errorf("%s could be read as octal: remove the leading zero", s)
	}
	n, err := strconv.ParseInt(s, 0, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not an integer", s)
	}
	return n, nil
}

// days matches the week and day units that time.ParseDuration lacks.
var days = regexp.MustCompile(`^(?:([0-9.]+)w)?(?:([0-9.]+)d)?(.*)$`)

// parseDuration parses a non-negative duration. It also accepts weeks (w) and days (d).
func parseDuration(s string) (int64, error) {
	m := days.FindStringSubmatch(s)
	sum, given := 0.0, false
	for i, unit := range []time.Duration{7 * 24 * time.Hour, 24 * time.Hour} {
		if m == nil || m[i+1] == "" {
			continue
		}
		f, err := strconv.ParseFloat(m[i+1], 64)
		if err != nil {
			return 0, errDuration(s)
		}
		sum, given = sum+f*float64(unit), true
	}
	if m != nil && (m[3] != "" || !given) {
		d, err := time.ParseDuration(m[3])
		if err != nil || given && d < 0 {
			return 0, errDuration(s)
		}
		if d < 0 {
			return 0, fmt.Errorf("%s is negative", s)
		}
		if !given {
			return int64(d), nil
		}
		sum += float64(d)
	}
	if m == nil || sum >= math.MaxInt64 {
		return 0, errDuration(s)
	}
	return int64(sum), nil
}

func errDuration(s string) error {
	return fmt.Errorf("%q is not a duration: want one such as 90s, 15m, 36h or 90d", s)
}

// sizes maps size suffixes to bytes.
var sizes = map[string]float64{"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40}

var sizeForm = regexp.MustCompile(`^([-+]?[0-9]+(?:\.[0-9]+)?) ?([A-Za-z]*)$`)

// parseBytes reads a size such as 10GiB, or a number of bytes.
func parseBytes(s string) (int64, error) {
	m := sizeForm.FindStringSubmatch(s)
	if m == nil || m[2] == "" {
		if n, err := parseWhole(s); err == nil || zeros.MatchString(s) {
			return n, err
		}
		return 0, fmt.Errorf("%q is not a size: want one such as 512MiB or 10GiB, or a number of bytes", s)
	}
	unit, known := sizes[strings.ToLower(m[2])]
	f, err := strconv.ParseFloat(m[1], 64)
	switch {
	case len(m[2]) == 1 && sizes[strings.ToLower(m[2])+"ib"] != 0:
		return 0, fmt.Errorf("%s is ambiguous: write %s%siB (1024) or %s%sB (1000)", s, m[1], strings.ToUpper(m[2]), m[1], strings.ToUpper(m[2]))
	case !known || err != nil:
		return 0, fmt.Errorf("%q is not a size: want one such as 512MiB or 10GiB, or a number of bytes", s)
	case f*unit >= math.MaxInt64 || f*unit != math.Trunc(f*unit):
		return 0, fmt.Errorf("%s is not a whole number of bytes, or is too large", s)
	}
	return int64(f * unit), nil
}

// trimLists trims whitespace around the items of every list and map flag, so "a, b" is read as "a,b". It
// applies to the command line, the environment and the configuration file.
func trimLists() kong.Option {
	plain := kong.NewRegistry().RegisterDefaults()
	return kong.OptionFunc(func(k *kong.Kong) error {
		return errors.Join(
			kong.KindMapper(reflect.Slice, trimmed{plain.ForType(reflect.TypeFor[[]string]())}).Apply(k),
			kong.KindMapper(reflect.Map, trimmed{plain.ForType(reflect.TypeFor[map[string]int]())}).Apply(k))
	})
}

// trimmed is a kong.Mapper that trims list items and then passes them to the mapper that it wraps.
type trimmed struct{ next kong.Mapper }

// Decode implements kong.Mapper. Positional arguments, such as a command after --, are not trimmed.
func (m trimmed) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	sep := ctx.Value.Tag.Sep
	if target.Kind() == reflect.Map {
		sep = ctx.Value.Tag.MapSep
	}
	t := ctx.Scan.Peek()
	if text, ok := t.Value.(string); ok && ctx.Value.Flag != nil && sep != -1 {
		ctx.Scan.Pop()
		text = trimItems(text, string(sep))
		if target.Kind() == reflect.Map {
			text = aroundEquals.ReplaceAllString(text, "=")
		}
		ctx.Scan.PushTyped(text, t.Type)
	}
	return m.next.Decode(ctx, target)
}

// aroundEquals matches "=" and the whitespace around it.
var aroundEquals = regexp.MustCompile(`\s*=\s*`)

// trimItems trims each item and drops empty ones. An escaped separator is part of its item.
func trimItems(text, sep string) string {
	var out []string
	for _, item := range splitItems(text, sep) {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return strings.Join(out, sep)
}

func splitItems(text, sep string) (items []string) {
	from := 0
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++
		case strings.HasPrefix(text[i:], sep):
			items = append(items, text[from:i])
			from = i + len(sep)
		}
	}
	return append(items, text[from:])
}

// yamlConfig reads a flat YAML file whose keys are flag names. Unknown keys are an error.
func yamlConfig(r io.Reader) (kong.Resolver, error) {
	values, err := configValues(r)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	return &yamlResolver{values}, nil
}

// configValues returns a file's values as literal text, so 010 and 1.10 reach their flags
// unchanged. Keys without a value are omitted.
func configValues(r io.Reader) (map[string]any, error) {
	b, err := textfile.ReadAll(r)
	if err != nil {
		return nil, err
	}
	return node.ParseConfigFile(b)
}

type yamlResolver struct{ values map[string]any }

// Validate rejects keys that do not match a flag of any command.
func (y *yamlResolver) Validate(app *kong.Application) error {
	known := map[string]bool{}
	_ = kong.Visit(app, func(n kong.Visitable, next kong.Next) error {
		if f, ok := n.(*kong.Flag); ok {
			known[f.Name] = true
		}
		return next(nil)
	})
	for key := range y.values {
		if known[key] {
			continue
		}
		hint := ""
		if like := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), "_", "-"); known[like] {
			hint = fmt.Sprintf("; did you mean %s?", like)
		}
		return fmt.Errorf("configuration file: unknown flag %q%s", key, hint)
	}
	return nil
}

// Resolve implements kong.Resolver. It skips flags that are set in the environment.
func (y *yamlResolver) Resolve(_ *kong.Context, _ *kong.Path, f *kong.Flag) (any, error) {
	v, ok := y.values[f.Name]
	if !ok || slices.ContainsFunc(f.Envs, func(name string) bool { _, set := os.LookupEnv(name); return set }) {
		return nil, nil
	}
	var items []string
	switch v := v.(type) {
	case []any:
		for _, x := range v {
			if x != nil {
				items = append(items, fmt.Sprint(x))
			}
		}
	case map[string]any:
		for k, x := range v {
			if x == nil {
				return nil, fmt.Errorf("configuration file: %s: %s has no value", f.Name, k)
			}
			items = append(items, fmt.Sprintf("%s=%v", k, x))
		}
		slices.Sort(items)
	default:
		return fmt.Sprint(v), nil
	}
	sep := f.Tag.Sep
	if f.IsMap() {
		sep = f.Tag.MapSep
	}
	if len(items) > 1 && !f.IsSlice() && !f.IsMap() || sep == -1 {
		return nil, errors.New("configuration file: " + f.Name + " takes one value")
	}
	return kong.JoinEscaped(items, sep), nil
}

// withoutEmpty removes the empty strings from list, in place.
func withoutEmpty(list []string) []string {
	return slices.DeleteFunc(list, func(s string) bool { return s == "" })
}

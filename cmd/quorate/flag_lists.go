package main

import (
	"errors"
	"reflect"
	"regexp"
	"strings"

	"github.com/alecthomas/kong"
)

// trimLists trims whitespace around the items of every list and map flag, so "a, b" means a and b.
// It applies to the command line, the environment and the configuration file.
func trimLists() kong.Option {
	plain := kong.NewRegistry().RegisterDefaults()
	return kong.OptionFunc(func(k *kong.Kong) error {
		return errors.Join(
			kong.KindMapper(reflect.Slice, trimmed{plain.ForType(reflect.TypeFor[[]string]())}).Apply(k),
			kong.KindMapper(reflect.Map, trimmed{plain.ForType(reflect.TypeFor[map[string]int]())}).Apply(k))
	})
}

// trimmed trims list items before passing them to the next mapper.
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

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api/textfile"
)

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

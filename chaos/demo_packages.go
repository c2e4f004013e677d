package chaos

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// defaultDemoLimit is the number of packages in a demo that is not quick.
const defaultDemoLimit = 72

// Most of the time of go vet goes into a package's dependencies, including those of its tests: it compiles
// and analyzes each one, and caches the result. Agents that start together on an empty cache all repeat
// that work, and no task finishes meanwhile. A quick demo therefore fills the cache in small steps, and
// then checks packages that need little else. The lists affect only the demo's duration.
var (
	// warmUpPackages are checked one at a time. Each adds a part of the dependencies of package testing.
	warmUpPackages = []string{"internal/bytealg", "internal/oserror", "internal/lazyregexp", "container/list"}

	// smallPackages have tests that import little besides package testing.
	smallPackages = []string{
		"cmp", "compress/bzip2", "compress/lzw", "container/heap", "container/ring", "encoding/ascii85", "encoding/base32",
		"encoding/base64", "encoding/csv", "encoding/hex", "errors", "go/build/constraint", "go/version", "hash/adler32",
		"hash/crc32", "hash/crc64", "html", "image/color", "iter", "maps", "math/cmplx", "path", "regexp/syntax",
		"testing/iotest", "text/scanner", "text/tabwriter", "unicode/utf16", "unicode/utf8",
	}
)

// choose returns the packages to check, in order, out of all that the installed Go release has.
func (c DemoConfig) choose(all []string) []string {
	if !c.Quick {
		return spread(all, cmp.Or(c.Limit, defaultDemoLimit))
	}
	quick := slices.DeleteFunc(slices.Concat(warmUpPackages, smallPackages), func(p string) bool { return !slices.Contains(all, p) })
	others := slices.DeleteFunc(slices.Clone(all), func(p string) bool { return slices.Contains(quick, p) })
	limit := cmp.Or(c.Limit, len(warmUpPackages)+len(smallPackages))
	if limit <= len(quick) {
		return quick[:limit]
	}
	return append(quick, spread(others, limit-len(quick))...)
}

// goroot returns the GOROOT of the installed go command.
func goroot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("chaos: the demo requires the go command: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// packages returns the sorted package directories under root/src, excluding testdata, vendor and
// cmd.
func packages(root string) ([]string, error) {
	src := filepath.Join(root, "src")
	found := map[string]bool{}
	err := filepath.WalkDir(src, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(src, p)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if n := d.Name(); n == "testdata" || n == "vendor" || rel == "cmd" || rel != "." && strings.HasPrefix(n, ".") {
				return filepath.SkipDir
			}
			return nil
		}
		if dir := filepath.ToSlash(filepath.Dir(rel)); strings.HasSuffix(p, ".go") && dir != "." {
			found[dir] = true
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("chaos: standard library: %w", err)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("chaos: no packages under %s", src)
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// spread returns n evenly spaced elements of list.
func spread(list []string, n int) []string {
	if n >= len(list) {
		return list
	}
	out := make([]string, n)
	for i := range out {
		out[i] = list[i*len(list)/n]
	}
	return out
}

package task

import (
	"strings"
	"testing"
)

func TestOverlap(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"a", "a", true},
		{"a", "b", false},
		{"a", "ab", false},
		{"src", "src/a.go", true},
		{"src/a.go", "src/a.go/b", true}, // one of them must be a directory
		{"src", "src2/a.go", false},
		{"src", "src/*.go", true},
		{"src/*", "src/a.go", true},
		{"src/*", "src/x/a.go", false},
		{"src/*", "src", true},
		{"src/*/b", "src/a", true},
		{"src/**", "src", true},
		{"src/**", "src/x/y.go", true},
		{"src/**", "lib/x", false},
		{"**", "a", true},
		{"**/*.md", "src/a.go", false},
		{"**/*.md", "readme.md", true},
		{"**/*.md", "docs/x/readme.md", true},
		{"**/*.md", "**/*.go", false},
		{"**/*.md", "docs/**", true},
		{"docs/**/*.md", "docs/*.md", true},
		{"docs/**/*.md", "src/**/*.md", false},
		{"docs/**/a.md", "docs/x/**/b.md", false},
		{"docs/**/a.md", "docs/x/**/a.md", true},
		{"**/x/**", "a/b/c", false},
		{"**/x/**", "a/x/c", true},
		{"**/x/**", "a/x", true},
		{"*.go", "a*", true},
		{"*.go", "*.md", false},
		{"a?.go", "ab.go", true},
		{"a?.go", "abc.go", false},
		{"a?.go", "aé.go", true},
		{"*é", "?", true},
		{"a*b*c", "axxbyyc", true},
		{"a*b*c", "axxcyyc", false},
		{"a*b*c", "a*c", true},
	} {
		if got := Overlap(c.a, c.b); got != c.want {
			t.Errorf("%s and %s: %v", c.a, c.b, got)
		}
		if got := Overlap(c.b, c.a); got != c.want {
			t.Errorf("%s and %s: %v", c.b, c.a, got)
		}
	}
}

// TestOverlapIsExact compares the result with a brute-force search of all short paths.
func TestOverlapIsExact(t *testing.T) {
	var paths, patterns []string
	var words func(letters []string, n int, prefix string, to *[]string)
	words = func(letters []string, n int, prefix string, to *[]string) {
		if prefix != "" && !strings.HasPrefix(prefix, "/") && !strings.HasSuffix(prefix, "/") && !strings.Contains(prefix, "//") {
			*to = append(*to, prefix)
		}
		if n == 0 {
			return
		}
		for _, l := range letters {
			words(letters, n-1, prefix+l, to)
		}
	}
	words([]string{"a", "b", "/"}, 7, "", &paths)
	words([]string{"a", "b", "/", "*", "?", "**"}, 4, "", &patterns)
	patterns = slicesOf(patterns, func(p string) bool {
		for s := range strings.SplitSeq(p, "/") {
			if s != "**" && strings.Contains(s, "**") {
				return false
			}
		}
		return true
	})
	fits := make([]map[int]bool, len(patterns))
	for i, p := range patterns {
		fits[i] = map[int]bool{}
		for k, path := range paths {
			if matches(strings.Split(p, "/"), strings.Split(path, "/")) {
				fits[i][k] = true
			}
		}
	}
	for i, a := range patterns {
		for k, b := range patterns[:i+1] {
			if strings.Contains(a, "/") != strings.Contains(b, "/") && (plain(a) || plain(b)) {
				continue // TestOverlap covers descendants of a literal path
			}
			want := false
			for x := range fits[i] {
				if want = fits[k][x]; want {
					break
				}
			}
			if !want && (plain(last(a)) || plain(last(b))) && strings.Count(a, "/") != strings.Count(b, "/") {
				continue
			}
			if got := Overlap(a, b); got != want {
				t.Fatalf("%s and %s: %v, want %v", a, b, got, want)
			}
		}
	}
}

func last(p string) string { return p[strings.LastIndexByte(p, '/')+1:] }

func slicesOf(list []string, keep func(string) bool) (out []string) {
	seen := map[string]bool{}
	for _, s := range list {
		if keep(s) && !seen[s] {
			out = append(out, s)
		}
		seen[s] = true
	}
	return out
}

// matches is the naive reference implementation.
func matches(pattern, path []string) bool {
	switch {
	case len(pattern) == 0:
		return len(path) == 0
	case pattern[0] == "**":
		return matches(pattern[1:], path) || len(path) > 0 && matches(pattern, path[1:])
	case len(path) == 0:
		return false
	}
	return fitsName(pattern[0], path[0]) && matches(pattern[1:], path[1:])
}

func fitsName(p, s string) bool {
	switch {
	case p == "":
		return s == ""
	case p[0] == '*':
		return fitsName(p[1:], s) || s != "" && fitsName(p, s[1:])
	case s == "":
		return false
	}
	return (p[0] == '?' || p[0] == s[0]) && fitsName(p[1:], s[1:])
}

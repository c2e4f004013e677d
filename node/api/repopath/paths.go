package repopath

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
	"golang.org/x/text/unicode/norm"
)

// Path limits.
const (
	MaxPathBytes = 1 << 10
	MaxPaths     = 256 // after brace expansion
)

// Path is a file path or glob pattern.
type Path struct {
	Name string // for display
	Key  string // lower-case form for comparison
}

// Paths normalizes paths and patterns relative to the root of a working tree, and returns them
// sorted and deduplicated. It resolves ./a, a//b and x/../a, expands {a,b}, and treats a trailing
// slash as everything in that directory.
//
// Within a segment, * matches any text and ? matches one character. The segment ** matches any
// number of segments. Square brackets are literal, because some frameworks use them in file names.
func Paths(list []string) ([]Path, error) {
	var out []Path
	for _, p := range list {
		each, err := braces(p, MaxPaths-len(out))
		if err != nil {
			return nil, fmt.Errorf("path %.200q: %w", p, err)
		}
		for _, one := range each {
			x, err := path(one)
			if err != nil {
				return nil, fmt.Errorf("path %.200q: %w", p, err)
			}
			out = append(out, x)
		}
	}
	slices.SortFunc(out, func(a, b Path) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(out, func(a, b Path) bool { return a.Key == b.Key }), nil
}

var errAbsolute = errors.New("it is absolute; use a path relative to the working tree")

func path(p string) (Path, error) {
	s := strings.ReplaceAll(norm.NFC.String(p), `\`, "/")
	switch {
	case s == "":
		return Path{}, errors.New("it is empty")
	case len(s) > MaxPathBytes:
		return Path{}, fmt.Errorf("it is %d bytes; the limit is %d", len(s), MaxPathBytes)
	case s[0] == '/':
		return Path{}, errAbsolute
	}
	var out []string
	for part := range strings.SplitSeq(s, "/") {
		switch {
		case part == "" || part == ".":
		case part != "..":
			if part != "**" {
				for strings.Contains(part, "**") {
					part = strings.ReplaceAll(part, "**", "*")
				}
			} else if len(out) > 0 && out[len(out)-1] == "**" {
				continue
			}
			out = append(out, part)
		case len(out) == 0:
			return Path{}, errors.New("it is outside the working tree")
		case out[len(out)-1] == "**":
			return Path{}, errors.New("it has .. after **")
		default:
			out = out[:len(out)-1]
		}
	}
	if whole := strings.HasSuffix(s, "/") || strings.HasSuffix(s, "/.") || len(out) == 0; whole && (len(out) == 0 || out[len(out)-1] != "**") {
		out = append(out, "**")
	}
	if len(out[0]) == 2 && out[0][1] == ':' { // a Windows drive letter
		return Path{}, errAbsolute
	}
	name := strings.Join(out, "/")
	key := fold(name)
	if max(len(name), len(key)) > MaxPathBytes {
		return Path{}, fmt.Errorf("it is longer than %d bytes in lower case", MaxPathBytes)
	}
	if f := text.Name(name); f != nil {
		return Path{}, f
	}
	return Path{Name: name, Key: key}, nil
}

// braces expands every {a,b} in p. It fails if there are more than room results.
func braces(p string, room int) ([]string, error) {
	open, end, parts := alternatives(p)
	if parts == nil {
		if room < 1 {
			return nil, fmt.Errorf("there are more than %d paths", MaxPaths)
		}
		return []string{p}, nil
	}
	var out []string
	for _, part := range parts {
		each, err := braces(p[:open]+part+p[end:], room-len(out))
		if err != nil {
			return nil, err
		}
		out = append(out, each...)
	}
	return out, nil
}

// alternatives finds the first pair of braces that contains a top-level comma.
func alternatives(p string) (open, end int, parts []string) {
	for open = range len(p) {
		if p[open] != '{' {
			continue
		}
		parts = nil
		depth, from := 0, open+1
		for i := open; i < len(p); i++ {
			switch p[i] {
			case '{':
				depth++
			case ',':
				if depth == 1 {
					parts, from = append(parts, p[from:i]), i+1
				}
			case '}':
				if depth--; depth == 0 {
					if parts == nil {
						i = len(p) // the braces are literal
						break
					}
					return open, i + 1, append(parts, p[from:i])
				}
			}
		}
	}
	return 0, 0, nil
}

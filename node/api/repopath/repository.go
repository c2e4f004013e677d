package repopath

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/api/text"
	"golang.org/x/text/unicode/norm"
)

// MaxRepositoryBytes is the maximum length of a repository name.
const MaxRepositoryBytes = 512

// Repository returns the canonical name for a git origin: the lower-case host and path, without
// scheme, user, password, port or .git suffix. For a repository without an origin, pass host:/path.
func Repository(origin string) (string, error) {
	s := strings.TrimSpace(origin)
	switch {
	case s == "":
		return "", errors.New("it is empty")
	case len(s) > MaxRepositoryBytes:
		return "", fmt.Errorf("it is %d bytes; the limit is %d", len(s), MaxRepositoryBytes)
	}
	if scheme, rest, ok := strings.Cut(s, "://"); ok && !strings.ContainsAny(scheme, "/:@") {
		s, _, _ = strings.Cut(rest, "?")
		s, _, _ = strings.Cut(s, "#")
		if plain, err := url.PathUnescape(s); err == nil {
			s = plain
		}
		host, path, _ := strings.Cut(s, "/")
		s = withoutPort(withoutUser(host)) + "/" + path
	} else {
		host, path, deep := strings.Cut(s, "/")
		host = withoutUser(host)
		if name, first, ok := strings.Cut(host, ":"); ok { // SSH syntax, host:path
			if len(name) == 1 {
				name = "" // a Windows drive letter
			}
			host = name + "/" + first
		}
		if s = host; deep {
			s += "/" + path
		}
	}
	if strings.HasPrefix(s, "/") || strings.HasPrefix(s, ".") || strings.HasPrefix(s, "~") || strings.HasPrefix(s, `\`) {
		return "", errors.New("it is a local path; prefix it with the host name, as in host:/path")
	}
	return repository(s)
}

func withoutUser(host string) string { return host[strings.LastIndexByte(host, '@')+1:] }

func withoutPort(host string) string {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		return host[:i]
	}
	return host
}

func repository(s string) (string, error) {
	var out []string
	for part := range strings.SplitSeq(fold(s), "/") {
		switch part = strings.TrimSpace(part); part {
		case "", ".":
		case "..":
			return "", errors.New("it contains .. as a path element")
		default:
			out = append(out, part)
		}
	}
	for n := len(out); n > 0; n = len(out) {
		last := strings.TrimSpace(strings.TrimSuffix(out[n-1], ".git"))
		if last == out[n-1] {
			break
		}
		if out[n-1] = last; last == "" || last == "." {
			out = out[:n-1]
		}
	}
	if len(out) == 0 {
		return "", errors.New("it does not name a repository")
	}
	name := strings.Join(out, "/")
	if f := text.Name(name); f != nil {
		return "", f
	}
	if len(name) > MaxRepositoryBytes {
		return "", fmt.Errorf("it is longer than %d bytes in lower case", MaxRepositoryBytes)
	}
	return name, nil
}

// fold returns s in lower case and NFC, because file systems and git hosts may ignore case and
// Unicode composition.
func fold(s string) string { return norm.NFC.String(strings.ToLower(norm.NFC.String(s))) }

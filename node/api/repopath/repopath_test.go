package repopath

import (
	"slices"
	"strings"
	"testing"
)

func TestRepository(t *testing.T) {
	for _, c := range [][2]string{
		{"git@github.com:acme/Shop.git", "github.com/acme/shop"},
		{"https://github.com/acme/shop", "github.com/acme/shop"},
		{"https://ann:secret@github.com:443/acme/shop.git/?x=1#y", "github.com/acme/shop"},
		{"ssh://git@github.com:22/acme/shop.git", "github.com/acme/shop"},
		{"ssh://git@[::1]:2222/shop", "[::1]/shop"},
		{"github.com/acme/shop", "github.com/acme/shop"},
		{"build1:/srv/git/shop.git", "build1/srv/git/shop"},
		{"build1:/srv/x/shop/.git", "build1/srv/x/shop"},
		{"https://dev.azure.com/o/My%20Shop/_git/shop", "dev.azure.com/o/my shop/_git/shop"},
		{"shop", "shop"},
		{"", "!it is empty"},
		{"/srv/git/shop", "!it is a local path; prefix it with the host name, as in host:/path"},
		{"file:///srv/git/shop", "!it is a local path; prefix it with the host name, as in host:/path"},
		{`C:\shop`, "!it is a local path; prefix it with the host name, as in host:/path"},
		{"../shop", "!it is a local path; prefix it with the host name, as in host:/path"},
		{"h/../shop", "!it contains .. as a path element"},
		{"hh:.git", "hh"},
		{strings.Repeat("x", MaxRepositoryBytes+1), "!it is 513 bytes; the limit is 512"},
	} {
		got, err := Repository(c[0])
		if err != nil {
			got = "!" + err.Error()
		}
		if got != c[1] {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
	}
}

func TestPaths(t *testing.T) {
	for _, c := range [][2]string{
		{"./a", "a"},
		{"a//b", "a/b"},
		{"a/./b", "a/b"},
		{"x/../a", "a"},
		{`src\a.go`, "src/a.go"},
		{"src/", "src/**"},
		{".", "**"},
		{"src/**/**/x", "src/**/x"},
		{"a**b", "a*b"},
		{"src/App.tsx|src/app.tsx|lib", "lib|src/App.tsx"},
		{"*.{ts,tsx}", "*.ts|*.tsx"},
		{"{a,b{c,d}}/x", "a/x|bc/x|bd/x"},
		{"{{cookie.name}}/[id].ts", "{{cookie.name}}/[id].ts"},
		{"{x}{a,b}", "{x}a|{x}b"},
		{"{a", "{a"},
		{"caf\u0065\u0301", "caf\u00e9"},
		{"../a", "!it is outside the working tree"},
		{"a/../../b", "!it is outside the working tree"},
		{"**/../b", "!it has .. after **"},
		{"/etc/passwd", "!it is absolute; use a path relative to the working tree"},
		{`c:\x`, "!it is absolute; use a path relative to the working tree"},
		{"", "!it is empty"},
		{strings.Repeat("x", MaxPathBytes+1), "!it is 1025 bytes; the limit is 1024"},
		{strings.Repeat("{a,b}", 9), "!there are more than 256 paths"},
	} {
		var names []string
		got, err := Paths(strings.Split(c[0], "|"))
		for _, p := range got {
			names = append(names, p.Name)
		}
		is := strings.Join(names, "|")
		if err != nil {
			_, why, _ := strings.Cut(err.Error(), `": `)
			is = "!" + why
		}
		if is != c[1] {
			t.Errorf("%s: %s, want %s", c[0], is, c[1])
		}
	}
}

// FuzzNormal checks that normalisation is idempotent and never escapes the tree.
func FuzzNormal(f *testing.F) {
	for _, s := range []string{"git@h:a/b.git", "https://u:p@h:1/a.git.git", "./a/../b//c/", "{a,b}/**/x", `a\..\b`, "İ/ß", "h:.git/.git", "a:b:c@d"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if once, err := Repository(s); err == nil {
			if twice, err := Repository(once); err != nil || twice != once {
				t.Errorf("repository %q: %q, then %q, %v", s, once, twice, err)
			}
		}
		once, err := Paths([]string{s})
		if err != nil {
			return
		}
		var names []string
		for _, p := range once {
			names = append(names, p.Name)
			if segments := strings.Split(p.Key, "/"); slices.Contains(segments, "..") || slices.Contains(segments, "") || slices.Contains(segments, ".") {
				t.Errorf("path %q: key %q", s, p.Key)
			}
		}
		twice, err := Paths(names)
		if err != nil || !slices.Equal(once, twice) {
			t.Errorf("path %q: %q, then %q, %v", s, once, twice, err)
		}
	})
}

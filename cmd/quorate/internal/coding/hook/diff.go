package hook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/api/text"
)

const (
	// MaxDiffBytes limits the diff in a handoff context. A file is included whole or not at all, so that the
	// diff stays a valid patch.
	MaxDiffBytes = 32 << 10
	// maxGitDiffBytes limits the output of git diff that is read, and maxDiffedFile the size of a tracked
	// file that is compared.
	maxGitDiffBytes = 4 << 20
	maxDiffedFile   = 1 << 20
	// maxOmitted limits the files that are named as missing from a diff.
	maxOmitted = 20
)

// change is the uncommitted change of one file.
type change struct {
	name    string // relative to the root, with slashes
	tracked bool
	patch   string // not redacted
	omitted string // why there is no patch
}

// uncommitted returns the changes in the working tree at root, starting with the files in first. It leaves
// out the other files for which skip is true.
func uncommitted(ctx context.Context, root string, first []string, skip func(name string) bool) ([]change, error) {
	out, err := git.Output(ctx, root, "status", "--porcelain", "-z", "--untracked-files=all", "--no-renames", "--ignore-submodules=all")
	if err != nil {
		return nil, err
	}
	var own, rest []change
	for entry := range strings.SplitSeq(out, "\x00") {
		if len(entry) < 4 || entry[:2] == "AD" { // the latter was added and deleted again
			continue
		}
		c := change{name: entry[3:], tracked: entry[0] != '?' && entry[0] != 'A'}
		if slices.Contains(first, c.name) {
			own = append(own, c)
		} else if !skip(c.name) {
			rest = append(rest, c)
		}
	}
	all := append(own, rest...)
	var tracked []string
	for i := range all {
		switch c := &all[i]; {
		case isSecretFile(c.name):
			c.omitted = "may contain secrets"
		case i >= maxFiles:
			c.omitted = "too many files"
		case !c.tracked:
			c.patch, c.omitted = newFilePatch(root, c.name)
		default:
			c.omitted = "too large"
			if st, err := os.Lstat(filepath.Join(root, c.name)); err != nil || st.Size() <= maxDiffedFile {
				tracked = append(tracked, c.name)
			}
		}
	}
	return all, addPatches(ctx, root, tracked, all)
}

// addPatches sets the patches of the named, tracked files in all.
func addPatches(ctx context.Context, root string, names []string, all []change) error {
	if len(names) == 0 {
		return nil
	}
	out := &boundedBuffer{room: maxGitDiffBytes}
	// The options override every setting that changes the format or runs another program.
	in := git.Options{Dir: root, Config: []string{"core.quotePath=false"}, Stdout: out}
	args := []string{"--literal-pathspecs", "diff", "--no-ext-diff", "--no-textconv", "--no-color", "--no-renames", "--no-relative",
		"--unified=3", "--src-prefix=a/", "--dst-prefix=b/", "HEAD", "--"}
	if _, err := in.Run(ctx, append(args, names...)...); err != nil && !out.full {
		return err
	}
	sections := strings.Split("\n"+out.String(), "\ndiff --git ")[1:]
	if out.full && len(sections) > 0 {
		sections = sections[:len(sections)-1]
	}
	patches := map[string]string{}
	for _, section := range sections {
		header, _, _ := strings.Cut(section, "\n")
		patches[header] += "diff --git " + strings.TrimSuffix(section, "\n") + "\n" // a change of type has two sections
	}
	for i := range all {
		c := &all[i]
		switch patch := patches[gitName("a/", c.name)+" "+gitName("b/", c.name)]; {
		case !slices.Contains(names, c.name) || patch == "" && out.full:
		case strings.Contains(patch, "\nBinary files ") || !utf8.ValidString(patch):
			c.omitted = "not UTF-8 text"
		default:
			c.patch, c.omitted = patch, ""
		}
	}
	return nil
}

// boundedBuffer is a buffer that fails once it is full.
type boundedBuffer struct {
	text strings.Builder
	room int
	full bool
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.full = b.text.Len()+len(p) > b.room; b.full {
		return 0, errors.New("output exceeds the limit")
	}
	return b.text.Write(p)
}

func (b *boundedBuffer) String() string { return b.text.String() }

// gitName returns a file's name as git writes it in a patch.
func gitName(prefix, name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == '"' || r == '\\' }) {
		return strconv.Quote(prefix + name)
	}
	return prefix + name
}

// newFilePatch returns the patch that creates an untracked file, or the reason why there is none.
func newFilePatch(root, name string) (patch, omitted string) {
	at := filepath.Join(root, name)
	st, err := os.Lstat(at)
	switch {
	case err != nil || !st.Mode().IsRegular(): // a link may lead to a secret
		return "", "not a regular file"
	case st.Size() > MaxDiffBytes:
		return "", "too large"
	}
	f, err := os.Open(at)
	if err != nil {
		return "", "unreadable"
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, MaxDiffBytes+1))
	if err != nil {
		return "", "unreadable"
	}
	if bytes.IndexByte(content, 0) >= 0 || !utf8.Valid(content) {
		return "", "not UTF-8 text"
	}
	mode := "100644"
	if st.Mode()&0o100 != 0 {
		mode = "100755"
	}
	patch = fmt.Sprintf("diff --git %s %s\nnew file mode %s\n", gitName("a/", name), gitName("b/", name), mode)
	lines := slices.Collect(strings.Lines(string(content)))
	if len(lines) > 0 {
		patch += fmt.Sprintf("--- /dev/null\n+++ %s\n@@ -0,0 +1,%d @@\n+%s", gitName("b/", name), len(lines), strings.Join(lines, "+"))
		if !bytes.HasSuffix(content, []byte("\n")) {
			patch += "\n\\ No newline at end of file\n"
		}
	}
	return patch, ""
}

// secretFiles are the patterns of file names, in lower case, whose content is never shared.
var secretFiles = strings.Fields(`.env .env.* .env-* .env_* *.env .envrc .dev.vars *.pem *.key *.p8 *.p12 *.pfx *.jks *.keystore *.kdbx *.ppk *.ovpn *.gpg
	id_rsa* id_dsa* id_ecdsa* id_ed25519* .npmrc .pypirc .netrc _netrc .pgpass .my.cnf .htpasswd .git-credentials .dockercfg
	*.tfvars *.tfvars.json *.tfstate *.tfstate.* kubeconfig *.kubeconfig *.secret *.secrets *.token service-account*.json service_account*.json`)

// isSecretFile reports whether a file is likely to hold credentials, judging by its path.
func isSecretFile(name string) bool {
	name = strings.ToLower(name)
	base, ext := path.Base(name), path.Ext(name)
	if slices.ContainsFunc(secretFiles, func(pattern string) bool { ok, _ := path.Match(pattern, base); return ok }) {
		return true
	}
	for _, dir := range []string{"/.ssh/", "/.aws/", "/.gnupg/", "/.kube/", "/.docker/", "/.secrets/"} {
		if strings.Contains("/"+name, dir) {
			return true
		}
	}
	data := ext == base || slices.Contains([]string{"", ".json", ".yaml", ".yml", ".toml", ".ini", ".txt", ".xml", ".conf", ".cfg", ".properties", ".csv"}, ext)
	return data && (strings.Contains(name, "secret") || strings.Contains(name, "credential") || strings.Contains(base, "password"))
}

// renderDiff joins the redacted patches that fit into room bytes of JSON, and names the other files and
// those that redaction has altered.
func renderDiff(changes []change, room int) (diff string, omitted, altered []string) {
	more := 0
	for _, c := range changes {
		if c.omitted == "" && len(c.patch) <= room {
			patch := redactPatch(c.patch)
			n, exact := encodedLen(patch), patch == c.patch
			if !exact {
				n += encodedLen(c.name) + len(`"",`)
			}
			if n <= room {
				if diff, room = diff+patch, room-n; !exact {
					altered = append(altered, c.name)
				}
				continue
			}
		}
		if c.omitted == "" {
			c.omitted = "too large"
		}
		if len(omitted) < maxOmitted {
			omitted = append(omitted, fmt.Sprintf("%.120s: %s", c.name, c.omitted))
		} else {
			more++
		}
	}
	if more > 0 {
		omitted = append(omitted, fmt.Sprintf("%d more files", more))
	}
	return diff, omitted, altered
}

// redactPatch redacts a patch line by line, which preserves its structure.
func redactPatch(patch string) string {
	var b strings.Builder
	inHunk, inKey := false, false
	for line := range strings.Lines(patch) {
		body := strings.TrimRight(line, "\r\n")
		switch {
		case strings.HasPrefix(line, "@@"):
			inHunk, line = true, text.Redact(body)+line[len(body):] // git appends a line of the file
		case !inHunk || len(body) < 2 || line[0] == '\\':
		case inKey || looksLikeKeyData(body[1:]):
			inKey = inKey && !strings.Contains(body, "-----END ")
			line = body[:1] + "[redacted]" + line[len(body):]
		default:
			inKey = strings.Contains(body, "-----BEGIN ") && strings.Contains(body, "PRIVATE KEY") && !strings.Contains(body, "-----END ")
			line = body[:1] + text.Redact(body[1:]) + line[len(body):]
		}
		b.WriteString(line)
	}
	return b.String()
}

// looksLikeKeyData reports whether a line could be from the middle of a PEM key, whose first line is outside
// the hunk.
func looksLikeKeyData(line string) bool {
	const pemLine = 64
	line = strings.TrimSpace(line)
	return len(line) >= pemLine && len(line) <= 76 && strings.ToLower(line) != line && strings.ToUpper(line) != line &&
		strings.Trim(line, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=") == ""
}

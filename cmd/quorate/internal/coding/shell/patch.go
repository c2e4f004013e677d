package shell

import (
	"io"
	"os"
	"strconv"
	"strings"
)

// MaxFileBytes limits the bytes that are read from the patch files of one command, and from the SQL files of a line.
const MaxFileBytes = 4 << 20

func (t *targets) patch(c *command) {
	a := parseArgs(c.args, "-p --strip -i --input -d --directory -o --output -r -F -B -z")
	if a.has("--dry-run --check -C") {
		return
	}
	for _, dir := range a.values("-d --directory") {
		t.dir = absolute(t.dir, dir.text)
	}
	switch out := a.values("-o --output"); {
	case len(out) > 0:
		t.add(out, false, false)
	case len(a.operands) > 0:
		t.add(a.operands[:1], false, false)
	default:
		t.patched(c, a.values("-i --input"), a.values("-p --strip"), -1)
	}
}

// patched adds the files that unified diffs change. It removes strip leading directories from their names, or the
// number in the option; a negative number removes all.
func (t *targets) patched(c *command, files, option []word, strip int) {
	if len(option) > 0 {
		strip, _ = strconv.Atoi(option[0].text)
	}
	if len(files) == 0 && c.stdin.source != "" {
		files = []word{{text: c.stdin.source}}
	}
	diffs, left := []string{c.stdin.text()}, int64(MaxFileBytes)
	for _, f := range files {
		text := readRegular(absolute(t.dir, f.text), left)
		diffs, left = append(diffs, text), left-int64(len(text))
	}
	previous := ""
	for line := range strings.Lines(strings.Join(diffs, "\n")) {
		if strings.HasPrefix(line, "+++ ") && strings.HasPrefix(previous, "--- ") {
			from, to := diffPath(previous, strip), diffPath(line, strip)
			if to == "" {
				t.add([]word{{text: from}}, false, true)
			} else {
				t.add([]word{{text: to}}, false, false)
			}
		}
		previous = line
	}
}

func diffPath(header string, strip int) string {
	name, _, _ := strings.Cut(strings.TrimRight(header[4:], "\r\n"), "\t")
	if unquoted, err := strconv.Unquote(name); err == nil {
		name = unquoted
	}
	if name == "/dev/null" {
		return ""
	}
	parts := strings.Split(name, "/")
	if strip < 0 || strip >= len(parts) {
		strip = len(parts) - 1
	}
	return strings.Join(parts[strip:], "/")
}

// readRegular returns the beginning of a regular file, or "" if the command could not read it either.
func readRegular(path string, limit int64) string {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, limit))
	return string(b)
}

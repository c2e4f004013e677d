package eval

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/configfile"
)

const fileScheme = "file://"

// Limits on the expansion of a set through references, templates and lists of variables.
const (
	maxIncludeDepth = 8
	maxIncludes     = 10 * MaxCases
	maxSetBytes     = 512 << 20
	checkBytes      = 256 // overhead counted for each value of a check
)

// includes tracks how much a set has expanded.
type includes struct{ depth, files, bytes int }

// charge counts bytes and checks towards maxSetBytes.
func (n *includes) charge(bytes int, checks []check) error {
	n.bytes += bytes
	for i := range checks {
		n.bytes += checkBytes + len(checks[i].Rubric)
		for _, v := range checks[i].Values {
			n.bytes += checkBytes + len(v)
		}
	}
	if n.bytes > maxSetBytes {
		return fmt.Errorf("the cases take more than %d MiB; select some with --first", maxSetBytes>>20)
	}
	return nil
}

// notData matches references to programs, media and remote data.
var notData = regexp.MustCompile(`(?i)\.(?:[cm]?[jt]s|py|rb|go|sh)(?::[\w.]+)?$|\.(?:png|jpe?g|gif|webp|svg|pdf|mp[34]|wav|webm)$|^\w+://|^exec:`)

// resolve returns the files that a reference names. It may contain the wildcards of filepath.Match.
func (n *includes) resolve(dir, reference string) ([]string, error) {
	name := filepath.FromSlash(strings.ReplaceAll(strings.TrimPrefix(reference, fileScheme), `\`, "/"))
	if notData.MatchString(filepath.ToSlash(name)) || strings.Contains(name, "**") {
		return nil, unsupportedError{fmt.Errorf("%s is not supported: only local text files are read, and ** is not expanded", reference)}
	}
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	paths := []string{name}
	if _, err := os.Stat(name); err != nil {
		if paths, _ = filepath.Glob(name); len(paths) == 0 { // a malformed pattern matches nothing
			return nil, fmt.Errorf("%s: %w", reference, err)
		}
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			return nil, fmt.Errorf("%s is not a regular file", path)
		}
		if n.files++; n.files > maxIncludes {
			return nil, fmt.Errorf("the cases refer to more than %d files", maxIncludes)
		}
		if err := n.charge(int(min(info.Size(), textfile.MaxBytes)), nil); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// load returns the content of the file that v refers to, or v if it is no reference. YAML and JSON are
// parsed, and other files are text.
func (n *includes) load(dir string, v json.RawMessage) (json.RawMessage, error) {
	reference, _ := stringOf(v)
	if !strings.HasPrefix(reference, fileScheme) {
		return v, nil
	}
	paths, err := n.resolve(dir, reference)
	if err != nil {
		return nil, err
	} else if len(paths) > 1 {
		return nil, fmt.Errorf("%s matches %d files; name one", reference, len(paths))
	}
	return loadFile(paths[0])
}

func loadFile(path string) (json.RawMessage, error) {
	b, err := textfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	switch strings.ToLower(filepath.Ext(path)) {
	case ".json":
		b, err = textfile.JSON(b)
	case ".yaml", ".yml":
		b, err = configfile.YAMLToJSON(b)
	default:
		b = encode(strings.TrimSpace(strings.ReplaceAll(string(b), "\r\n", "\n")))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

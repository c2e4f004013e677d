package configfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
)

// maxDirectoryDepth limits the nesting of directories, which a symbolic link can make endless.
const maxDirectoryDepth = 16

// file is one input, with the result of reading it.
type file struct {
	path    string
	found   bool // in a directory, as opposed to named by the user
	objects []api.ConfigObject
	err     error
}

type loader struct {
	stdin      io.Reader
	files      []*file
	seen       map[string]bool // by identity
	referenced map[string]bool // by identity: the targets of NAME_file fields
}

// Load reads the objects in the given files and directories, where - is stdin, and resolves their references.
// In a directory and its subdirectories, it reads the *.yaml, *.yml and *.json files that are neither hidden
// nor the target of a reference. A file or directory without objects is an error: it may be the remains of a
// failed command, and pruning would then delete the objects that it should have had.
func Load(paths []string, stdin io.Reader) ([]api.ConfigObject, error) {
	l := &loader{stdin: stdin, seen: map[string]bool{}, referenced: map[string]bool{}}
	for _, path := range paths {
		info, err := os.Stat(path)
		if path == "-" || err != nil || !info.IsDir() {
			l.read(path, false)
		} else if n, err := l.walk(path, 0); err != nil {
			return nil, err
		} else if n == 0 {
			return nil, fmt.Errorf("%s has no *.yaml, *.yml or *.json file; check the path", path)
		}
	}
	var objects []api.ConfigObject
	var errs []error
	for _, f := range l.files {
		if !f.found || !l.referenced[identity(f.path)] {
			objects, errs = append(objects, f.objects...), append(errs, f.err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return objects, nil
}

// identity returns the same string for all names of a file.
func identity(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// walk reads a directory and returns the number of files in it.
func (l *loader) walk(dir string, depth int) (files int, err error) {
	if depth > maxDirectoryDepth {
		return 0, fmt.Errorf("%s is more than %d directories deep; check for a loop of symbolic links", dir, maxDirectoryDepth)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch info, err := os.Stat(path); {
		case strings.HasPrefix(e.Name(), "."):
		case err == nil && info.IsDir():
			n, err := l.walk(path, depth+1)
			if files += n; err != nil {
				return 0, err
			}
		case slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(path))):
			l.read(path, true)
			files++
		}
	}
	return files, nil
}

func (l *loader) read(path string, found bool) {
	if l.seen[identity(path)] {
		return
	}
	f := &file{path: path, found: found}
	l.seen[identity(path)], l.files = true, append(l.files, f)
	name, b, err := l.text(path)
	if f.err = err; err != nil {
		return
	}
	if f.objects, f.err = Parse(name, b); f.err == nil && len(f.objects) == 0 {
		f.err = fmt.Errorf("%s has no objects; declare one with kind: KIND, or omit the file", name)
	}
	for i := range f.objects {
		f.err = errors.Join(f.err, l.resolve(&f.objects[i], filepath.Dir(path)))
	}
}

// text returns the contents of an input, and its name for messages.
func (l *loader) text(path string) (name string, b []byte, err error) {
	if path != "-" {
		b, err = textfile.ReadFile(path)
		return path, b, err
	}
	if b, err = textfile.ReadAll(l.stdin); err != nil {
		err = fmt.Errorf("stdin %w", err)
	}
	return "stdin", b, err
}

// resolve replaces an object's NAME_env and NAME_file fields with values. Relative paths start at dir.
func (l *loader) resolve(o *api.ConfigObject, dir string) error {
	rest := []byte{'{'}
	for _, m := range children(o.Object) {
		name, fromEnv := strings.CutSuffix(m.key, "_env")
		fromFile := false
		if !fromEnv {
			name, fromFile = strings.CutSuffix(m.key, "_file")
		}
		if !fromEnv && !fromFile {
			rest = fmt.Appendf(rest, "%s:%s,", quote(m.key), m.value)
			continue
		}
		value, err := l.lookUp(m.value, fromEnv, dir)
		if _, twice := o.Values[name]; twice {
			err = fmt.Errorf("%s is given twice; keep one of %[1]s_env and %[1]s_file", name)
		}
		if err != nil {
			return fmt.Errorf("%s: %s: %w", o.Source, m.key, err)
		}
		if o.Values == nil {
			o.Values = map[string]string{}
		}
		o.Values[name] = value
	}
	o.Object = append(bytes.TrimSuffix(rest, []byte(",")), '}')
	return nil
}

func (l *loader) lookUp(reference json.RawMessage, fromEnv bool, dir string) (string, error) {
	var name string
	if json.Unmarshal(reference, &name) != nil || name == "" {
		return "", errors.New("the value must be the name of a variable or file")
	}
	if fromEnv {
		if value := os.Getenv(name); value != "" {
			return value, nil
		}
		return "", fmt.Errorf("the environment variable %s is empty or not set; export it", name)
	}
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	l.referenced[identity(name)] = true
	b, err := textfile.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%s does not exist; a relative path starts at the directory of the file that contains it", name)
	}
	return string(b), err
}

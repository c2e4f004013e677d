package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	patchDir       = "chaos/checks/mutants/testdata"
	switchVariable = "QUORATE_TEST_MUTANT"
	switchSource   = `package %s

import "os"

var activeMutant = os.Getenv(%q)

func mutant(name string) bool { return name == activeMutant }
`
)

var patchedFile = regexp.MustCompile(`(?m)^\+\+\+ b/(\S+)`)

// mutant is one patch.
type mutant struct {
	name  string
	patch string
}

func (m mutant) description() string {
	line, _, _ := strings.Cut(m.patch, "\n")
	return strings.TrimSpace(line)
}

// readMutants returns the patches of the module at root, ordered by name.
func readMutants(root string) ([]mutant, error) {
	entries, err := os.ReadDir(filepath.Join(root, patchDir))
	if err != nil {
		return nil, err
	}
	var mutants []mutant
	for _, entry := range entries {
		name, isPatch := strings.CutSuffix(entry.Name(), ".patch")
		if !isPatch {
			continue
		}
		patch, err := os.ReadFile(filepath.Join(root, patchDir, entry.Name()))
		if err != nil {
			return nil, err
		}
		if call := fmt.Sprintf("mutant(%q)", name); !strings.Contains(string(patch), call) {
			return nil, fmt.Errorf("%s does not call %s, so it cannot be switched on", entry.Name(), call)
		}
		mutants = append(mutants, mutant{name, string(patch)})
	}
	return mutants, nil
}

// overlay holds patched copies of a module's files. Its JSON is the input of go's -overlay flag.
type overlay struct {
	root, dir string            // absolute paths of the module and of the copies
	Replace   map[string]string // copies, by the path that they replace
}

// plant applies all patches to copies in dir, and returns the path of the file for go's -overlay flag.
func plant(ctx context.Context, root, dir string, mutants []mutant) (string, error) {
	o := overlay{root: root, dir: dir, Replace: map[string]string{}}
	for _, m := range mutants {
		if err := o.apply(ctx, m.patch); err != nil {
			return "", fmt.Errorf("%s/%s.patch does not apply; update it to the current source: %w", patchDir, m.name, err)
		}
	}
	text, _ := json.Marshal(o) // cannot fail
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, text, 0o600)
}

func (o *overlay) apply(ctx context.Context, patch string) error {
	for _, match := range patchedFile.FindAllStringSubmatch(patch, -1) {
		if err := o.copyWithSwitch(match[1]); err != nil {
			return err
		}
	}
	git := exec.CommandContext(ctx, "git", "apply")
	git.Dir = o.dir
	git.Env = append(git.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(o.dir)) // paths are relative to an enclosing repository
	git.Stdin = strings.NewReader(patch)
	if out, err := git.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

// copyWithSwitch copies a source file, unless it has a copy, and gives its package the function mutant.
func (o *overlay) copyWithSwitch(name string) error {
	original := filepath.Join(o.root, name)
	if o.Replace[original] != "" {
		return nil
	}
	source, err := os.ReadFile(original)
	if err != nil {
		return err
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), name, source, parser.PackageClauseOnly)
	if err != nil {
		return err
	}
	switchFile := filepath.Join(filepath.Dir(name), "mutant.go")
	return errors.Join(o.write(name, source), o.write(switchFile, fmt.Appendf(nil, switchSource, parsed.Name.Name, switchVariable)))
}

func (o *overlay) write(name string, content []byte) error {
	path := filepath.Join(o.dir, name)
	o.Replace[filepath.Join(o.root, name)] = path
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

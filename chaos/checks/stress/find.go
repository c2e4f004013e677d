package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a top-level test or an example.
type test struct {
	dir      string // of its package, as ./PATH
	name     string
	binary   string
	siblings int // selected tests in the package, including this one
}

// allTiers is the flag that makes the go command include the integration and real-time tests.
const allTiers = "-tags=integration,e2e"

var testName = regexp.MustCompile(`(?m)^(Test|Example)\S*$`)

// findTests compiles one package after the other into the directory binaries, and queues the selected tests.
func findTests(ctx context.Context, cfg config, binaries string, queue chan<- test) error {
	dirs, err := packageDirs(ctx, cfg.packages)
	if err != nil {
		return err
	}
	var changed map[string][]string
	if cfg.since != "" {
		changed, err = changedTests(ctx, cfg.since)
		if err != nil {
			return err
		}
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return len(changed[dir]) == 0 })
	}
	found := 0
	for i, dir := range dirs {
		binary := filepath.Join(binaries, fmt.Sprint(i, ".test"))
		if _, err := output(ctx, ".", "go", "test", "-c", "-vet=off", allTiers, "-o", binary, dir); err != nil {
			return err
		}
		list, err := output(ctx, dir, binary, "-test.list="+cfg.run)
		if err != nil {
			return err
		}
		names := testName.FindAllString(list, -1)
		if cfg.since != "" {
			names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(changed[dir], name) })
		}
		found += len(names)
		for _, name := range names {
			queue <- test{dir: dir, name: name, binary: binary, siblings: len(names)}
		}
	}
	if found == 0 && cfg.since == "" {
		return fmt.Errorf("no test in %v matches %q", cfg.packages, cfg.run)
	}
	return nil
}

// packageDirs returns the directories of the matching packages that have tests, as ./PATH.
func packageDirs(ctx context.Context, patterns []string) (dirs []string, err error) {
	args := append([]string{"list", allTiers, "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}"}, patterns...)
	list, err := output(ctx, ".", "go", args...)
	if err != nil {
		return nil, err
	}
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(list) {
		dir, err := filepath.Rel(root, strings.TrimSpace(line))
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, "./"+filepath.ToSlash(dir))
	}
	return dirs, nil
}

// output runs a command in a directory and returns its standard output.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}

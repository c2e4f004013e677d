package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// workInput is the input of a demo task.
type workInput struct {
	Root    string `json:"goroot"`
	Package string `json:"package"` // relative to goroot/src
}

// workResult is the result of a demo task.
type workResult struct {
	Package  string   `json:"package"`
	Findings int      `json:"findings"`
	First    []string `json:"first,omitempty"`
	Skipped  string   `json:"skipped,omitempty"`
}

// maxFindings limits the findings quoted in a result. All findings are counted.
const maxFindings = 5

// Work implements the hidden command `quorate chaos work KIND`, which the demo's agents run. It
// reads a task from in, runs `go vet` (kind "vet") or `gofmt -l` (kind "lint") on the task's
// package, and writes {"findings":n,…} to out. It returns an error only if the check could not
// run.
func Work(ctx context.Context, kind string, in io.Reader, out io.Writer) error {
	var task struct {
		Input workInput `json:"input"`
	}
	if err := json.NewDecoder(in).Decode(&task); err != nil {
		return fmt.Errorf("chaos: task: %w", err)
	}
	dir := filepath.Join(task.Input.Root, "src", filepath.FromSlash(task.Input.Package))
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("chaos: no Go files in %s", dir)
	}
	var res workResult
	switch kind {
	case "vet":
		res, err = vet(ctx, dir)
	case "lint":
		res, err = lint(ctx, task.Input.Root, dir, files)
	default:
		err = fmt.Errorf("chaos: work %q: want vet or lint", kind)
	}
	if err != nil {
		return err
	}
	res.Package = task.Input.Package
	return json.NewEncoder(out).Encode(res)
}

// finding matches a go vet diagnostic: "./x.go:12:3: …".
var finding = regexp.MustCompile(`^(vet: )?[^#\s][^:]*\.go:\d+(:\d+)?: `)

// vet runs go vet in dir.
func vet(ctx context.Context, dir string) (workResult, error) {
	output, err := runIn(ctx, dir, "go", "vet", ".")
	var res workResult
	for line := range strings.Lines(output) {
		if line = strings.TrimSpace(line); finding.MatchString(line) {
			res.add(line)
		}
	}
	switch {
	case err == nil || res.Findings > 0:
		return res, nil
	case strings.Contains(output, "build constraints exclude all Go files"):
		res.Skipped = "excluded by build constraints"
		return res, nil
	}
	return res, fmt.Errorf("chaos: go vet in %s: %w: %.500s", dir, err, output)
}

// lint runs gofmt -l on the listed files. It does not pass dir, because gofmt would then check subdirectories.
func lint(ctx context.Context, root, dir string, files []string) (workResult, error) {
	gofmt := filepath.Join(root, "bin", "gofmt")
	if _, err := os.Stat(gofmt); err != nil {
		gofmt = "gofmt" // fall back to PATH
	}
	output, err := runIn(ctx, dir, gofmt, append([]string{"-l"}, files...)...)
	if err != nil {
		return workResult{}, fmt.Errorf("chaos: gofmt in %s: %w: %.500s", dir, err, output)
	}
	var res workResult
	for line := range strings.Lines(output) {
		res.add(filepath.Base(strings.TrimSpace(line)))
	}
	return res, nil
}

func (r *workResult) add(line string) {
	r.Findings++
	if len(r.First) < maxFindings {
		r.First = append(r.First, line)
	}
}

// runIn runs a command in dir and returns its combined output.
func runIn(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = errors.Join(err, ctx.Err())
	}
	return string(out), err
}

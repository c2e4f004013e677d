package batch

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/taskfile"
	"github.com/quorate/quorate/node/api"
)

// job is one distinct line of the list. While it has an unfinished task, only that task's watcher writes to it.
type job struct {
	line      string
	number    int    // of the line's first occurrence
	completed string // the ID of its completed task, if any
	hasOutput bool
}

// list holds the jobs in input order.
type list struct {
	jobs    []*job
	byLine  map[string]*job
	repeats int // lines that equal an earlier one
}

// readList reads all of in by the rules of `submit --lines`.
func readList(in io.Reader) (*list, error) {
	lines, err := taskfile.ReadLines(in, api.TaskSpec{})
	if err != nil {
		return nil, fmt.Errorf("standard input %w", err)
	}
	l := &list{byLine: map[string]*job{}}
	for {
		line, number, err := lines.NextLine()
		switch {
		case errors.Is(err, io.EOF):
			return l, nil
		case l.byLine[line] != nil:
			l.repeats++
		default:
			j := &job{line: line, number: number}
			l.jobs = append(l.jobs, j)
			l.byLine[line] = j
		}
	}
}

// find returns the job for a task's input, or nil if the list lacks that line.
func (l *list) find(input json.RawMessage) *job {
	var line string
	if json.Unmarshal(input, &line) != nil {
		return nil
	}
	return l.byLine[line]
}

// checkOutside returns an error if a line names the batch's directory or a path in it. A job would otherwise
// compress or delete the batch's own state.
func (l *list) checkOutside(dir, workdir string) error {
	spellings := []string{absolute(dir, workdir)}
	if resolved, err := filepath.EvalSymlinks(spellings[0]); err == nil {
		spellings = append(spellings, resolved)
	}
	if logical, err := os.Getwd(); err == nil { // $PWD may lead through a symbolic link
		spellings = append(spellings, absolute(dir, logical))
	}
	for _, j := range l.jobs {
		path := absolute(j.line, workdir)
		for _, own := range spellings {
			if path == own || strings.HasPrefix(path, own+string(filepath.Separator)) {
				return fmt.Errorf("line %d (%q) is a path in %s, which holds the batch's state; omit it from the list, or put that directory elsewhere", j.number, j.line, dir)
			}
		}
	}
	return nil
}

func absolute(path, workdir string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(workdir, path)
}

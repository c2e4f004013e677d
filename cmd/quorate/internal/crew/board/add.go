package board

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// KeyTrailer is the trailer of a task's commit that holds the task's idempotency key. It identifies a
// merged item after retention has deleted its task.
const KeyTrailer = "Quorate-Key"

// submitInterval separates the creation times of tasks, which have a resolution of a millisecond and
// order the report.
const submitInterval = 2 * time.Millisecond

// AddOptions says where and how to add tasks.
type AddOptions struct {
	Fleet, Backlog string
	Dir            string   // a directory of the repository; outside one, only the cluster is searched for earlier tasks
	After          []string // tasks that must be merged first
	Again          bool     // add items that were added before
	DryRun         bool
}

// Addition is the outcome of [Add].
type Addition struct {
	Backlog string    `json:"backlog"`
	DryRun  bool      `json:"dry_run,omitempty"`
	Split   string    `json:"split,omitempty"`
	Tasks   []Added   `json:"tasks"`
	Skipped []Skipped `json:"skipped"`

	splitNote string
}

// Added is the outcome for one entry.
type Added struct {
	TaskID string `json:"task_id,omitempty"` // absent for a new task in a dry run, and if only Commit remains
	Title  string `json:"title"`
	Prompt string `json:"prompt"`
	Line   int    `json:"line,omitempty"`
	New    bool   `json:"new"`
	Status string `json:"status,omitempty"` // of a task that was added before
	Commit string `json:"commit,omitempty"`
	// After has the titles of the entries that the file names as its dependencies.
	After []string `json:"after,omitempty"`
	// AfterIgnored reports that an earlier task lacks a requested dependency, which cannot be added.
	AfterIgnored bool `json:"after_ignored,omitempty"`
	Edited       bool `json:"edited,omitempty"` // the earlier task has another text, which it keeps
}

// Add submits the entries that the backlog does not have yet. It submits them one at a time, because a
// batch is spread over the shards and would be queued in their order. After an error, the result lists the
// entries that came before it, and a repeated call adds the rest.
func Add(ctx context.Context, c *client.Client, f File, o AddOptions) (Addition, error) {
	out := Addition{Backlog: o.Backlog, DryRun: o.DryRun, Split: f.Split, splitNote: f.splitNote(), Tasks: []Added{}, Skipped: append([]Skipped{}, f.Skipped...)}
	record := OpenRecord(ctx, o.Dir)
	common, err := record.resolveAfter(ctx, c, o.After)
	if err != nil {
		return out, err
	}
	merged, err := mergedKeys(ctx, o.Dir)
	if err != nil {
		return out, err
	}
	pace := time.NewTicker(submitInterval)
	defer pace.Stop()
	keys := keyring{backlog: o.Backlog, first: map[string]Entry{}, owner: map[string]string{}}
	if err := keys.findOwners(ctx, c, f.Entries, o.Fleet); err != nil {
		return out, err
	}
	if name, _ := Name(ctx, o.Dir); name == o.Backlog && !o.DryRun {
		pin(ctx, o.Dir, name)
	}
	outcomes := make([]Added, len(f.Entries))
	for i, e := range f.Entries {
		key, twin := keys.of(e)
		if key == "" {
			out.Skipped = append(out.Skipped, Skipped{Line: e.Line, LastLine: e.Line + strings.Count(e.Text, "\n"), Reason: fmt.Sprintf("same as line %d", twin), Text: e.Title()})
			outcomes[i] = outcomes[slices.IndexFunc(f.Entries, func(other Entry) bool {
				return other.Line == twin && keys.key(other.identity()) == keys.key(e.identity())
			})]
			continue
		}
		after := common
		for _, earlier := range e.After {
			after = after.with(outcomes[earlier])
		}
		a := Added{Title: e.Title(), Prompt: e.Prompt(), Line: e.Line}
		for _, key := range slices.Compact([]string{key, keys.textKey(e, key)}) {
			if err := a.find(ctx, c, record, api.TaskFilter{FleetID: o.Fleet, IdempotencyKey: key}, merged[key], after.tasks); err != nil {
				return out, err
			} else if !a.New {
				break
			}
		}
		if !a.New && o.Again {
			a, key = Added{Title: a.Title, Prompt: a.Prompt, Line: a.Line, New: true}, key+":"+rand.Text()
		}
		if a.New && !o.DryRun {
			v, err := after.submit(ctx, c, &a, key, &o)
			if err != nil {
				return out, err
			}
			a.TaskID = v.TaskID
			pace.Reset(submitInterval)
			<-pace.C
		}
		for _, earlier := range e.After {
			a.After = append(a.After, f.Entries[earlier].Title())
		}
		outcomes[i] = a
		out.Tasks = append(out.Tasks, a)
	}
	return out, nil
}

// find fills in the earlier task with the key, or else its commit, or else sets New.
func (a *Added) find(ctx context.Context, c *client.Client, record *Record, key api.TaskFilter, commit string, after []string) error {
	page, err := c.Tasks(ctx, key)
	switch {
	case err != nil:
		return err
	case len(page.Tasks) > 0:
		t := &page.Tasks[0]
		a.TaskID, a.Status = t.TaskID, record.Items(ctx, page.Tasks)[0].Status
		var in backlog.Input
		a.Edited = json.Unmarshal(t.Input, &in) == nil && !slices.Equal(requestWords(in.Prompt), requestWords(a.Prompt))
		a.AfterIgnored = slices.ContainsFunc(after, func(id string) bool { return id != t.TaskID && !slices.Contains(t.After, id) })
	case commit != "":
		a.Status, a.Commit = backlog.Merged, commit
		if record.repo != nil && record.history.Locate(ctx, "", commit, "") == "" {
			a.Status = backlog.Dropped
		}
	}
	a.New = a.Status == ""
	return nil
}

// requestWords returns the words of a prompt without its section and notes.
func requestWords(prompt string) []string {
	request, _, _ := strings.Cut(withoutNotes(prompt), sectionIntro)
	return strings.Fields(norm.NFC.String(request))
}

// Print writes one line for each task to out. The skipped text and a summary go to notes.
func (a *Addition) Print(out, notes io.Writer) {
	added, verb := 0, "added"
	if a.DryRun {
		verb = "would add"
	}
	for _, t := range a.Tasks {
		if t.New {
			added++
			display.Say(out, "%s  %s\n", strings.TrimSpace(verb+" "+oneLine(t.TaskID)), oneLine(t.Title))
			for _, title := range t.After {
				display.Say(notes, "  after: %s\n", title)
			}
			continue
		}
		id, status := t.TaskID, statusWord(t.Status)
		if id == "" {
			id = fmt.Sprintf("as commit %.10s", t.Commit)
		}
		if t.Edited {
			status += "; it keeps its earlier text"
		}
		if t.AfterIgnored {
			status += "; --after does not apply to it, nor does a new dependency in the file"
		}
		display.Say(out, "exists %s  %s (%s)\n", oneLine(id), oneLine(t.Title), status)
	}
	for _, s := range a.Skipped {
		where := fmt.Sprintf("line %d", s.Line)
		if s.LastLine > s.Line {
			where = fmt.Sprintf("lines %d-%d", s.Line, s.LastLine)
		}
		display.Say(notes, "skipped %s (%s): %s\n", where, s.Reason, oneLine(s.Text))
	}
	display.Say(notes, "%s %s to the backlog %s%s.\n", strings.ToUpper(verb[:1])+verb[1:], count(added, "task"), oneLine(a.Backlog), a.splitNote)
	if old := len(a.Tasks) - added; old > 0 {
		display.Say(notes, "Already added: %s. Use --again to add an identical task, or `quorate task retry TASK` for a failed one.\n", count(old, "task"))
	}
}

// splitNote returns the clause that says how the file was divided into tasks.
func (f File) splitNote() string {
	if f.Split == SplitCheckboxes && slices.ContainsFunc(f.Entries, func(e Entry) bool { return e.plain }) {
		return ", one per open checkbox or plain item in a checklist (see --split)"
	}
	return splitNotes[f.Split]
}

var splitNotes = map[string]string{SplitCheckboxes: ", one per open checkbox (see --split)", SplitTable: ", one per table row (see --split)",
	SplitOpen: ", one per open checkbox (see --split)",
	SplitList: ", one per list item (see --split)", SplitHeadings: ", one per heading (see --split)", SplitLines: ", one per line (see --split)"}

package board

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// ErrDeclined means that the user did not accept the tasks that were found in a file.
var ErrDeclined = errors.New("nothing was added")

// guesses returns the entries that are neither open checkboxes nor issues, unless the user chose the split.
func (f File) guesses() []Entry {
	return slices.DeleteFunc(slices.Clone(f.Entries), func(e Entry) bool { return !e.guessed })
}

// GuessWarning returns the warning for a caller that cannot be asked about the file, or "".
func (f File) GuessWarning() string {
	guesses := f.guesses()
	if len(guesses) == 0 {
		return ""
	}
	advice := "pass --split " + f.Split + " to confirm this reading, or another --split to change it"
	if f.Split == SplitCheckboxes {
		advice = "pass --split checkboxes to confirm this reading, or --split open for only the open checkboxes"
	}
	return fmt.Sprintf("line %d: %q is read as a task without an open checkbox (%d in all); %s", guesses[0].Line, guesses[0].Title(), len(guesses), advice)
}

// ParseAndConfirm is like [Parse] with SplitAuto, but lists the tasks that are neither open checkboxes nor issues on
// w, and returns them only if confirm returns true.
func ParseAndConfirm(content []byte, w io.Writer, confirm func(question string) bool) (File, error) {
	f, err := parse(content, SplitAuto)
	if e, ok := errors.AsType[*AmbiguousError](err); ok {
		return e.confirmReading(content, w, confirm)
	}
	guesses := f.guesses()
	switch {
	case len(guesses) == 0:
		return f, err
	case f.Split == SplitCheckboxes && len(guesses) < len(f.Entries):
		display.Say(w, "The file has %s with an open checkbox. These items have none:\n", count(len(f.Entries)-len(guesses), "task"))
		printNumbered(w, guesses)
		if !confirm("Add these items too?") {
			return Parse(content, SplitOpen)
		}
	case !f.confirmAll(w, confirm):
		return File{}, fmt.Errorf(`%w; begin each task with "- [ ] " and pass --split open, or choose another --split`, ErrDeclined)
	}
	return f, nil
}

// confirmReading offers the first reading of an ambiguous file, and falls back to the open checkboxes.
func (e *AmbiguousError) confirmReading(content []byte, w io.Writer, confirm func(question string) bool) (File, error) {
	fallback, fallbackErr := Parse(content, SplitAuto)
	offered, err := Parse(content, e.Splits[0])
	if err != nil || len(offered.Entries) == 0 {
		return fallback, fallbackErr
	}
	ask := confirm
	if fallbackErr == nil {
		ask = func(question string) bool {
			display.Say(w, "Answer no to add the %s with an open checkbox instead, or press Ctrl-C to add nothing.\n", count(len(fallback.Entries), "task"))
			return confirm(question)
		}
	}
	if offered.confirmAll(w, ask) {
		return offered, nil
	}
	return fallback, fallbackErr
}

func (f File) confirmAll(w io.Writer, confirm func(question string) bool) bool {
	display.Say(w, "Found %s%s:\n", count(len(f.Entries), "task"), f.splitNote())
	printNumbered(w, f.Entries)
	return confirm("Add " + count(len(f.Entries), "task") + "?")
}

func printNumbered(w io.Writer, entries []Entry) {
	for i, e := range entries {
		display.Say(w, "%3d. %s (line %d)\n", i+1, oneLine(e.Title()), e.Line)
	}
}

package board

import (
	"fmt"
	"io"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// AmbiguousError reports a file that [Parse] reads only with an explicit split.
type AmbiguousError struct {
	Line     int
	Text     string   // of that line
	Question string   // a statement about the line that may be true
	Splits   []string // the split if it is true, and the split if it is false, if there is one
}

func (e *AmbiguousError) Error() string {
	otherwise := `move it below a heading "Notes"`
	if len(e.Splits) > 1 {
		otherwise = "--split " + e.Splits[1]
	} else if e.Splits[0] == SplitLines { // a heading would change how the other lines are read
		otherwise = `begin each task with "- [ ] "`
	}
	return fmt.Sprintf("line %d: cannot tell whether %q %s, so nothing was added; pass --split %s if so, or else %s",
		e.Line, e.Text, e.Question, e.Splits[0], otherwise)
}

// PrintReadings lists the tasks that each split finds in the file, with the command that adds them.
func (e *AmbiguousError) PrintReadings(w io.Writer, content []byte, command string) {
	for _, split := range e.Splits {
		f, err := Parse(content, split)
		if err != nil {
			display.Say(w, "With --split %s, the file is rejected: %v\n\n", split, err)
			continue
		}
		display.Say(w, "With --split %s, the file has %s:\n", split, count(len(f.Entries), "task"))
		for _, entry := range f.Entries {
			display.Say(w, "  line %d: %s\n", entry.Line, entry.Title())
		}
		display.Say(w, "To add these tasks, run: %s --split %s\n\n", command, split)
	}
}

func (p *parser) ambiguous(line int, question string, splits ...string) error {
	return &AmbiguousError{Line: line, Text: shorten(p.lines[line-1]), Question: question, Splits: splits}
}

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
	Splits   []string // the split if it is true, and the split if it is false
}

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("line %d: cannot tell whether %q %s, so nothing was added; pass --split %s if so, or else --split %s",
		e.Line, e.Text, e.Question, e.Splits[0], e.Splits[1])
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

package orders

import "github.com/quorate/quorate/chaos/internal/tally"

// rules has the names of the rules that the package documentation describes.
var rules = []string{
	"effect", "step", "key", "message", "lost", "unfinished", "completion", "paused", "limit", "books", "blocked", "tenant",
	"refund", "operation", "crash",
}

func newTally() *tally.Tally { return tally.New("orders", rules...) }

// Checks returns how often each rule was checked, by full name.
func (l *Load) Checks() map[string]int { return l.checks.Counts() }

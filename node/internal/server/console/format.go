package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"html/template"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// templates parses the templates on first use. Each page combines the frame with its own template.
var templates = sync.OnceValue(func() map[string]*template.Template {
	base := template.New("").Funcs(templateFuncs)
	read := func(t *template.Template, name string) *template.Template {
		b, _ := files.ReadFile("ui/" + name + ".html") // embedded
		return template.Must(t.Parse(between.ReplaceAllString(string(b), "$1")))
	}
	read(read(read(base, "frame"), "parts"), "steps")
	out := map[string]*template.Template{}
	for _, name := range []string{"home", "tasks", "task", "agents", "agent", "reservations", "cluster", "problem", "signin", "again", "bulk",
		"step", "submit", "schedules", "schedule", "costs", "crew", "keys", "key", "sites"} {
		out[name] = read(template.Must(base.Clone()), name)
	}
	return out
})

// between matches the white space around table and list elements. That space is invisible, but adds thousands
// of DOM nodes to a long list.
var between = regexp.MustCompile(`\s*\n\s*(</?(?:td|th|tr|thead|tbody|table|li|ol|ul|dt|dl)\b)`)

var templateFuncs = template.FuncMap{
	"age":       func(now, t time.Time) string { return span(now.Sub(t)) },
	"secs":      func(s float64) string { return span(time.Duration(s * float64(time.Second))) },
	"clock":     func(t time.Time) string { return t.UTC().Format("15:04:05") },
	"day":       func(t time.Time) string { return t.UTC().Format("2 Jan 15:04") },
	"iso":       func(t time.Time) string { return t.UTC().Format(time.RFC3339) },
	"label":     labelOf,
	"cancelled": wasCancelled,
	"key":       chosenKey,
	"link":      link,
	"cut":       cut,
	"shell":     shell,
	"num":       grouped[int],
	"num64":     grouped[uint64],
	"bytes":     size,
	"state":     stateWord,
	"stroke":    stroke,
	"short":     func(id string) string { return id[max(0, len(id)-6):] },
	"json":      pretty,
	"join":      func(list []string, with string) string { return plain(strings.Join(list, with)) },
	"at":        func(x float64) string { return strconv.FormatFloat(x, 'f', 2, 64) + "%" },
	"many":      count[int],
	"many64":    count[uint64],
	"word": func(n int, one, more string) string {
		if n == 1 {
			return one
		}
		return more
	},
	"whole":   whole,
	"cause":   api.ErrorCause,
	"small":   isSmall,
	"lines":   func(s string) []string { return strings.Split(strings.TrimSuffix(s, "\n"), "\n") },
	"starts":  strings.HasPrefix,
	"ended":   silentEnd,
	"exactly": api.ExactlyOnce,
	"says":    says,
	"given":   func(why string) bool { return strings.HasPrefix(why, "given ") || strings.HasPrefix(why, "stolen ") },
	"course":  courseOf,
	"layer":   api.LayerName,
	"two":     func(a, b any) [2]any { return [2]any{a, b} },
	"halves": func(can string) api.Capability {
		a, t, _ := strings.Cut(can, ":")
		return api.Capability{Action: a, Target: t}
	},
	"file":         fileLink,
	"keyLink":      keyLink,
	"scheduleLink": scheduleLink,
	"allowance":    allowance,
	"firing":       func(outcome string) string { return firingStrokes[outcome] },
	"skipped":      func(reason string) string { return skipReasons[reason] },
	"moment":       func(t time.Time) string { return t.UTC().Format("2 Jan 15:04:05") },
	"zoned":        func(t time.Time) string { return t.Format("Mon 2 Jan 2006 15:04:05 MST") },
	"priorities":   func() []string { return []string{"low", "normal", "high", "critical"} },
	"text":         func(s string) string { return plain(strings.ReplaceAll(s, "\r\n", "\n")) },
	"verifier":     verifierOf,
	"path":         url.PathEscape,
	"since":        since,
	"len64":        func(b json.RawMessage) int64 { return int64(len(b)) },
	"more":         func(n, shown int) int { return n - shown },
	"queue":        func(n int) int { return min(n, queueDots) * 5 },
	"dots": func(n int) (x []int) {
		for i := range min(n, queueDots) {
			x = append(x, i*5)
		}
		return x
	},
	"took": func(d time.Duration) string {
		if d < 2*time.Second {
			return strconv.Itoa(int(d.Milliseconds())) + " ms"
		}
		return span(d)
	},
}

// ends maps error codes to display text, for leases that ended without a report from the agent.
var ends = map[string]string{"agent_lost": "disconnected while running it", "lease_expired": "did not renew its lease in time",
	"attempt_timeout": "exceeded the attempt's time limit"}

// silentEnd returns the entry of ends for an error, unless a handler or a caller has written that error.
func silentEnd(causeCode, message string) string {
	if causeCode != "" && causeCode != message {
		return ""
	}
	return ends[message]
}

// whole turns an error message into a sentence. It capitalizes the first word unless that is a
// field name or a command.
func whole(s string) string {
	s = plain(s)
	if first, _, _ := strings.Cut(s, " "); first != "" && first != "quorate" && strings.Trim(first, "abcdefghijklmnopqrstuvwxyz") == "" {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	if last, _ := utf8.DecodeLastRuneInString(s); s != "" && !strings.ContainsRune(".!?…", last) {
		s += "."
	}
	return s
}

// span formats d in the largest unit that gives a value of at least 2.
func span(d time.Duration) string {
	for _, u := range []struct {
		name string
		d    time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"min", time.Minute}} {
		if d >= 2*u.d {
			return strconv.Itoa(int(d/u.d)) + " " + u.name
		}
	}
	return strconv.Itoa(max(0, int(d/time.Second))) + " s"
}

// cut truncates s to n characters.
func cut(s string, n int) string {
	for i := range s {
		if n--; n < 0 {
			return plain(s[:i]) + "…"
		}
	}
	return plain(s)
}

// plain replaces control characters, including bidirectional overrides, with visible and harmless
// ones.
func plain(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return r
		case r < ' ':
			return 0x2400 + r // its Unicode control picture
		case unicode.IsControl(r), r >= 0x202a && r <= 0x202e, r >= 0x2066 && r <= 0x2069: // a bidirectional override can make gnp.exe display as exe.png
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

// shell quotes s for a shell command that users copy.
func shell(s string) string {
	return "'" + strings.NewReplacer("'", `'\''`, "\n", "␊", "\t", "␉").Replace(plain(s)) + "'"
}

func grouped[N int | uint64](n N) string {
	s := strconv.FormatUint(uint64(n), 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// count formats n with the singular or plural form of its unit.
func count[N int | uint64](n N, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return grouped(n) + " " + plural
}

func size(n int64) string {
	for _, u := range []struct {
		name string
		n    int64
	}{{"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}} {
		if n >= u.n {
			return strconv.FormatFloat(float64(n)/float64(u.n), 'f', 1, 64) + " " + u.name
		}
	}
	return fmt.Sprintf("%d bytes", n)
}

// pretty indents a JSON payload. A large or invalid payload is truncated instead.
func pretty(b json.RawMessage) string {
	var out bytes.Buffer
	if len(b) > maxShown || text.TooDeepToIndent(b) || json.Indent(&out, b, "", "  ") != nil {
		return cut(string(b), maxShown)
	}
	return plain(out.String())
}

// Limits of a payload that a page shows without a click.
const (
	smallBytes = 1024
	smallLines = 20
)

func isSmall(b json.RawMessage) bool {
	return len(b) > 0 && len(b) <= smallBytes && strings.Count(pretty(b), "\n") < smallLines
}

// maxShown limits the bytes of a payload that a page shows.
const maxShown = 64 << 10

var stateWords = map[string][2]string{ // label and CSS class of each state
	"submitted": {"submitted", "wait"}, "awaiting_approval": {"to approve", "ask"}, "ready": {"ready", "wait"}, "assigned": {"assigned", "held"},
	"running": {"running", "run"}, "completed": {"done", "run"}, "failed": {"failed", "bad"}, "cancelled": {"cancelled", "off"},
	"timed_out": {"timed out", "bad"}, "unknown": {"in doubt", "doubt"}, "rolling_back": {"rolling back", "undo"}, "rolled_back": {"rolled back", "undo"},
}

func stateWord(s string) string {
	if w, ok := stateWords[s]; ok {
		return w[0]
	}
	return s
}

func stroke(s string) string { return stateWords[s][1] }

// queueDots limits the marks drawn for a queue.
const queueDots = 30

// since returns the best available estimate of when a task entered its state.
func since(t api.Task) time.Time {
	switch {
	case t.RollbackFailed:
		return t.UpdatedAt
	case t.StartedAt != nil && t.State == "running":
		return *t.StartedAt
	case t.AssignedAt != nil && t.State == "assigned":
		return *t.AssignedAt
	case t.CompletedAt != nil:
		return *t.CompletedAt
	case t.State == "ready" && t.ReadyAt != nil:
		return *t.ReadyAt
	case t.State == "awaiting_approval":
		return t.CreatedAt
	}
	return t.UpdatedAt
}

// labelOf returns the name that a task's submitter gave it: its key, unless that was generated, and its description.
func labelOf(t api.Task) string {
	if chosenKey(t) == "" {
		return t.Description
	}
	return strings.Trim(chosenKey(t)+" · "+t.Description, " ·")
}

// stepKey matches the key that the cluster generates for an effect that was called without one.
var stepKey = regexp.MustCompile(`^` + tasks.DefaultKeyPrefix + `[0-9a-f]{32}`)

// chosenKey returns the key that the user chose for a task, or "".
func chosenKey(t api.Task) string {
	generated := t.CreatedByStep && (t.IdempotencyKey == t.TaskID || stepKey.MatchString(t.IdempotencyKey))
	if generated || strings.HasPrefix(t.IdempotencyKey, "auto-") {
		return t.RunKey
	}
	return cmp.Or(t.RunKey, t.IdempotencyKey)
}

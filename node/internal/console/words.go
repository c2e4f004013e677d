package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html/template"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// parse reads the templates: each page is the frame around one of them.
func parse() map[string]*template.Template {
	base := template.New("").Funcs(words)
	read := func(t *template.Template, name string) *template.Template {
		b, _ := files.ReadFile("ui/" + name + ".html") // embedded
		return template.Must(t.Parse(between.ReplaceAllString(string(b), "$1")))
	}
	read(read(base, "frame"), "parts")
	out := map[string]*template.Template{}
	for _, name := range []string{"home", "tasks", "task", "agents", "agent", "reservations", "cluster", "problem", "signin", "again", "bulk"} {
		out[name] = read(template.Must(base.Clone()), name)
	}
	return out
}

// between is the space around rows, cells and items. Nobody sees it, but in a long list a
// browser makes a thousand nodes of it.
var between = regexp.MustCompile(`\s*\n\s*(</?(?:td|th|tr|thead|tbody|table|li|ol|ul|dt|dl)\b)`)

var words = template.FuncMap{
	"age":    func(now, t time.Time) string { return span(now.Sub(t)) },
	"secs":   func(s float64) string { return span(time.Duration(s * float64(time.Second))) },
	"clock":  func(t time.Time) string { return t.UTC().Format("15:04:05") },
	"day":    func(t time.Time) string { return t.UTC().Format("2 Jan 15:04") },
	"iso":    func(t time.Time) string { return t.UTC().Format(time.RFC3339) },
	"exact":  func(t time.Time) string { return t.Format(time.RFC3339Nano) },
	"link":   link,
	"cut":    cut,
	"plain":  plain,
	"shell":  shell,
	"num":    grouped[int],
	"num64":  grouped[uint64],
	"bytes":  size,
	"state":  stateWord,
	"stroke": stroke,
	"short":  func(id string) string { return id[max(0, len(id)-6):] },
	"json":   pretty,
	"join":   func(list []string, with string) string { return plain(strings.Join(list, with)) },
	"pct":    func(x float64) string { return strconv.FormatFloat(x*100, 'f', 0, 64) },
	"at":     func(x float64) string { return strconv.FormatFloat(x, 'f', 2, 64) + "%" },
	"many": func(n int, one, more string) string {
		if n == 1 {
			return "1 " + one
		}
		return grouped(n) + " " + more
	},
	"many64": func(n uint64, one, more string) string {
		if n == 1 {
			return "1 " + one
		}
		return grouped(n) + " " + more
	},
	"word": func(n int, one, more string) string {
		if n == 1 {
			return one
		}
		return more
	},
	"whole":   whole,
	"ended":   func(err string) string { return ends[err] },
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
	"verifier": verifierOf,
	"path":     pathPart,
	"since":    since,
	"len64":    func(b json.RawMessage) int64 { return int64(len(b)) },
	"more":     func(n, shown int) int { return n - shown },
	"queue":    func(n int) int { return min(n, queueDots) * 5 },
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

// ends are how leases end without a word of the agent, in place of an error.
var ends = map[string]string{"agent_lost": "fell silent while it was at it", "lease_expired": "said nothing for longer than its lease",
	"attempt_timeout": "exceeded the attempt's time limit"}

// whole makes a sentence of an error's text. A first word that is no plain one, such as a field's
// name or a command, stays as it is.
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

// span has one unit, and at least two of it.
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

// cut shortens a text to n letters.
func cut(s string, n int) string {
	for i := range s {
		if n--; n < 0 {
			return plain(s[:i]) + "…"
		}
	}
	return plain(s)
}

// plain has control characters be seen, and do nothing; those that change the direction
// of text as well.
func plain(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return r
		case r < ' ':
			return 0x2400 + r // the picture of it
		case unicode.IsControl(r), r >= 0x202a && r <= 0x202e, r >= 0x2066 && r <= 0x2069: // the last two turn gnp.exe into exe.png
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

// shell quotes a text for a command that people copy.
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

// pretty indents JSON of a payload, as it was written; a large one is cut.
func pretty(b json.RawMessage) string {
	var out bytes.Buffer
	if len(b) > maxShown || json.Indent(&out, b, "", "  ") != nil {
		return cut(string(b), maxShown)
	}
	return plain(out.String())
}

// maxShown is how much of a payload a page has.
const maxShown = 64 << 10

var stateWords = map[string][2]string{ // words, and the stroke beside them
	"submitted": {"later", "wait"}, "awaiting_approval": {"to approve", "ask"}, "ready": {"waits", "wait"}, "assigned": {"given", "held"},
	"running": {"runs", "run"}, "completed": {"done", "run"}, "failed": {"failed", "bad"}, "cancelled": {"cancelled", "off"},
	"timed_out": {"too late", "bad"}, "unknown": {"in doubt", "doubt"}, "rolling_back": {"being undone", "undo"}, "rolled_back": {"undone", "undo"},
}

func stateWord(s string) string {
	if w, ok := stateWords[s]; ok {
		return w[0]
	}
	return s
}

func stroke(s string) string { return stateWords[s][1] }

// queueDots is how long a queue is drawn at most.
const queueDots = 30

// since is when a task came to its state, as far as it says.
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

package report

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// scope decides which packs and records belong to the regulation that a report is about.
type scope struct {
	asked   string
	version int                         // of the report's format
	texts   map[string][]byte           // by pack name: the given texts
	packs   map[string]*compliance.Pack // by name: the packs whose text is known
	covered map[string]bool             // cache of compliance.Covers for the reader's packs and references
	applies map[string]bool             // cache of governs
}

// maxNames limits the distinct references that a report remembers. Submitters choose them.
const maxNames = 1 << 14

func newScope(c *Config) *scope {
	s := &scope{version: c.version, asked: strings.TrimSpace(c.Regulation), texts: map[string][]byte{}, packs: map[string]*compliance.Pack{}, covered: map[string]bool{}, applies: map[string]bool{}}
	for _, p := range c.Packs {
		if s.texts[p.Name] = []byte(p.Text); c.Export == "" {
			s.parse(p.Name, s.texts[p.Name])
		}
	}
	return s
}

func (s *scope) parse(name string, text []byte) {
	if p, err := compliance.Stored(name, text); err == nil { // otherwise a newer release stored it
		s.packs[name] = p
	}
}

// uploaded finds the text of a pack by the digest in its record, among the given texts and the example packs.
func (s *scope) uploaded(name string, digest [32]byte) {
	example, _ := compliance.ExampleNamed(name)
	for _, text := range [][]byte{s.texts[name], example} {
		if sha256.Sum256(text) == digest {
			s.parse(name, text)
			return
		}
	}
}

// covers reports whether a name belongs to the regulation, and remembers the name as known.
func (s *scope) covers(name string) bool {
	is, known := s.covered[name]
	if !known && name != "" {
		if is = compliance.Covers(name, s.asked); len(s.covered) < maxNames {
			s.covered[name] = is
		}
	}
	return is
}

// learn remembers a pack's names as known.
func (s *scope) learn(name string) {
	if s.covers(name); s.packs[name] != nil {
		for _, citation := range s.packs[name].Citations() {
			s.covers(citation)
		}
	}
}

// governs reports whether a pack has rules for the regulation. If its text is unknown, its name decides.
func (s *scope) governs(name string) bool {
	is, known := s.applies[name]
	if !known {
		if p := s.packs[name]; p != nil {
			is = s.covers(name) || slices.ContainsFunc(p.Citations(), s.covers)
		} else {
			is = compliance.Covers(name, compliance.WithoutArticle(s.asked))
		}
		s.applies[name] = is
	}
	return is
}

// has reports whether a record shows that its action belongs to the regulation.
func (s *scope) has(r *ledger.Record) (is bool) {
	for _, ref := range r.Regulations {
		is = s.covers(ref) || is
	}
	if r.Verb != ledger.VerbCompliance {
		return is
	}
	for name := range strings.SplitSeq(r.Pack, ",") {
		covered := s.covers(name) || !is && s.packs[name] != nil && s.covers(s.packs[name].Regulation)
		is = is || covered && (s.version < 4 || s.asked == "" || s.triggered(name, r))
	}
	return is || slices.ContainsFunc(s.articles(r), s.covers)
}

// triggered reports whether a rule of a pack took part in a decision, whose record names every bound pack. If the
// pack's text is unknown, it assumes so: a report must not hide an action.
func (s *scope) triggered(name string, r *ledger.Record) bool {
	p := s.packs[name]
	if p == nil || r.Pack == name {
		return true
	}
	action, target, _ := strings.Cut(r.Capability, ":")
	// An unrecognised or inherited data class can trigger a rule that the record's own class does not.
	violated := compliance.RecordsViolationOf(r.Detail, name)
	cited := func(citation string) bool { return slices.Contains(r.Regulations, citation) }
	return violated || p.Selects(action, target, r.Classification) || slices.ContainsFunc(p.Citations(), cited)
}

// articles returns the articles of the rules that a decision evaluated. Records of earlier releases name only
// those of violated rules.
func (s *scope) articles(r *ledger.Record) (list []string) {
	action, target, _ := strings.Cut(r.Capability, ":")
	for name := range strings.SplitSeq(r.Pack, ",") {
		if p := s.packs[name]; p != nil {
			list = append(list, p.CitationsFor(action, target, r.Classification)...)
		}
	}
	return list
}

// derived returns the articles of an action's rules that its records do not name.
func (s *scope) derived(a *action, recorded []string) (list []string) {
	for _, r := range a.records {
		if r.Verb == ledger.VerbCompliance {
			list = appendNew(list, slices.DeleteFunc(s.articles(r), func(x string) bool { return slices.Contains(recorded, x) })...)
		}
	}
	return list
}

// ScopeError means that the log has no regulation or fleet of the name that a report was asked for.
type ScopeError struct {
	What, Asked string
	Known       []string
}

// maxListed limits the names in a ScopeError's text.
const maxListed = 60

func (e *ScopeError) Error() string {
	known := strings.Join(e.Known[:min(len(e.Known), maxListed)], "; ")
	if len(e.Known) > maxListed {
		known += fmt.Sprintf("; and %d more", len(e.Known)-maxListed)
	} else if known == "" {
		known = "none"
	}
	return fmt.Sprintf("no %s matches %.100q; known: %s", e.What, e.Asked, printable(known))
}

// maxTitled limits the names in a report's title.
const maxTitled = 3

// title names the regulation in the words of the log and the packs, never in those of the request.
func (s *scope) title() (string, error) {
	if s.asked == "" {
		return "All rule packs", nil
	}
	known := slices.Sorted(maps.Keys(s.covered))
	names := slices.DeleteFunc(slices.Clone(known), func(name string) bool { return !s.covered[name] })
	if len(names) == 0 {
		return "", &ScopeError{"regulation, article or rule pack", s.asked, known}
	}
	if cited := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.Contains(name, "@") }); len(cited) > 0 {
		names = cited
	}
	slices.SortStableFunc(names, func(a, b string) int { return len(a) - len(b) })
	var general []string
	for _, name := range names {
		if slices.ContainsFunc(general, func(wider string) bool { return compliance.Covers(name, wider) }) {
			continue
		}
		if len(general) == maxTitled {
			return strings.Join(general, ", ") + " and others", nil
		}
		general = append(general, name)
	}
	return strings.Join(general, ", "), nil
}

// appendNew appends the values that are not empty and not in the list.
func appendNew(list []string, values ...string) []string {
	for _, s := range values {
		if s != "" && !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

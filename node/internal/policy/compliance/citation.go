package compliance

import (
	"regexp"
	"slices"
	"strings"
)

// A citation is the name of a regulation or a pack, optionally with an article. It is compared as a list of
// words and numbers, so that spelling does not matter and Art. 1 is not a part of Art. 17.
type citation struct {
	words        []string
	jurisdiction string // eu, uk or empty
}

// Words that stand for "article" and "version" in a citation.
const (
	articleWord = "§"
	versionWord = "@"
)

// respellings maps the ways in which people write a citation to one form. They apply in order, to lower case.
var respellings = []struct {
	from *regexp.Regexp
	to   string
}{
	{regexp.MustCompile(`_`), " "},
	{regexp.MustCompile(`general data protection regulation|\b2016/679\b|\b(dsgvo|rgpd)\b`), " gdpr "},
	{regexp.MustCompile(`artificial intelligence act|\b2024/1689\b|\b(eu)?aiact\b`), " ai act "},
	{regexp.MustCompile(`digital technology assessment criteria`), " dtac "},
	{regexp.MustCompile(`trust services? criteria|\bsoc[ -]?ii\b`), " soc 2 "},
	{regexp.MustCompile(`european union`), " eu "},
	{regexp.MustCompile(`\btype[ -]?(ii|i|1|2)\b|\((form|edition) [^)]*\)|\b(the|of|and|regulation|nhs|aicpa|iec|para|paragraph|point|lit)\b`), " "},
	{regexp.MustCompile(`\b(articles?|arts?|sections?|sec|clause|criterion)\.? ?(\d|[a-z]{1,2}\.?\d)`), " § $2"},
	{regexp.MustCompile(`\b(v|version )(\d)`), " @ $2"},
	{regexp.MustCompile(`^\s*(§[\d .]*(?:\([0-9a-z]+\))*)[ ,]*([^§]*\pL{2}[^§]*)$`), "$2 $1"}, // Article 17 GDPR
}

var citationWord = regexp.MustCompile(`\pL+|\d+|[§@]`)

func parseCitation(s string) (c citation) {
	s = strings.ToLower(s)
	for _, r := range respellings {
		s = r.from.ReplaceAllString(s, r.to)
	}
	for _, w := range citationWord.FindAllString(s, -1) {
		if w == "eu" || w == "uk" {
			c.jurisdiction = w
		} else if !slices.Contains(c.words, w) || len(w) < 3 || isNumeral(w) { // as in "… Regulation (GDPR)"
			c.words = append(c.words, w)
		}
	}
	if len(c.words) == 0 && c.jurisdiction != "" { // a pack that is named so
		return citation{words: []string{c.jurisdiction}}
	}
	return c
}

func isNumeral(w string) bool { return w[0] >= '0' && w[0] <= '9' }

// Covers reports whether the name of a pack, regulation or article is the one that a person asked for, or a
// part of it. For example, SOC 2 CC8.1 matches "soc2", "SOC 2 Type II" and "CC8", and GDPR Art. 17(1) matches
// "Article 17 GDPR" but not "GDPR Art. 1". Everything matches an empty question.
func Covers(name, asked string) bool {
	if strings.TrimSpace(asked) == "" {
		return true
	}
	n, q := parseCitation(name), parseCitation(asked)
	if len(q.words) == 0 || n.jurisdiction != "" && q.jurisdiction != "" && n.jurisdiction != q.jurisdiction {
		return false
	}
	first := slices.Index(n.words, articleWord)
	for i, w := range n.words {
		if w == articleWord && i > first && q.starts(slices.Concat(n.words[:first], n.words[i:])) { // Art. 5 and Art. 6
			return true
		}
		if (i == 0 || !isNumeral(w)) && q.starts(n.words[i:]) {
			return true
		}
	}
	return false
}

// maxSubdivisions is how many levels a question may go below the article that a rule cites.
const maxSubdivisions = 3

// starts reports whether name starts with the citation, or is the article that the citation is a part of.
func (c *citation) starts(name []string) bool {
	asked, inArticle, wantsArticle := c.words, false, slices.Contains(c.words, articleWord)
	for len(asked) > 0 && len(name) > 0 {
		switch {
		case asked[0] == name[0]:
			inArticle = inArticle || name[0] == articleWord
			asked, name = asked[1:], name[1:]
		case name[0] == articleWord && len(asked) < len(c.words):
			inArticle, name = true, name[1:]
		case name[0] == versionWord && len(asked) < len(c.words) && !wantsArticle:
			name = name[1:]
		case asked[0] == articleWord && len(asked) > 1 && (len(asked) < len(c.words) || !isNumeral(asked[1])):
			asked = asked[1:]
		default:
			return false
		}
	}
	return len(asked) == 0 || inArticle && len(asked) <= maxSubdivisions && !slices.ContainsFunc(asked, func(w string) bool { return len(w) > 2 })
}

// WithoutArticle returns the regulation that a citation names.
func WithoutArticle(s string) string {
	words := parseCitation(s).words
	for i := 1; i < len(words); i++ {
		if words[i] == articleWord || isCode(words[i:]) {
			return strings.Join(words[:i], " ")
		}
	}
	return s
}

// isCode reports whether words start with a criterion such as CC8 or C1.
func isCode(words []string) bool {
	return len(words) > 1 && len(words[0]) <= 2 && !isNumeral(words[0]) && words[0] != versionWord && isNumeral(words[1])
}

// IsBareArticle reports whether a reference names an article without its regulation.
func IsBareArticle(reference string) bool {
	w := parseCitation(reference).words
	return len(w) > 0 && (isNumeral(w[0]) || isCode(w))
}

// citationOf returns the article that a rule implements, with its regulation, or else the pack's regulation.
func (p *Pack) citationOf(r *Rule) string {
	if p.Regulation == "" || r.Reference == "" {
		return r.Reference + p.Regulation
	}
	if IsBareArticle(r.Reference) {
		return p.Regulation + " " + r.Reference
	}
	return r.Reference
}

// Citations returns the regulation and the articles that the pack's rules implement, without duplicates.
func (p *Pack) Citations() (list []string) {
	list = appendNew(list, p.Regulation)
	for i := range p.Rules {
		list = appendNew(list, p.Rules[i].citation)
	}
	return list
}

// CitationsFor returns the articles of the rules that apply to an action.
func (p *Pack) CitationsFor(action, target, class string) (list []string) {
	s := newSubject(action, target, class)
	for i := range p.Rules {
		if r := &p.Rules[i]; r.Trigger.fits(s) {
			list = appendNew(list, r.citation)
		}
	}
	return list
}

// Selects reports whether a rule of the pack applies to an action.
func (p *Pack) Selects(action, target, class string) bool {
	s := newSubject(action, target, class)
	for i := range p.Rules {
		if p.Rules[i].Trigger.fits(s) {
			return true
		}
	}
	return false
}

func appendNew(list []string, s string) []string {
	if s == "" || slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

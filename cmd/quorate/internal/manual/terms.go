package manual

import (
	"slices"
	"strings"
	"unicode"
)

// stopWords is sorted.
var stopWords = strings.Fields(`a an and are as at be by can do does for from how i if in is it its me multi my of on or
	quorate s should that the there this to was we what when where which will with you your`)

// fillers are the terms that phrase a question without naming its subject. Unlike stop words, they can be searched for.
var fillers = terms(`about all am another any anything avoid been being best but certain could did doing each every find get
	give got happen has have into just know let like look make many much need one other our out possible put really same
	see show so some something sure tell than their them then they thing turn us use want way were whether while without
	would`)

// synonyms maps irregular forms, abbreviations and other systems' terms to the manual's words.
var synonyms = map[string]string{
	"activities": "step", "activity": "step", "auth": "authentication", "cancellation": "cancel",
	"children": "child", "config": "configuration", "configure": "configuration", "dedupe": "idempotency",
	"deduplicate": "idempotency", "deduplication": "idempotency", "dlq": "dead letter", "golang": "go",
	"idempotent": "idempotency", "installation": "install", "javascript": "typescript", "job": "task",
	"jobs": "task", "k8s": "kubernetes", "max": "maximum", "multitenancy": "tenant", "prioritize": "priority",
	"ssl": "tls", "tenancy": "tenant", "licence": "license", "terminate": "cancel", "abort": "cancel",
	"timezone": "time zone", "namespace": "fleet", "namespaces": "fleet", "timer": "sleep", "timers": "sleep",
}

// contractions spells out negations, because the last letter of "isn't" would match the t in every code example.
var contractions = strings.NewReplacer("can't", "cannot", "won't", "will not", "n't", " not")

// words returns the words of text in lower case, without punctuation.
func words(text string) []string {
	text = contractions.Replace(strings.ToLower(text))
	return strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// terms returns the stems of the words in text, without stop words.
func terms(text string) (list []string) {
	for _, w := range words(text) {
		if synonym, ok := synonyms[w]; ok {
			list = append(list, terms(synonym)...)
		} else if _, stop := slices.BinarySearch(stopWords, w); !stop {
			list = append(list, root(stem(w)))
		}
	}
	return list
}

// stem removes English inflections, so that "retry", "retries" and "retried" are equal.
func stem(w string) string {
	const shortest = 3
	for _, suffix := range []string{"s", "ing", "ed", "e"} {
		if rest, ok := strings.CutSuffix(w, suffix); ok && len(rest) >= shortest {
			w = rest
		}
	}
	if n := len(w); n > shortest && w[n-1] == w[n-2] {
		return w[:n-1]
	}
	if rest, ok := strings.CutSuffix(w, "y"); ok {
		return rest + "i"
	}
	return w
}

// root removes from a stem the suffixes that make a noun of a verb, because a question says "depend" where a heading
// says "dependencies". A short root would join unrelated words, such as "sign" and "signal".
func root(w string) string {
	const shortest = 5
	for _, suffix := range []string{"ment", "enci", "ent", "al", "ion", "cat", "at"} {
		if rest, ok := strings.CutSuffix(w, suffix); ok && len(rest) >= shortest {
			w = stem(rest)
		}
	}
	return w
}

package steps

// A deploy may edit a question without changing its meaning. Edit distance cannot recognize that: "Jon" and "John", or
// "ship" and "skip", are as close as a typo. So only known words and phrases may differ, and every other word is data.

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
)

//go:embed question_words.txt
var wordList string

// commonWords returns the words whose misspellings are recognized. Two of them never match each other, so the list also
// has the words that resemble a misspelling of another, such as "contact" for "contract".
var commonWords = sync.OnceValue(func() []string { return strings.Fields(wordList) })

var (
	opening = regexp.MustCompile(`(?i)^\s*(?:(?:do you want to|would you like to|(?:is it )?ok(?:ay)? to|(?:shall|should) (?:i|we)|(?:can|could) you|do you|please,?)\s+)+`)
	closing = regexp.MustCompile(`([\pL\d)"'])(?:,? please)?(?: ?\?|[.!:])?\s*$`)
)

const punctuation = ",.:;?!"

// Lengths of the shortest words in which a typo is recognized. In shorter words, it too often makes another word.
const (
	minTypoWord       = 3 // swapped or doubled letters
	minOmissionWord   = 4
	minInsertionWord  = 6
	minWrongVowelWord = 7
)

// sameWording reports whether two texts differ only in spacing, final punctuation, polite phrases, "the" and "this", and
// the spelling of common words. It is symmetric, because old and new workers run side by side.
func sameWording(a, b string) bool {
	return slices.EqualFunc(significantWords(a), significantWords(b), func(x, y string) bool {
		return x == y || misspells(x, y) || misspells(y, x)
	})
}

// significantWords splits a question into words. A capital remains wherever it may mark a name.
func significantWords(text string) []string {
	words := strings.Fields(closing.ReplaceAllString(opening.ReplaceAllString(text, ""), "$1"))
	if len(words) > 0 {
		first := strings.TrimRight(uncapitalized(words[0]), punctuation)
		if slices.ContainsFunc(commonWords(), func(w string) bool { return first == w || isTypo(first, w) }) {
			words[0] = uncapitalized(words[0])
		}
	}
	return slices.DeleteFunc(words, func(w string) bool { return w == "the" || w == "teh" || w == "this" })
}

func uncapitalized(word string) string {
	letters := []rune(word)
	letters[0] = unicode.ToLower(letters[0])
	return string(letters)
}

// misspells reports whether right is a common word, and wrong is a typo of it with the same punctuation.
func misspells(wrong, right string) bool {
	word := strings.TrimRight(right, punctuation)
	wrong, samePunctuation := strings.CutSuffix(wrong, right[len(word):])
	return samePunctuation && isTypo(wrong, word) && slices.Contains(commonWords(), word) && !slices.Contains(commonWords(), wrong)
}

// isTypo reports whether wrong is word with one slip. The first letter must agree, and so must the last unless it is
// swapped, because prefixes and suffixes change the meaning.
func isTypo(wrong, word string) bool {
	i := 0
	for i < min(len(wrong), len(word)) && wrong[i] == word[i] {
		i++
	}
	if i == 0 || len(word) < minTypoWord || strings.ContainsFunc(wrong, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return false
	}
	got := wrong[i:]
	want := word[i:]
	switch {
	case got != "" && got[1:] == want:
		return got[0] == word[i-1] || want != "" && len(word) >= minInsertionWord
	case want != "" && got == want[1:]:
		return len(word) >= minOmissionWord && (got != "" || want[0] == word[i-1])
	case len(got) != len(want) || len(want) < 2:
		return false
	case got[1:] == want[1:]:
		return len(word) >= minWrongVowelWord && strings.Trim(got[:1]+want[:1], "aeiou") == ""
	}
	return got == want[1:2]+want[:1]+want[2:]
}

package cmdpattern

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Limits of command patterns.
const (
	MaxPatterns = 256  // per rule pack
	MaxBytes    = 1024 // per match or sql field
	MaxTerms    = 32   // per match or sql field
)

// Pattern assigns a verb to the commands that it matches, or exempts them.
type Pattern struct {
	Match  string `yaml:"match" json:"match"`
	SQL    string `yaml:"sql" json:"sql,omitempty"`       // terms for the first words of a statement that the command receives
	Verb   string `yaml:"verb" json:"verb,omitempty"`     // for an exemption, empty means every verb
	Exempt bool   `yaml:"exempt" json:"exempt,omitempty"` // matching commands are harmless
}

// String returns the terms of the pattern.
func (p Pattern) String() string {
	if p.SQL != "" {
		return p.Match + " (sql: " + p.SQL + ")"
	}
	return p.Match
}

// ValidateAll returns the mistakes in the patterns of one rule pack.
func ValidateAll(list []Pattern) error {
	if len(list) > MaxPatterns {
		return fmt.Errorf("commands: %d patterns; the limit is %d", len(list), MaxPatterns)
	}
	var errs []error
	for i, p := range list {
		if err := p.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("command pattern %d: %w", i+1, err))
		}
	}
	return errors.Join(errs...)
}

// Validate returns the first mistake in the pattern.
func (p Pattern) Validate() error {
	switch {
	case strings.TrimSpace(p.Match) == "":
		return errors.New(`match is required, as in "make ship"`)
	case p.Verb == "" && !p.Exempt:
		return errors.New("set verb, such as deploy, or exempt: true")
	case p.Verb != "" && !regexp.MustCompile(`^[a-z][a-z0-9_-]{0,63}$`).MatchString(p.Verb):
		return fmt.Errorf("verb %q: want at most 64 lowercase letters, digits, underscores and dashes, without a target", p.Verb)
	case p.Exempt && p.SQL != "":
		return errors.New("an exemption cannot have sql; exempt the command by its arguments")
	}
	if err := validateTerms(p.Match); err != nil {
		return fmt.Errorf("match: %w", err)
	}
	if program := strings.Fields(p.Match)[0]; program == anyOperands || kindOf(program) != operand || onlyExcludes(program) {
		return fmt.Errorf("match: the first term must name a program, not %q", program)
	}
	if err := validateTerms(p.SQL); err != nil {
		return fmt.Errorf("sql: %w", err)
	}
	for _, term := range strings.Fields(p.SQL) {
		if term != anyOperands && strings.ContainsFunc(term, func(r rune) bool { return !isWordRune(r) && !strings.ContainsRune("|*!", r) }) {
			return fmt.Errorf("sql: term %q: statements are matched by words, without punctuation", term)
		}
	}
	return nil
}

func validateTerms(text string) error {
	terms := strings.Fields(text)
	if len(text) > MaxBytes || len(terms) > MaxTerms {
		return fmt.Errorf("%d bytes in %d terms; the limits are %d and %d", len(text), len(terms), MaxBytes, MaxTerms)
	}
	for _, term := range terms {
		alternatives := strings.Split(term, "|")
		switch at := strings.IndexAny(term, "\"'`\\()[]{}^$;&<>"); {
		case at >= 0:
			return fmt.Errorf("term %q: %c is not supported; a pattern is neither a regular expression nor a shell line, so use * and |", term, term[at])
		case slices.Contains(alternatives, ".*"):
			return fmt.Errorf("term %q: a pattern is not a regular expression; write * for one operand and ... for any number", term)
		case slices.Contains(alternatives, "") || slices.Contains(alternatives, "!"):
			return fmt.Errorf("term %q has an empty alternative; write a|b without spaces", term)
		case len(alternatives) > 1 && slices.Contains(alternatives, anyOperands):
			return fmt.Errorf("term %q: ... must stand alone", term)
		case slices.ContainsFunc(alternatives, func(a string) bool { return kindOf(a) != kindOf(term) }):
			return fmt.Errorf("term %q mixes options, assignments and operands; write one pattern for each", term)
		}
	}
	return nil
}
